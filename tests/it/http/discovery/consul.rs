//! Consul's API, exercised by real clients and compared with a real Consul agent.

mod addresses;
mod checks;
mod clients;
mod comparison;
mod dns;
mod files;
mod freshness;
mod indexes;
mod lifecycle;
mod linked;
mod nomad;
mod proxies;
mod registration;
mod watches;

use serde_json::Value;
use support::{Agent, STEADY, all_alive, own_address, tools};

/// Two agents: one to register with, and one to discover through.
fn pair() -> [Agent; 2] {
    let first = Agent::start("n1", &STEADY);
    let dns = own_address().to_string();
    let flags = ["--join", &first.gossip, "--dns", &dns];
    let second = Agent::start("n2", &[&flags[..], &STEADY].concat());
    let agents = [first, second];
    all_alive(&agents);
    agents[1].wait_for_status("/v1/catalog/nodes", 200);
    agents
}

/// Sends a write below `/v1/agent` and asserts that it succeeds.
fn put(agent: &Agent, path: &str, body: &Value) {
    let answer = agent.put(&format!("/v1/agent/{path}"), &body.to_string());
    let answer = answer.unwrap();
    assert_eq!((answer.status, answer.body.as_str()), (200, ""), "{path}");
}

/// Reads a route below `/v1`. An error gives null.
fn get(agent: &Agent, path: &str) -> Value {
    agent
        .client()
        .json(&format!("/v1/{path}"))
        .unwrap_or_default()
}

/// The sorted lines of `dig +short`.
fn dig(server: &str, question: &str) -> Vec<String> {
    let (ip, port) = server.split_once(':').unwrap();
    let arguments = format!("-r @{ip} -p {port} +short +time=10 {question}");
    let output = tools::run("dig", &arguments.split(' ').collect::<Vec<_>>(), "");
    let mut lines: Vec<_> = tools::clean(&output).lines().map(str::to_owned).collect();
    lines.sort();
    lines
}
