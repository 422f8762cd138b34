//! Definition files give the same services and checks in Consul and in rumord.

use support::{Dir, binary};

use super::comparison::{Pair, compare};
use super::find;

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

const LISTS: &str = r#"{
    "service": [{
        "name": "db", "meta": [{"a": "1"}], "weights": [{"passing": 2, "warning": 1}],
        "check": [{"ttl": "1h"}]
    }],
    "check": [{"name": "memory", "ttl": "1h"}]
}"#;

#[test]
fn definition_files_match_a_real_consul_agent() {
    let Some(program) = find("consul") else {
        return;
    };
    let dir = Dir::new();
    dir.write("web.hcl", WEB);
    dir.write("workers.hcl", &WORKERS.replace('\n', "\r\n"));
    dir.write("db.json", LISTS);
    let pair = Pair::start(&program, &dir);
    for line in [
        "200 GET agent/services",
        // Consul omits the type of a node check from a file, so only their IDs are compared.
        "200 GET agent/checks?filter=ServiceID!=~~",
        "200 PUT agent/check/pass/disk",
        "200 PUT agent/check/pass/memory",
        "200 GET agent/service/web",
        "200 GET agent/service/worker-2",
        "200 GET agent/service/db",
    ] {
        compare(line, &pair.servers);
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
        let output = binary::run(&["config", "check", &dir.path("")], &[]);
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
