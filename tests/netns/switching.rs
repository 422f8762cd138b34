//! Runs Consul and then rumord with the import of its directory, and compares what clients can do.

use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;

use serde_json::{Value, json};
use support::http::Client;
use support::tools::{command, require};
use support::{Dir, Process, poll};

use crate::docker_host::{DockerHost, GATEWAY, READ, REGISTER, status};

const BIND: &str = "bind_addr = \"10.77.0.1\"";

/// Starts a Consul server on the host, and waits until it leads.
fn start_consul(site: &DockerHost, program: &Path, config: &Dir) -> (Process, Dir) {
    let data = Dir::new();
    let log = data.path("log");
    let mut consul = command(&program.to_string_lossy());
    consul.args(["agent", "-server", "-bootstrap", "-node", "n1"]);
    consul.args([
        "-data-dir",
        &data.path("data"),
        "-config-dir",
        &config.path(""),
    ]);
    consul.args([
        "-hcl",
        "disable_update_check = true performance { raft_multiplier = 1 }",
    ]);
    consul.env("CHECKPOINT_DISABLE", "1");
    let process = site.spawn(consul.stdout(Stdio::from(std::fs::File::create(&log).unwrap())));
    poll("Consul's start", || {
        let log = std::fs::read_to_string(&log).ok()?;
        (log.contains("agent running") && log.contains("member joined")).then_some(())
    });
    (process, data)
}

/// The operations that the host, its container and its neighbour can perform without credentials.
fn abilities(site: &DockerHost, gossip_port: u16) -> Vec<String> {
    let mut found = Vec::new();
    for (name, client, ip) in [
        ("host", site.host(), "127.0.0.1"),
        ("host by address", site.host(), "10.77.0.1"),
        ("host over IPv6", site.host(), "[::1]"),
        ("host by IPv6 address", site.host(), "[fd77::1]"),
        ("neighbour over IPv6", site.neighbour(), "[fd77::1]"),
        ("container", site.container(), GATEWAY),
        ("neighbour", site.neighbour(), "10.77.0.1"),
    ] {
        let may = |request| status(client, &format!("{ip}:8500"), request, &[]) == Some(200);
        let reaches =
            |port: u16| client.inside(|| TcpStream::connect(format!("{ip}:{port}")).is_ok());
        let all = [
            ("reads", may(READ)),
            ("registers", may(REGISTER)),
            ("resolves", reaches(8600)),
            ("gossips", reaches(gossip_port)),
        ];
        found.extend(
            all.iter()
                .filter(|it| it.1)
                .map(|it| format!("{name} {}", it.0)),
        );
    }
    found
}

pub fn an_import_allows_nothing_that_consul_refuses() {
    let consul = require("consul");
    let site = DockerHost::new();
    let writers =
        r#"client_addr = "0.0.0.0" http_config { allow_write_http_from = ["10.77.0.0/24"] }"#;
    // With each original, what its import loses. `None` if that refuses to start.
    let cases: [(&str, Option<&[&str]>); 9] = [
        (
            r#"client_addr = "0.0.0.0""#,
            Some(&[
                "container registers",
                "neighbour registers",
                "neighbour over IPv6 registers",
            ]),
        ),
        (r#"client_addr = "127.0.0.1 172.17.0.1""#, Some(&[])),
        (r#"client_addr = """#, Some(&[])),
        (
            r#"client_addr = "127.0.0.1 {{ GetInterfaceIP \"br0\" }}""#,
            Some(&[]),
        ),
        (writers, Some(&[])),
        (
            r#"addresses { dns = "10.77.0.1" } serf_lan = "{{ GetInterfaceIP \"docker0\" }}""#,
            Some(&[]),
        ),
        (
            r#"acl { enabled = false default_policy = "deny" }"#,
            Some(&[]),
        ),
        (r#"acl { enabled = true default_policy = "deny" }"#, None),
        (r#"serf_lan = "{{ GetPrivateIP }}""#, None),
    ];
    for (original, losses) in cases {
        let dir = Dir::new();
        dir.write("consul.hcl", &format!("{BIND} {original}"));
        let agent = site.start(&site.import(&dir).0);
        assert_eq!(agent.is_some(), losses.is_some(), "{original}");
        let Some(losses) = losses else { continue };
        let imported = abilities(&site, 7480);
        drop(agent);
        let _consul = start_consul(&site, &consul, &dir);
        let mut expected = abilities(&site, 8301);
        expected.retain(|ability| !losses.contains(&ability.as_str()));
        assert_eq!(imported, expected, "{original}");
    }
}

/// The ports of the instances, and the notes and instances of the checks.
fn definitions(site: &DockerHost) -> [Vec<Value>; 2] {
    ["services", "checks"].map(|kind| {
        let read = || Client::new("127.0.0.1:8500").json(&format!("/v1/agent/{kind}"));
        let all = site.host().inside(read).expect(kind);
        let all = all.as_object().unwrap().iter();
        all.map(|(id, it)| json!([id, it["Port"], it["Notes"], it["ServiceID"]]))
            .collect()
    })
}

pub fn the_last_definition_of_an_id_wins_as_in_consul() {
    let consul = require("consul");
    let (site, dir) = (DockerHost::new(), Dir::new());
    let check = |id: &str, notes: &str| json!({"id": id, "name": "c", "notes": notes, "ttl": "1h"});
    let inner = |notes: &str| json!({"notes": notes, "ttl": "1h"});
    let first = json!({
        "services": [
            {"name": "web", "port": 1, "check": inner("left to its successor")},
            {"name": "db", "id": "db-1", "port": 1, "check": inner("replaced")},
            {"name": "api", "port": 1, "check": check("shared", "of api")},
            {"name": "twice", "port": 1},
        ],
        "service": {"name": "twice", "port": 2},
        "checks": [check("disk", "first"), check("outer", "outside a service")],
    });
    let second = json!({
        "services": [
            {"name": "web", "port": 2},
            {"name": "store", "id": "db-1", "port": 2, "check": inner("replaces")},
            {"name": "shop", "port": 2, "checks": [check("shared", "of shop"), check("outer", "inner")]},
        ],
        "check": check("disk", "second"),
    });
    dir.write("consul.hcl", BIND);
    dir.write("1.json", &first.to_string());
    dir.write("2.json", &second.to_string());
    let agent = site.start(&site.import(&dir).0).expect("the import starts");
    let imported = definitions(&site);
    drop(agent);
    let _consul = start_consul(&site, &consul, &dir);
    assert_eq!(imported, definitions(&site));
}
