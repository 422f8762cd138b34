//! The `consul` command, py-consul and dig register and discover instances.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::{Value, json};
use support::tools::{clean, require};
use support::{Agent, Dir, Run, poll};

use super::{dig, get, pair, put};
use crate::http::discovery::backend::{Backend, assert_failover};

/// Runs a client with an environment that names only `agent`.
pub(super) fn run<'a>(
    program: &Path,
    agent: &Agent,
    arguments: impl IntoIterator<Item = &'a str>,
) -> Output {
    run_at(program, &agent.http, arguments)
}

pub(super) fn run_at<'a>(
    program: &Path,
    http: &str,
    arguments: impl IntoIterator<Item = &'a str>,
) -> Output {
    Command::new(program)
        .args(arguments)
        .env_clear()
        .env("CONSUL_HTTP_ADDR", http)
        .env("CHECKPOINT_DISABLE", "1")
        .run()
}

/// The addresses in the JSON of `/v1/health/service`.
fn addresses(entries: &str) -> BTreeSet<String> {
    let entries: Vec<Value> = serde_json::from_str(entries).expect(entries);
    let address = |service: &Value| {
        format!(
            "{}:{}",
            service["Address"].as_str().unwrap(),
            service["Port"]
        )
    };
    entries
        .iter()
        .map(|entry| address(&entry["Service"]))
        .collect()
}

#[test]
#[ignore = "needs consul"]
fn consul_command_registers_and_discovers() {
    let program = require("consul");
    let consul = |agent, line: &str| clean(&run(&program, agent, line.split(' ')));
    let ([owner, reader], backends, dir) = (pair(), Backend::pair(), Dir::new());
    let services = json!({"services": backends.each_ref().map(Backend::definition)});
    let file = dir.write("web.json", &services.to_string());
    clean(&run(&program, &owner, ["services", "register", &file]));
    assert_failover(backends, || {
        addresses(&consul(
            &reader,
            "watch -type=service -service=web -passingonly=true",
        ))
    });

    consul(&owner, "maint -enable -reason=upgrade");
    for (line, expected) in [
        ("maint", "upgrade"),
        ("members", "client  rumord"),
        ("info", "services = 2"),
        ("catalog services", "web\n"),
        ("catalog nodes -near=n2 -filter=Node!=n1", "n2"),
    ] {
        let printed = consul(&owner, line);
        assert!(printed.contains(expected), "{line}: {printed}");
    }
    poll("both coordinates", || {
        get(&owner, "coordinate/nodes").get(1).cloned()
    });
    assert!(consul(&owner, "rtt n1 n2").contains("Estimated n1 <-> n2 rtt"));
    let refused = run(&program, &owner, ["kv", "get", "leader"]);
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("501"),
        "{refused:?}"
    );
    clean(&run(&program, &owner, ["services", "deregister", &file]));
    assert_eq!(get(&owner, "agent/services"), json!({}));
}

#[test]
#[ignore = "needs consul"]
fn consul_command_needs_the_token_to_register() {
    const TOKEN: &str = "0123456789abcdef0123";
    let program = require("consul");
    let dir = Dir::new();
    let tokens = dir.write("tokens", &format!("deploy:{TOKEN}\n"));
    fs::set_permissions(&tokens, fs::Permissions::from_mode(0o600)).unwrap();
    let agent = Agent::start("n1", &["--http-token-file", &tokens]);
    for (token, accepted) in [("", false), ("wrong", false), (TOKEN, true)] {
        let output = run(
            &program,
            &agent,
            ["services", "register", "-name=web", "-token", token],
        );
        assert_eq!(output.status.success(), accepted, "{output:?}");
        assert_eq!(get(&agent, "agent/service/web").is_object(), accepted);
    }
    // Older clients send the token in the query.
    for (token, status) in [("wrong", 401), (TOKEN, 200)] {
        let answer = agent.put(
            &format!("/v1/agent/service/deregister/web?token={token}"),
            "",
        );
        assert_eq!(answer.unwrap().status, status);
    }
}

#[test]
#[ignore = "needs py-consul-python"]
fn py_consul_registers_and_discovers() {
    let program = require("py-consul-python");
    let python = |agent, code: &str| {
        let script = format!("import json\nfrom consul import Check, Consul\nc = Consul()\n{code}");
        clean(&run(&program, agent, ["-c", &script]))
    };
    let ([owner, reader], backends) = (pair(), Backend::pair());
    for Backend { address, .. } in &backends {
        let (ip, port) = (address.ip(), address.port());
        let code = format!(
            "assert c.agent.service.register('web', 'web/{ip}', '{ip}', {port}, \
                 check=Check.tcp('{ip}', {port}, '1s', deregister='10m'))\n\
             assert c.agent.check.register('ttl/{ip}', Check.ttl('1h'), service_id='web/{ip}')\n\
             assert c.agent.check.ttl_pass('ttl/{ip}', notes='ready')"
        );
        python(&owner, &code);
    }
    assert_failover(backends, || {
        addresses(&python(
            &reader,
            "print(json.dumps(c.health.service('web', passing=True)[1]))",
        ))
    });
}

#[test]
#[ignore = "needs dig"]
fn dig_resolves_only_healthy_instances() {
    require("dig");
    let ([owner, reader], backends) = (pair(), Backend::pair());
    for backend in &backends {
        put(&owner, "service/register", &backend.definition());
    }
    let resolve = |record: &String| {
        let words: Vec<_> = record.split(' ').collect();
        format!("{}:{}", dig(&reader.dns, words[3]).concat(), words[2])
    };
    assert_failover(backends, || {
        dig(&reader.dns, "_web._tcp.rumord SRV")
            .iter()
            .map(resolve)
            .collect()
    });
}
