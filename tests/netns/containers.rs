//! Containers on a bridge use the agent of their host, over HTTP and through the C library.

use support::Dir;
use support::netns::{Host, v4};
use support::tools::{clean, repository, require};

use crate::docker_host::{DockerHost, GATEWAY, READ, REGISTER, status};
use crate::name_server::NameServer;

const SERVICES: &str = r#"{"services": [
    {"name": "cache", "address": "10.77.0.40", "port": 6379},
    {"name": "db", "address": "db.example.net", "port": 5432}]}"#;
const ADMIN: (&str, &str, &str) = ("POST", "/v1/maintenance", "{}");

/// Starts the upstream name server on the other machine.
pub fn upstream(site: &DockerHost) -> NameServer {
    let server = NameServer::on(site.neighbour());
    server.set_addresses("db.example.net", &[v4(50)]);
    server.set_addresses("www.example.net", &[v4(60)]);
    server
}

pub fn consul_directory(client_addr: &str) -> Dir {
    let dir = Dir::new();
    let options = format!("client_addr = {client_addr:?}\nports {{ dns = 53 }}");
    dir.write(
        "consul.hcl",
        &format!("{options}\nrecursors = [\"{}\"]", v4(3)),
    );
    dir.write("services.json", SERVICES);
    dir
}

/// The first address that the C library finds for `name`.
pub fn resolve(site: &DockerHost, client: &Host, server: &str, name: &str) -> Option<String> {
    let output = site.shell(
        client,
        server,
        &format!("getent ahosts {name} || [ $? = 2 ]"),
    );
    clean(&output).split_whitespace().next().map(String::from)
}

pub fn an_imported_host_serves_its_containers() {
    let site = DockerHost::new();
    let _upstream = upstream(&site);
    let (settings, notes) = site.import(&consul_directory("0.0.0.0"));
    let (host, container, neighbour) = (site.host(), site.container(), site.neighbour());
    let (bridge, lan) = (format!("{GATEWAY}:8500"), format!("{}:8500", v4(1)));
    let in_container = |name| resolve(&site, container, GATEWAY, name);

    // As imported, only the host itself writes and resolves other zones.
    let agent = site.start(&settings).expect("the import starts");
    assert_eq!(status(host, "127.0.0.1:8500", REGISTER, &[]), Some(200));
    assert_eq!(status(container, &bridge, READ, &[]), Some(200));
    assert_eq!(status(container, &bridge, REGISTER, &[]), Some(403));
    assert_eq!(in_container("db.service.consul").unwrap(), "10.77.0.50");
    assert_eq!(in_container("www.example.net"), None);
    let on_host = resolve(&site, host, "127.0.0.1", "www.example.net");
    assert_eq!(on_host.unwrap(), "10.77.0.60");
    drop(agent);

    // The operator adds the bridge as the warnings say.
    let [writers, clients] = ["http_write_from", "dns_forward_from"].map(|setting| {
        let advice = notes
            .split_once(&format!("{setting}, such as "))
            .expect(&notes);
        advice.1.lines().next().unwrap()
    });
    let settings = settings.replace(
        "http_write_from = [",
        &format!("http_write_from = [{writers}, "),
    );
    let settings = settings.replace(
        "dns_forward_from = [",
        &format!("dns_forward_from = [{clients}, "),
    );
    let _agent = site.start(&settings).expect("the edited import starts");
    let register = "curl -fsS -X PUT consul.service.consul:8500/v1/agent/service/register -d";
    clean(&site.shell(container, GATEWAY, &format!("{register} '{}'", REGISTER.2)));
    for (name, address) in [
        ("web.service.consul", "172.17.0.2"),
        ("cache.service.consul", "10.77.0.40"),
        ("db.service.consul", "10.77.0.50"),
        ("www.example.net", "10.77.0.60"),
    ] {
        assert_eq!(in_container(name).as_deref(), Some(address), "{name}");
    }

    assert_eq!(status(container, &bridge, ADMIN, &[]), Some(403));
    let forged = [("X-Forwarded-For", "172.17.0.2")];
    assert_eq!(status(neighbour, &lan, REGISTER, &forged), Some(403));
    assert_eq!(
        resolve(&site, neighbour, "10.77.0.1", "www.example.net"),
        None
    );
    for headers in [
        &[("Origin", "http://evil.example")][..],
        &[("Host", "evil.example:8500")],
        &[("Host", "evil.example"), ("Origin", "http://evil.example")],
        &[("Host", "evil.local"), ("Origin", "http://evil.local")],
    ] {
        for (client, address) in [(container, bridge.as_str()), (host, "127.0.0.1:8500")] {
            assert_eq!(
                status(client, address, REGISTER, headers),
                Some(403),
                "{headers:?}"
            );
        }
    }
}

pub fn the_network_of_a_named_bridge_is_imported() {
    let site = DockerHost::new();
    let _upstream = upstream(&site);
    let (host, container, bridge) = (site.host(), site.container(), format!("{GATEWAY}:8500"));
    for second in [GATEWAY, r#"{{ GetInterfaceIP "docker0" }}"#] {
        let (settings, _) = site.import(&consul_directory(&format!("127.0.0.1 {second}")));
        let _agent = site.start(&settings).expect("the import starts");
        assert_eq!(status(container, &bridge, REGISTER, &[]), Some(200));
        assert_eq!(status(container, &bridge, ADMIN, &[]), Some(403));
        assert_eq!(status(site.neighbour(), "10.77.0.1:8500", READ, &[]), None);
        for (client, server) in [(container, GATEWAY), (host, "127.0.0.1")] {
            let found = resolve(&site, client, server, "www.example.net");
            assert_eq!(found.unwrap(), "10.77.0.60");
        }
    }

    // Without the list, each address has the rules that it has alone.
    let _agent = site
        .start(&format!("http = ['{bridge}', '127.0.0.1:8500']"))
        .unwrap();
    let rebound = [("Host", "evil.example")];
    assert_eq!(status(host, "127.0.0.1:8500", REGISTER, &[]), Some(200));
    assert_eq!(status(host, "127.0.0.1:8500", READ, &rebound), Some(403));
    assert_eq!(status(container, &bridge, READ, &rebound), Some(200));
    for client in [host, container] {
        assert_eq!(status(client, &bridge, REGISTER, &[]), Some(403));
    }
}

pub fn the_recipe_in_the_manual_works() {
    require("curl");
    let site = DockerHost::new();
    let _upstream = upstream(&site);
    let manual = std::fs::read_to_string(repository("docs/recipes/containers.md")).unwrap();
    let (_, recipe) = manual.split_once("## Containers on a bridge").unwrap();
    let recipe = recipe.replace("192.0.2.53", "10.77.0.3");
    let recipe = recipe.replace("192.0.2.", "10.77.0.");
    let block = |language: &str| {
        let (_, rest) = recipe.split_once(&format!("```{language}\n")).unwrap();
        rest.split_once("```").unwrap().0
    };
    let _agent = site.start(block("toml")).expect("the recipe starts");
    let (commands, expected): (Vec<_>, Vec<_>) = block("console")
        .lines()
        .partition(|it| it.starts_with("$ "));
    let script = Vec::from_iter(commands.iter().map(|line| &line[2..])).join("\n");
    let output = clean(&site.shell(site.container(), GATEWAY, &script));
    assert_eq!(Vec::from_iter(output.lines()), expected);
}

/// All four instances are in the client's subnet, where glibc prefers the longest common prefix.
pub fn an_imported_limit_spreads_the_connections_of_the_c_library() {
    let site = DockerHost::new();
    let services = [2, 20, 70, 200].map(|host| {
        format!(
            "service {{ name = \"web\" id = \"{host}\" address = \"10.77.0.{host}\" port = 80 }}"
        )
    });
    let first_addresses = |options: &str| {
        let dir = Dir::new();
        dir.write(
            "consul.hcl",
            &format!("ports {{ dns = 53 }} {options} {}", services.join(" ")),
        );
        let _agent = site.start(&site.import(&dir).0).expect("the import starts");
        let script =
            "for _ in $(seq 80); do getent ahostsv4 web.service.consul | head -n 1; done | sort -u";
        clean(&site.shell(site.host(), "127.0.0.1", script))
            .lines()
            .count()
    };

    assert_eq!(first_addresses(""), 1);
    assert_eq!(first_addresses("dns_config { a_record_limit = 1 }"), 4);
}
