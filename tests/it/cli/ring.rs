//! Owners of keys, as real agents name them.

use serde_json::Value;

use crate::agent::{Agent, poll};

fn owners(agent: &Agent, key: &str) -> Vec<String> {
    let told = agent.command(&[
        "ring",
        key,
        "-n",
        "2",
        "--service",
        "web",
        "--format",
        "json",
    ]);
    let error = String::from_utf8_lossy(&told.stderr).into_owned();
    assert!(told.status.success(), "{error}");
    let body: Value = serde_json::from_slice(&told.stdout).expect("JSON");
    let owners = body["owners"].as_array().expect("a list").iter();
    owners
        .map(|owner| owner["name"].as_str().expect("a name").to_owned())
        .collect()
}

/// Every node names the same owners, in two zones, and when one dies the next one owns.
#[test]
fn agents_name_the_same_owners_and_heirs() {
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
    let said = poll("all agree on the owners", || {
        let said: Vec<_> = agents.iter().map(|agent| owners(agent, key)).collect();
        (said.iter().all(|it| *it == said[0])).then(|| said[0].clone())
    });
    let zone = |name: &str| if name == "n3" { "b" } else { "a" };
    assert_ne!(zone(&said[0]), zone(&said[1]), "{said:?}");
    let at = ["n2", "n3", "n1"].iter().position(|name| *name == said[0]);
    let mut owner = agents.remove(at.expect("one of them"));
    owner.kill();
    for agent in &agents {
        agent.wait_for("its death", |table| table["counts"]["dead"] == 1);
        poll("both that are left own it", || {
            let heirs = owners(agent, key);
            (heirs.len() == 2 && !heirs.contains(&said[0])).then_some(())
        });
    }
    let table = agents[0].command(&["ring", key]);
    let table = String::from_utf8_lossy(&table.stdout).into_owned();
    assert!(table.starts_with("OWNER"), "{table}");
    let nobody = agents[0].command(&["ring", key, "--service", "mail"]);
    assert_eq!(nobody.status.code(), Some(1));
}
