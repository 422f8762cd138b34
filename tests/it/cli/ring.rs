//! `rumord ring` against real agents.

use serde_json::Value;
use support::{Agent, poll};

fn owners(agent: &Agent, key: &str) -> Vec<String> {
    let output = agent.command(&[
        "ring",
        key,
        "-n",
        "2",
        "--service",
        "web",
        "--format",
        "json",
    ]);
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{error}");
    let body: Value = serde_json::from_slice(&output.stdout).unwrap();
    let owners = body["owners"].as_array().unwrap().iter();
    owners
        .map(|owner| owner["name"].as_str().unwrap().to_owned())
        .collect()
}

/// All nodes report the same owners, spread over two zones, before and after an owner dies.
#[test]
fn agents_agree_on_owners_and_successors() {
    let start = |name: &str, zone: &str, join: Option<&Agent>| {
        let tag = format!("zone={zone}");
        let mut arguments = vec!["--profile", "local", "--tag", &tag, "--service", "web=8080"];
        arguments.extend(join.iter().flat_map(|it| ["--join", it.gossip.as_str()]));
        Agent::start(name, &arguments)
    };
    let first = start("n1", "a", None);
    let mut agents = vec![
        start("n2", "a", Some(&first)),
        start("n3", "b", Some(&first)),
        first,
    ];
    for agent in &agents {
        agent.wait_for("three alive", |table| table["counts"]["alive"] == 3);
    }
    let key = "user/4711";
    let reported = poll("all agree on the owners", || {
        let reported: Vec<_> = agents.iter().map(|agent| owners(agent, key)).collect();
        (reported.iter().all(|it| *it == reported[0])).then(|| reported[0].clone())
    });
    let zone = |name: &str| if name == "n3" { "b" } else { "a" };
    assert_ne!(zone(&reported[0]), zone(&reported[1]), "{reported:?}");
    let at = ["n2", "n3", "n1"]
        .iter()
        .position(|name| *name == reported[0]);
    let mut owner = agents.remove(at.unwrap());
    owner.kill();
    for agent in &agents {
        agent.wait_for("the death", |table| table["counts"]["dead"] == 1);
        poll("both survivors as owners", || {
            let successors = owners(agent, key);
            (successors.len() == 2 && !successors.contains(&reported[0])).then_some(())
        });
    }
    let table = agents[0].command(&["ring", key]);
    let table = String::from_utf8_lossy(&table.stdout).into_owned();
    assert!(table.starts_with("OWNER"), "{table}");
    let nobody = agents[0].command(&["ring", key, "--service", "mail"]);
    assert_eq!(nobody.status.code(), Some(1));
}
