//! Gossip by zone during an upgrade and a rollback.

use std::collections::BTreeMap;

use serde_json::json;
use support::{Agent, Starting, all_alive, member, poll};

use super::Release;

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
#[ignore = "needs released binaries"]
fn tagged_agents_send_an_older_member_only_patches_that_it_understands() {
    for program in Release::V0_5.and_later().filter_map(Release::selected) {
        assert_patches_understood(&program);
    }
}

fn assert_patches_understood(program: &str) {
    let a1 = Agent::start("a1", &[]);
    let join = ["--join", &a1.gossip];
    let [a2, b1] = ["a2", "b1"].map(|name| Agent::start(name, &join));
    all_alive([&a1, &a2, &b1]);
    let crossing = || a1.metric("rumord_cross_zone_bytes_total", &[]);
    assert_eq!(crossing(), 0.0);
    let mut agents = vec![("a1", &a1), ("a2", &a2), ("b1", &b1)];
    change_tags(&agents, "1");
    change_tags(&agents, "2");
    poll("bytes to the other zone", || {
        (crossing() > 0.0).then_some(())
    });

    let old = Starting::spawn_program(&[program], "b2", &join).ready();
    all_alive([&a1, &a2, &b1, &old]);
    agents.push(("b2", &old));
    change_tags(&agents, "3");
    change_tags(&agents, "4");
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
