//! Gossip between agents in different zones.

use std::collections::BTreeMap;

use serde_json::json;
use support::{Agent, all_alive, member, poll};

/// Gives each agent a zone and large metadata, and waits until all have this `revision` of it.
fn change_tags(agents: &[(&str, &Agent)], revision: &str) {
    for (name, agent) in agents {
        let mut tags = BTreeMap::from_iter((0..100).map(|n| (format!("padding{n}"), "x")));
        tags.extend([("zone".into(), &name[..1]), ("revision".into(), revision)]);
        let response = agent.put("/v1/self/tags", &json!(tags).to_string());
        assert_eq!(response.unwrap().status, 200);
        for (_, observer) in agents {
            observer.wait_for("the change", |it| {
                member(it, name)["tags"]["revision"] == revision
            });
        }
    }
}

#[test]
fn large_metadata_changes_by_patches_and_bytes_to_other_zones_are_counted() {
    let a1 = Agent::start("a1", &[]);
    let join = ["--join", &a1.gossip];
    let [a2, b1] = ["a2", "b1"].map(|name| Agent::start(name, &join));
    all_alive([&a1, &a2, &b1]);
    let crossing = || a1.metric("rumord_cross_zone_bytes_total", &[]);
    assert_eq!(crossing(), 0.0);
    let agents = [("a1", &a1), ("a2", &a2), ("b1", &b1)];
    change_tags(&agents, "1");
    change_tags(&agents, "2");
    poll("bytes to the other zone", || {
        (crossing() > 0.0).then_some(())
    });

    for (name, agent) in agents {
        assert!(
            agent.metric("rumord_metadata_patches_total", &[]) > 0.0,
            "{name}"
        );
        assert_eq!(
            agent.metric("rumord_rejected_total", &["malformed"]),
            0.0,
            "{name}"
        );
    }
}
