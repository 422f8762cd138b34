//! nginx's upstream follows discovery.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Value, json};
use support::http::Client;
use support::tools::{clean, failed, require};
use support::{Agent, Dir, Run, namespace, poll};

use super::backend::Backend;
use super::nginx::Nginx;
use super::shell;
use crate::routines::agents::fleet::{Fleet, routine};

const HOSTS: [&str; 3] = ["n1", "n2", "n3"];

/// Waits until the upstream equals discovery on the proxy's host, and traffic reaches `backends`.
#[track_caller]
fn expect(fleet: &mut Fleet, nginx: &Nginx, backends: &[&str]) {
    fleet.settle();
    let client = Client::new(&fleet.http_address("proxy"));
    poll("an upstream that equals discovery", || {
        let list = client.json("/v1/services?service=web&passing")?;
        let server = |it: &Value| Some(format!("{}:{}", it["address"].as_str()?, it["port"]));
        let offered: BTreeSet<_> = list["instances"]
            .as_array()?
            .iter()
            .filter_map(server)
            .collect();
        let upstream = nginx.upstream();
        let servers = upstream.lines().filter(|it| it.contains("weight="));
        let servers = servers.filter_map(|it| it.split_whitespace().nth(1));
        (offered == servers.map(String::from).collect()).then_some(())
    });
    nginx.expect(backends);
}

#[test]
#[ignore = "slow, and needs nginx and python3"]
fn slow_the_upstream_equals_discovery_after_every_change() {
    require("nginx");
    require("python3");
    routine(|fleet| {
        fleet.set_seeds(&HOSTS);
        fleet.set_services("proxy", &[]);
        for host in HOSTS {
            fleet.set_services(host, &[("web", 8080)]);
        }
        fleet.start(&["n1", "n2", "n3", "proxy"]);
        let dir = Dir::new();
        let mut serve = |host, port, name| {
            Backend::start(&fleet.http_address(host), port, dir.write(name, name))
        };
        // The backends outlive their agents, so only the recipe moves traffic.
        let _backends = (
            HOSTS.map(|it| serve(it, 8080, it)),
            serve("n1", 8081, "extra"),
        );
        let nginx = Nginx::start(&fleet.http_address("proxy"));
        expect(fleet, &nginx, &HOSTS);

        let failures = nginx.failures_during(|| {
            fleet.add("n1", "web", 8081);
            expect(fleet, &nginx, &["n1", "n2", "n3", "extra"]);
            fleet.drain("n1", "web", 8081);
            expect(fleet, &nginx, &HOSTS);
            fleet.undrain("n1", "web", 8081);
            expect(fleet, &nginx, &["n1", "n2", "n3", "extra"]);
            fleet.remove("n1", "web", 8081);
            expect(fleet, &nginx, &HOSTS);

            fleet.begin_maintenance("n2");
            expect(fleet, &nginx, &["n1", "n3"]);
            fleet.end_maintenance("n2");
            expect(fleet, &nginx, &HOSTS);
            for end in [
                |it: &mut Fleet| it.stop(&["n3"]),
                |it: &mut Fleet| it.kill("n3"),
            ] {
                end(fleet);
                expect(fleet, &nginx, &["n1", "n2"]);
                fleet.start(&["n3"]);
                expect(fleet, &nginx, &HOSTS);
            }

            fleet.restart(&["proxy"]);
            expect(fleet, &nginx, &HOSTS);
            fleet.stop(&["proxy"]);
            fleet.add("n1", "web", 8081);
            nginx.expect(&HOSTS);
            fleet.start(&["proxy"]);
            expect(fleet, &nginx, &["n1", "n2", "n3", "extra"]);
        });
        assert!(failures.is_empty(), "{failures:?}");
    });
}

/// Consul's route accepts the widest range of text.
fn register(agent: &Agent, id: &str, address: &str, port: u16, weight: u16) {
    let body = json!({
        "Name": "web", "ID": id, "Address": address, "Port": port, "Tags": [id], "Meta": {"note": id},
        "Weights": {"Passing": weight, "Warning": 1},
    });
    let answer = agent
        .put("/v1/agent/service/register", &body.to_string())
        .expect("a response");
    assert_eq!(answer.status, 200, "{body}: {}", answer.body);
}

#[test]
#[ignore = "needs nginx, python3 and namespaces"]
fn the_text_of_instances_reaches_neither_nginx_nor_a_shell() {
    require("nginx");
    require("python3");
    // No name server can be reached from the namespace.
    namespace::isolate(|| {
        let agent = Agent::start("n1", &[]);
        let nginx = Nginx::start(&agent.http);
        nginx.expect(&["failed with 502"]);
        for text in [
            "127.0.0.1:9; } server { listen 81; } upstream x { server 127.0.0.1",
            "127.0.0.1\ninclude other;",
            "127.0.0.1\n",
            "127.0.0.1 backup",
            "$(touch ran)`touch ran`'\"; touch ran #",
            "unix:socket",
            "999.0.0.1",
            "a..b",
            "0",
            "::ffff:255.255.255.255",
            "gone.invalid",
        ] {
            register(&agent, &format!("0 {text:?}"), text, 80, 1);
        }
        register(&agent, "1 portless", "127.0.0.1", 0, 1);
        register(&agent, "2 $(touch ran); }", "127.0.0.2", 80, 65535);
        register(&agent, "3", "::1", 81, 2);
        let expected = "upstream web {\n    server 127.0.0.2:80 weight=65535;\n    server [::1]:81 weight=2;\n}\n";
        poll("only the usable instances", || {
            (nginx.upstream() == expected).then_some(())
        });
        assert!(!Path::new(&nginx.dir.path("ran")).exists());
        clean(&shell(&nginx.dir, "nginx -t").run());
    });
}

#[test]
#[ignore = "needs nginx, python3 and namespaces"]
fn the_script_handles_host_names_zero_weights_and_an_empty_list() {
    require("nginx");
    require("python3");
    namespace::isolate(|| {
        let agent = Agent::start("n1", &[]);
        let nginx = Nginx::start(&agent.http);
        nginx.expect(&["failed with 502"]);
        let update = |instances: &[(&str, u16)]| {
            let instance = |it: &(&str, u16)| json!({"address": it.0, "port": 80, "weight": it.1});
            let list = json!({"instances": Vec::from_iter(instances.iter().map(instance))});
            shell(&nginx.dir, "update-upstream db").run_with_input(list.to_string().as_bytes())
        };
        let upstream = || std::fs::read_to_string(nginx.dir.path("upstream-db.conf")).unwrap();
        clean(&update(&[("localhost", 3), ("127.0.0.2", 0)]));
        assert!(upstream().contains("127.0.0.1:80 weight=3;") && !upstream().contains("127.0.0.2"));
        clean(&update(&[("127.0.0.2", 0)]));
        assert!(failed(&update(&[("gone.invalid", 1)]), 1).contains("cannot resolve gone.invalid"));
        assert!(upstream().contains("127.0.0.2:80 weight=1;"));
        clean(&update(&[]));
        assert_eq!(
            upstream(),
            "upstream db {\n    server 127.0.0.1:1 down;\n}\n"
        );
    });
}
