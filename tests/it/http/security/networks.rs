//! Several listen addresses, and the networks that may write without a token.
//!
//! Clients take their place in a network by connecting from a loopback address in it.

use support::tools::{clean, failed, require, run};
use support::{Agent, Dir, binary, own_address, poll, unstartable};

const REGISTER: &str = "/v1/agent/service/register";
const TOKEN: &str = "0123456789abcdef";
const NETWORKS: &str = "127.0.0.1, 127.9.0.0/16 services:web";

/// Sends a write from the address `from`. Returns the body, followed by the status.
fn put(agent: &Agent, from: &str, path: &str, body: &str, headers: &[&str]) -> String {
    let url = format!("http://{}{path}", agent.http);
    let mut arguments = vec!["-s", "--noproxy", "*", "-w", "%{http_code}", "-X", "PUT"];
    arguments.extend(["--interface", from, "--json", body, &url]);
    arguments.extend(headers.iter().flat_map(|header| ["-H", header]));
    clean(&run("curl", &arguments, ""))
}

fn register(agent: &Agent, from: &str, headers: &[&str]) -> String {
    put(agent, from, REGISTER, r#"{"Name": "web"}"#, headers)
}

#[track_caller]
fn assert_answer(answer: &str, status: &str, cause: &str) {
    assert!(
        answer.ends_with(status) && answer.contains(cause),
        "{answer}"
    );
}

#[test]
#[ignore = "needs curl"]
fn only_listed_peers_write_and_only_within_their_scopes() {
    require("curl");
    let agent = Agent::start("n1", &["--http-write-from", NETWORKS]);
    assert_answer(&register(&agent, "127.9.0.2", &[]), "200", "");
    let other = put(&agent, "127.9.0.2", REGISTER, r#"{"Name": "db"}"#, &[]);
    assert_answer(&other, "403", "services:db");
    let tags = |from| put(&agent, from, "/v1/self/tags", r#"{"a": "b"}"#, &[]);
    assert_answer(&tags("127.9.0.2"), "403", "admin");
    assert_answer(&tags("127.0.0.1"), "200", "");
    let claims = ["X-Forwarded-For: 127.0.0.1", "Forwarded: for=127.0.0.1"];
    let unlisted = register(&agent, "127.8.0.2", &claims);
    assert_answer(&unlisted, "403", "127.8.0.2 may not write");
    for header in ["Origin: http://evil.example", "Host: evil.example"] {
        assert_answer(&register(&agent, "127.0.0.1", &[header]), "403", "");
    }
    let off = Agent::start(
        "n2",
        &["--http-write-from", NETWORKS, "--http-writes", "off"],
    );
    assert_answer(&register(&off, "127.0.0.1", &[]), "403", "disabled");
}

#[test]
#[ignore = "needs curl"]
fn a_token_takes_precedence_and_reads_stay_protected() {
    require("curl");
    let dir = Dir::new();
    let tokens = dir.secret("tokens", &format!("ops:{TOKEN}\n"));
    let flags = [
        "--http-token-file",
        &tokens,
        "--http-reads",
        "authenticated",
    ];
    let agent = Agent::start(
        "n1",
        &[&flags[..], &["--http-write-from", NETWORKS]].concat(),
    );
    assert_answer(&register(&agent, "127.9.0.2", &[]), "200", "");
    assert_answer(&register(&agent, "127.8.0.2", &[]), "401", "needs a token");
    let valid = format!("X-Consul-Token: {TOKEN}");
    assert_answer(&register(&agent, "127.8.0.2", &[&valid]), "200", "");
    let wrong = register(&agent, "127.0.0.1", &["X-Consul-Token: wrong"]);
    assert_answer(&wrong, "401", "invalid token");
    assert_eq!(agent.get("/v1/members").unwrap().status, 401);
}

#[test]
#[ignore = "needs curl"]
fn a_health_check_does_not_borrow_the_rights_of_the_agents_host() {
    require("curl");
    let agent = Agent::start(
        "n1",
        &["--http-write-from", "127.0.0.0/8, 127.9.0.0/16 services"],
    );
    let url = format!("http://{}/v1/agent/maintenance?enable=true", agent.http);
    let check = serde_json::json!({"HTTP": url, "Method": "PUT", "Interval": "1s"});
    let service = serde_json::json!({"Name": "web", "Check": check}).to_string();
    assert_answer(
        &put(&agent, "127.9.0.2", REGISTER, &service, &[]),
        "200",
        "",
    );
    let output = poll("the first result", || {
        let checks = agent.json("/v1/agent/checks");
        let output = checks["service:web"]["Output"].as_str()?;
        output.contains("Output:").then(|| output.to_owned())
    });
    assert!(output.contains("a health check may not write"), "{output}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn every_spelling_of_several_addresses_is_served() {
    let dir = Dir::new();
    let (one, two) = (own_address().ip(), own_address().ip());
    let (first, second) = (format!("{one}:8500"), format!("{two}:8500"));
    let file =
        |name, value: String| dir.write(name, &format!("log_level = 'error'\nhttp = {value}"));
    let array = file("array.toml", format!("[\n'{first}',\n'{second}',\n]"));
    let list = format!("{first}, {second}");
    for flags in [
        &["--http", &first, "--http", &second][..],
        &["--http", &list],
    ] {
        let agent = Agent::start("n1", flags);
        assert_eq!(agent.http, first);
        clean(&binary::run(&["members", "--http", &second], &[]));
        clean(&binary::run(
            &["tags", "set", "a=b"],
            &[("RUMORD_HTTP", &list)],
        ));
        clean(&binary::run(&["members", "--config", &array], &[]));
        let invalid = file("bad.toml", format!("[\n'{second}',\n]\ncolour = 1"));
        let error = failed(&binary::run(&["members", "--config", &invalid], &[]), 78);
        assert!(error.contains("colour"), "{error}");
        // A later file replaces the addresses of an earlier one.
        let later = [
            "--config",
            &file("a.toml", "'127.0.0.1:1'".into()),
            "--config",
            &array,
        ];
        clean(&binary::run(&[&["members"], &later[..]].concat(), &[]));
    }
}

#[test]
fn overlapping_addresses_are_a_conflict() {
    for addresses in [
        "0.0.0.0:8600,127.0.0.1:8600",
        "127.0.0.1:8600,[::]:8600",
        "0.0.0.0:8600,127.0.0.1:8600?",
    ] {
        let error = unstartable(&["--dns", addresses]);
        assert!(error.contains("keep only the wider one"), "{error}");
    }
}

#[test]
#[ignore = "needs curl"]
fn loopback_accepts_a_name_only_if_it_is_listed() {
    require("curl");
    let host = "Host: consul.service.consul";
    let agent = Agent::start("n1", &["--http-host", "consul.service.consul"]);
    assert_answer(&register(&agent, "127.0.0.1", &[host]), "200", "");
    let rebound = [host, "Origin: http://consul.service.consul"];
    assert_answer(&register(&agent, "127.0.0.1", &rebound), "403", "Host");
    let dns = own_address().to_string();
    let unlisted = Agent::start("n2", &["--dns", &dns, "--dns-zone", "consul"]);
    assert_answer(
        &register(&unlisted, "127.0.0.1", &[host]),
        "403",
        "http_hosts",
    );
}

#[test]
fn an_optional_address_cannot_be_opened_for_all_writers() {
    let dir = Dir::new();
    let file = dir.write("rumord.toml", "http = 'absent0?'\nhttp_writes = 'on'");
    let error = failed(&binary::run(&["config", "check", &file], &[]), 78);
    assert!(error.contains("unauthenticated writes"), "{error}");
}
