//! Definition files give the same services and checks in Consul and in rumord.

use serde_json::{Value, json};
use support::problems::{failed_checks, problems};
use support::tools::{clean, failed, require};
use support::{Agent, Dir, binary};

use super::comparison::{Pair, compare};
use super::{get, put};

const WEB: &str = r#"
# Blocks, with and without commas.
service {
  name = "web",
  port = 8080
  tags = ["${path}", "%{code}"]
  meta { "git-ref" = "main", team = "shop" }
  weights {
    passing = 3
    warning = 1
  }
  check {
    ttl = "1h"
    status = "passing"
    notes = <<END
Two = "lines" {
of notes.
END
  }
}
"#;

const WORKERS: &str = r#"
services {
  name = "worker"
  id = "worker-1"
  checks = [{ ttl = "1h" }, { ttl = "2h", name = "second" }]
}
services {
  name = "worker"
  id = "worker-2"
}
check = { name = "disk", ttl = "1h" }
"#;

const LOOSE: &str = r#"
service # The brace follows.
{
  name =
    "cache"
  , port = 0x50
  tags = ["a"]
  tags = ["caf\xc3\xa9", "${env("C")}"]
  weights { passing = 3 }
  tagged_addresses "wan" { address = "192.0.2.1" port = 1 }
}
services { name = "queue" weights { warning = 0 } }
checks { id = "depth" name = "depth" service_id = "db" ttl = "1h" }
"#;

const LISTS: &str = r#"{
    "service": [{
        "name": "db", "meta": [{"a": "1"}], "weights": [{"passing": 2, "warning": 1}],
        "check": [{"ttl": "1h"}]
    }],
    "check": [{"name": "memory", "ttl": "1h"}]
}"#;

#[test]
#[ignore = "needs consul"]
fn definition_files_match_a_real_consul_agent() {
    let program = require("consul");
    let dir = Dir::new();
    dir.write("web.hcl", WEB);
    dir.write("workers.hcl", &WORKERS.replace('\n', "\r\n"));
    dir.write("db.json", LISTS);
    dir.write("loose.hcl", LOOSE);
    let pairs = [Pair::start, Pair::start_imported].map(|start| start(&program, &dir));
    for line in [
        "200 GET agent/services",
        // Consul omits the type of a check outside a service, so only their IDs are compared.
        "200 GET agent/checks?filter=ServiceID!=~~+and+CheckID!=depth",
        "200 PUT agent/check/pass/depth",
        "200 PUT agent/check/pass/disk",
        "200 PUT agent/check/pass/memory",
        "200 GET agent/service/web",
        "200 GET agent/service/worker-2",
        "200 GET agent/service/db",
    ] {
        pairs.iter().for_each(|pair| compare(line, &pair.servers));
    }
}

#[test]
fn whatever_is_not_read_is_reported() {
    let dir = Dir::new();
    dir.write(
        "consul.hcl",
        "data_dir = \"/opt/consul\"\nacl { enabled = true }",
    );
    dir.write("web.yaml", "");
    let check = || {
        let output = binary::run(&["config", "check", &dir.path("")], &[binary::INSECURE]);
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        (output.status.code(), stderr)
    };
    let (code, stderr) = check();
    assert_eq!(code, Some(0), "{stderr}");
    for word in ["consul.hcl: ignored", "data_dir", "acl", "web.yaml"] {
        assert!(stderr.contains(word), "{word} in {stderr}");
    }
    for (text, expected) in [
        ("service {\n name = web\n}", "web.HCL:2: invalid HCL"),
        (
            "service { name = \"web\", prot = 1 }",
            "service.prot: unknown",
        ),
    ] {
        let file = dir.write("web.HCL", text);
        let (code, stderr) = check();
        assert!(code == Some(0) && stderr.contains(expected), "{stderr}");
        let named = binary::run(&["config", "check", &file], &[]);
        assert_eq!(named.status.code(), Some(78));
    }
    dir.write("web.HCL", "service { name = \"web\", port = 80 }");
    dir.write("web.json", r#"{"service": {"name": "web", "port": 80}}"#);
    let (code, stderr) = check();
    assert_eq!(code, Some(0), "{stderr}");
    assert!(
        stderr.contains("web.HCL:1: service \"web\" is given twice"),
        "{stderr}"
    );
}

const PARTLY_USABLE: &str = r#"
service { name = "alone" check { alias_service = "plain" } }
service { name = "mixed" checks = [{ alias_service = "plain" }, { ttl = "1h" }] }
service { name = "meshed" connect { sidecar_service {} } }
service { name = "twice" port = 1 check { ttl = "1h" } }
service { name = "plain" }
service { name = "plain" port = 2 kind = "mesh-gateway" }
check { name = "a" service_id = "Flag" alias_service = "plain" }
check { name = "b" service_id = "api" ttl = "1h" }
"#;

#[test]
fn an_instance_is_not_offered_while_all_of_its_checks_are_skipped() {
    let dir = Dir::new();
    dir.write("a.hcl", PARTLY_USABLE);
    dir.write(
        "c.hcl",
        r#"service { name = "near" } check { name = "node" script = "true" }"#,
    );
    dir.write(
        "d.hcl",
        r#"service { name = "named" } node_meta { service_id = "named" }"#,
    );
    let orphan = json!({"check": {"name": "c", "service_id": "meshed", "ttl": "1h"}});
    dir.write("e.json", &orphan.to_string());
    dir.write("b.hcl", "check { service_id = \"typo\" ");
    let agent = Agent::start(
        "n1",
        &[
            "--config",
            &dir.path(""),
            "--service",
            "flag=1,twice=1,typo=1",
        ],
    );
    put(&agent, "service/register", &json!({"Name": "api"}));
    put(&agent, "check/pass/service:mixed:2", &Value::Null);
    let offered = || {
        let list = get(&agent, "services?passing");
        Value::from_iter(
            list["instances"]
                .as_array()
                .unwrap()
                .iter()
                .map(|it| it["id"].clone()),
        )
    };
    assert_eq!(offered(), json!(["mixed", "named", "plain"]));
    let named_file = binary::run(&["config", "check", &dir.path("d.hcl")], &[]);
    assert!(named_file.status.success(), "{named_file:?}");
    let doctor = agent.command(&["doctor"]);
    failed(&doctor, 1);
    assert!(String::from_utf8_lossy(&doctor.stdout).contains("skipped check 1 of service alone"));
    let verdict = clean(&binary::run(&["config", "check", &dir.path("")], &[]));
    assert!(verdict.ends_with("8 parts skipped\n"), "{verdict}");

    dir.write(
        "a.hcl",
        &PARTLY_USABLE.replace(r#"name = "plain""#, r#"name = "plain" prot = 1"#),
    );
    assert!(failed(&agent.command(&["reload"]), 1).contains("prot"));
    for file in ["a.hcl", "b.hcl", "c.hcl", "d.hcl", "e.json"] {
        dir.write(file, "{}");
    }
    clean(&agent.command(&["reload"]));
    assert_eq!(offered(), json!(["api", "flag", "twice", "typo"]));
    // A service that was failing when its definition was removed stays down until it is retired.
    for service in problems(&agent)
        .iter()
        .filter_map(|it| it["service"].as_str())
    {
        clean(&agent.command(&["service", "retire", service]));
    }
    assert_eq!(failed_checks(&agent), "");
}
