//! The programs on a host whose Consul configuration has been imported.

use std::net::{TcpListener, TcpStream};

use serde_json::Value;
use support::http::Client;
use support::netns::Host;
use support::tools::{clean, failed, require, run};
use support::{Dir, poll};

use crate::containers::{consul_directory, resolve, upstream};
use crate::docker_host::{DockerHost, GATEWAY, READ, REGISTER, status};

const LOOPBACK: &str = "127.0.0.1:8500";
const ADD_BRIDGE: &str =
    "link add br0 type bridge\naddr add 172.18.0.1/16 dev br0\nlink set br0 up\n";

fn enable(host: &Host, sysctl: &str) {
    host.inside(|| std::fs::write(format!("/proc/sys/net/{sysctl}"), "1"))
        .unwrap();
}

fn stdout(client: &Host, program: &str, line: &str) -> String {
    let output = client.inside(|| run(program, &Vec::from_iter(line.split(' ')), ""));
    String::from_utf8_lossy(&output.stdout).into()
}

/// The response code, or an empty string without a response.
fn dig(client: &Host, line: &str) -> String {
    let text = stdout(client, "dig", &format!("-r +tries=1 {line}"));
    let rest = text.split_once("status: ").unwrap_or_default().1;
    rest.split(',').next().unwrap().into()
}

/// Asserts whether a client with the address `from` may write and resolve other zones at `to`.
#[track_caller]
fn assert_access(client: &Host, (from, to): (&str, &str), is_admitted: bool) {
    let host = if to.contains(':') {
        format!("[{to}]")
    } else {
        to.into()
    };
    let url = format!("http://{host}:8500/v1/agent/service/deregister/absent");
    let write =
        format!("-s --noproxy * -o /dev/null -w %{{http_code}} -X PUT --interface {from} {url}");
    let [udp, tcp] =
        ["+notcp", "+tcp"].map(|it| dig(client, &format!("{it} -b {from} @{to} www.example.net")));
    let expected = match is_admitted {
        true => ["200", "NOERROR", "NOERROR"],
        false => ["403", "REFUSED", "REFUSED"],
    };
    assert_eq!(
        [stdout(client, "curl", &write), udp, tcp],
        expected,
        "{from} to {to}"
    );
}

fn problems(host: &Host, kind: &str) -> Vec<String> {
    let all = host
        .inside(|| Client::new(LOOPBACK).json("/v1/problems"))
        .unwrap();
    let all = all["problems"].as_array().unwrap().iter();
    all.filter(|it| it["kind"] == kind)
        .map(Value::to_string)
        .collect()
}

pub fn only_the_host_is_admitted_on_all_of_its_addresses() {
    require("curl");
    require("dig");
    let site = DockerHost::new();
    let _upstream = upstream(&site);
    let (host, neighbour) = (site.host(), site.neighbour());
    // Hosts with a floating address can bind any address.
    enable(host, "ipv4/ip_nonlocal_bind");
    enable(host, "ipv6/ip_nonlocal_bind");
    let (imported, _) = site.import(&consul_directory("0.0.0.0"));
    // With `[::]` alone, the IPv4 clients have mapped addresses.
    let mapped = imported
        .replace("\"0.0.0.0:8500\", ", "")
        .replace("\"0.0.0.0:53\", ", "");
    assert!(!mapped.contains("0.0.0.0"), "{mapped}");
    for settings in [&imported, &mapped] {
        let _agent = site.start(settings).unwrap();
        let register = "curl -fsS -X PUT consul.service.consul:8500/v1/agent/service/register -d";
        clean(&site.shell(host, "127.0.0.1", &format!("{register} '{}'", REGISTER.2)));
        for ip in ["127.0.0.1", "::1", "10.77.0.1", "fd77::1", GATEWAY] {
            assert_access(host, (ip, ip), true);
        }
        assert_access(host, (GATEWAY, "10.77.0.1"), true);
        assert_access(neighbour, ("10.77.0.3", "10.77.0.1"), false);
        assert_access(neighbour, ("fd77::3", "fd77::1"), false);
        for to in [GATEWAY, "10.77.0.1"] {
            assert_access(site.container(), ("172.17.0.2", to), false);
        }
        for headers in [
            &[("Origin", "http://evil.example")][..],
            &[("Host", "evil.example:8500")],
            &[("Host", "evil.consul"), ("Origin", "http://evil.consul")],
        ] {
            for address in ["10.77.0.1:8500", "[fd77::1]:8500", "[::1]:8500"] {
                assert_eq!(
                    status(host, address, REGISTER, headers),
                    Some(403),
                    "{headers:?}"
                );
            }
        }
    }
    let _agent = site
        .start(&imported.replace("\"self\"", "\"127.0.0.0/8\", \"::1\""))
        .unwrap();
    for (ip, is_admitted) in [
        ("127.0.0.1", true),
        ("10.77.0.1", false),
        ("fd77::1", false),
    ] {
        assert_access(host, (ip, ip), is_admitted);
    }
}

pub fn an_address_counts_only_while_the_host_has_it() {
    require("curl");
    require("dig");
    let site = DockerHost::new();
    let _upstream = upstream(&site);
    let (host, neighbour) = (site.host(), site.neighbour());
    let _agent = site
        .start(&site.import(&consul_directory("0.0.0.0")).0)
        .unwrap();
    for (floating, rest, fixed) in [
        ("10.77.0.9", "24 dev eth0", "10.77.0.1"),
        ("fd77::9", "64 dev eth0 nodad", "fd77::1"),
    ] {
        let [add, delete] = ["add", "del"].map(|verb| format!("addr {verb} {floating}/{rest}\n"));
        host.ip(&add);
        for route in [(floating, fixed), (fixed, floating)] {
            assert_access(host, route, true);
        }
        // A machine that forges the host's address gets no response.
        assert_eq!(
            dig(neighbour, &format!("@{fixed} www.example.net")),
            "REFUSED"
        );
        neighbour.ip(&add);
        assert_eq!(
            dig(
                neighbour,
                &format!("+time=1 -b {floating} @{fixed} www.example.net")
            ),
            ""
        );
        host.ip(&delete);
        assert_access(neighbour, (floating, fixed), false);
    }
    // Docker's masquerading does not give a container the host's address.
    host.nft(
        "table ip nat {\nchain out {\ntype nat hook postrouting priority 100;\n\
         ip saddr 172.17.0.0/16 masquerade\n}\n}\n",
    );
    assert_access(site.container(), ("172.17.0.2", "10.77.0.1"), false);
}

pub fn an_imported_wildcard_covers_the_families_of_the_host() {
    let site = DockerHost::new();
    let host = site.host();
    let families = |settings: &str| {
        let _agent = site.start(settings).unwrap();
        let reaches = |ip, port: u16| host.inside(|| TcpStream::connect((ip, port)).is_ok());
        [8500, 53].map(|port| ["127.0.0.1", "::1"].map(|ip| reaches(ip, port)))
    };
    let [imported, same] = ["0.0.0.0", "::"].map(|it| site.import(&consul_directory(it)).0);
    assert_eq!(families(&same), [[true, true]; 2]);
    assert_eq!(
        families("http = '0.0.0.0:8500'\ndns = '0.0.0.0:53'"),
        [[true, false]; 2]
    );
    enable(host, "ipv6/bindv6only");
    assert_eq!(families(&imported), [[true, true]; 2]);
    assert_eq!(
        families("http = '[::]:8500'\ndns = '[::]:53'"),
        [[false, true]; 2]
    );
    enable(host, "ipv6/conf/all/disable_ipv6");
    assert_eq!(families(&imported), [[true, false]; 2]);
}

pub fn a_missing_bridge_is_a_problem_until_it_is_served() {
    let site = DockerHost::new();
    let host = site.host();
    for bridge in ["172.18.0.1", r#"{{ GetInterfaceIP "br0" }}"#] {
        let (settings, _) = site.import(&consul_directory(&format!("127.0.0.1 {bridge}")));
        assert!(
            site.start(&settings.replace('?', "")).is_none(),
            "a mistyped address is an error"
        );
        let agent = site.start(&settings).unwrap();
        let assert_reloads = || {
            let output = site.command("reload");
            assert!(
                output.status.success() && output.stderr.is_empty(),
                "{output:?}"
            );
            assert_eq!(problems(host, "start-blocked"), [""; 0]);
        };
        assert_eq!(problems(host, "listener-missing").len(), 2);
        assert_reloads();

        agent.signal(rustix::process::Signal::STOP);
        host.ip(ADD_BRIDGE);
        let occupy = || {
            host.inside(|| TcpListener::bind("172.18.0.1:8500"))
                .unwrap()
        };
        let rival = occupy();
        agent.signal(rustix::process::Signal::CONT);
        poll("the port conflict", || {
            matches!(&problems(host, "listener-missing")[..], [one] if one.contains("free the port")).then_some(())
        });
        drop(rival);
        poll("the listener", || {
            problems(host, "listener-missing").is_empty().then_some(())
        });
        assert_eq!(status(host, "172.18.0.1:8500", REGISTER, &[]), Some(200));
        assert_eq!(
            status(site.container(), "172.18.0.1:8500", REGISTER, &[]),
            Some(403)
        );
        assert_eq!(status(host, "10.77.0.1:8500", READ, &[]), None);
        let found = resolve(&site, host, "172.18.0.1", "consul.service.consul");
        assert_eq!(found.unwrap(), "172.18.0.1");
        assert_reloads();

        drop(agent);
        let _rival = occupy();
        assert!(site.start(&settings).is_none(), "a port in use is an error");
        host.ip("link del br0\n");
    }
}

pub fn https_is_served_once_its_only_address_appears() {
    let (site, dir) = (DockerHost::new(), Dir::new());
    let own = rcgen::generate_simple_self_signed(["172.18.0.1".to_owned()]).unwrap();
    let certificate = dir.write("server.crt", &own.cert.pem());
    let key = dir.secret("server.key", &own.signing_key.serialize_pem());
    let original = format!(
        r#"client_addr = "{{{{ GetInterfaceIP \"br0\" }}}}" ports {{ http = -1 https = 8501 }}
           cert_file = {certificate:?} key_file = {key:?}"#
    );
    dir.write("consul.hcl", &original);
    let _agent = site.start(&site.import(&dir).0).unwrap();
    assert!(failed(&site.command("reload"), 78).contains("does not exist yet"));
    site.host().ip(ADD_BRIDGE);
    poll("a write", || {
        site.command("reload").status.success().then_some(())
    });
    assert_ne!(status(site.host(), "172.18.0.1:8501", READ, &[]), Some(200));
}

pub fn failing_recursors_are_a_problem_until_they_respond() {
    require("curl");
    require("dig");
    let site = DockerHost::new();
    let host = site.host();
    let _agent = site
        .start(&site.import(&consul_directory("127.0.0.1")).0)
        .unwrap();
    assert_eq!(dig(host, "@127.0.0.1 www.example.net"), "SERVFAIL");
    assert_eq!(problems(host, "recursors-failing"), [""; 0]);
    assert_eq!(dig(host, "@127.0.0.1 db.service.consul"), "SERVFAIL");
    assert!(problems(host, "recursors-failing")[0].contains("db.example.net"));
    let _upstream = upstream(&site);
    poll("an answer", || {
        resolve(&site, host, "127.0.0.1", "db.service.consul")
    });
    assert_eq!(problems(host, "recursors-failing"), [""; 0]);
}

pub fn a_refused_reload_names_the_other_ways() {
    let site = DockerHost::new();
    for settings in ["http = '0.0.0.0:8500'", "http_writes = 'off'"] {
        let _agent = site.start(settings).unwrap();
        let error = failed(&site.command("reload"), 1);
        for part in ["disabled", "--socket", "SIGHUP"] {
            assert!(error.contains(part), "{error}");
        }
    }
}

pub fn an_interface_is_served_on_an_ipv4_address_that_follows_its_ipv6_address() {
    let site = DockerHost::new();
    let host = site.host();
    host.ip("link add br0 type bridge\nlink set br0 up\naddr add fd18::1/64 dev br0 nodad\n");
    let (settings, _) = site.import(&consul_directory(r#"127.0.0.1 {{ GetInterfaceIP "br0" }}"#));
    let agent = site.start(&settings).unwrap();
    assert_eq!(problems(host, "listener-missing"), [""; 0]);
    host.ip("addr add 172.18.0.1/16 dev br0\n");
    poll("the listener", || {
        status(host, "172.18.0.1:8500", READ, &[])
    });

    drop(agent);
    let widened = settings.replace("127.0.0.1:8500", "0.0.0.0:8500");
    assert!(
        site.start(&widened).is_some(),
        "the wildcard serves the interface"
    );
}
