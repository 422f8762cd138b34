//! Announced restarts in a cluster with released agents.

use support::{Cluster, all_alive, member};

use super::released_programs;

#[test]
fn released_agents_acknowledge_a_restart_and_accept_the_next_generation() {
    for released in released_programs() {
        let cluster = Cluster::new(&["--pause-tolerance", "30s"]).persistent();
        let old = cluster.launch_program(&released, 0, &[]);
        let join = ["--join", &old.gossip];
        let new = cluster.launch(1, &join);
        let owner = cluster.launch(2, &[&join[..], &["--service", "web=1"]].concat());
        all_alive([&old, &new, &owner]);
        let before = owner.json("/v1/self")["generation"].as_u64();
        let answer = owner.post("/v1/restart", "{}").unwrap();
        assert_eq!(answer.json()["acknowledged"], 2, "{}", answer.body);
        for agent in [&old, &new] {
            agent.wait_for("the next generation", |table| {
                let owner = member(table, "n3");
                owner["generation"].as_u64() > before && owner["services"][0]["name"] == "web"
            });
        }
        assert_eq!(old.metric("rumord_", &["reason=\"malformed\""]), 0.0);
        let refused = old.command(&["restart"]);
        assert!(
            String::from_utf8_lossy(&refused.stderr).contains("too old"),
            "{refused:?}"
        );
    }
}
