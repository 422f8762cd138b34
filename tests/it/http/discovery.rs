//! Service discovery with third-party clients.

mod backend;
mod consul;
mod dig;
pub mod haproxy;
mod isolation;
mod leaving;
mod native;
pub mod programs;
mod prometheus;
mod python;
mod settings;
mod sites;
mod suspicion;
mod victoria_metrics;

use support::{Agent, count, member};

/// Starts a converged cluster in which each agent serves DNS and offers `web` on its HTTP port.
fn offering(agents: usize, arguments: &[&str]) -> Vec<Agent> {
    let mut all: Vec<Agent> = Vec::new();
    for number in 1..=agents {
        let join = all.first().map(|first| first.gossip.clone());
        all.push(offer(&format!("n{number}"), join.as_deref(), arguments));
    }
    for agent in &all {
        agent.wait_for("all services", |table| shows(table, agents));
    }
    all
}

fn offer(name: &str, join: Option<&str>, arguments: &[&str]) -> Agent {
    let mut given = vec![
        "--profile",
        "local",
        "--dns",
        "127.0.0.1:0",
        "--tag",
        "zone=a",
    ];
    given.extend(join.iter().flat_map(|address| ["--join", *address]));
    given.extend(arguments);
    let agent = Agent::start(name, &given);
    let port = agent.http.rsplit(':').next().unwrap();
    let service = format!("{{\"port\":{port},\"tags\":{{\"v\":\"2\",\"green\":\"\"}}}}");
    let added = agent.put("/v1/self/services/web", &service);
    assert_eq!(added.unwrap().status, 201);
    agent
}

fn shows(table: &serde_json::Value, agents: usize) -> bool {
    let offers = |number: usize| !member(table, &format!("n{number}"))["services"][0].is_null();
    count(table, "alive") == agents as u64 && (1..=agents).all(offers)
}

/// The addresses at which `web` is offered, sorted.
fn endpoints(agents: &[Agent]) -> Vec<String> {
    let mut endpoints: Vec<_> = agents.iter().map(|agent| agent.http.clone()).collect();
    endpoints.sort();
    endpoints
}
