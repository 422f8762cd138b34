//! Removing members through released agents.

use rustix::process::Signal;
use support::tools::clean;
use support::{Cluster, all_alive, count, member};

use super::{Release, released_programs};

#[test]
#[ignore = "needs released binaries"]
fn filters_work_with_released_agents() {
    for released in released_programs() {
        let cluster = Cluster::new(&[]);
        let old = cluster.launch_program(&released, 0, &[]);
        let [spot, base] = [(1, "pool=spot"), (2, "pool=base")]
            .map(|(index, tag)| cluster.launch(index, &["--join", &old.gossip, "--tag", tag]));
        all_alive([&old, &spot, &base]);
        for (leaver, left) in [(&spot, 1), (&base, 2)] {
            leaver.signal(Signal::TERM);
            old.wait_for("the leave", |table| count(table, "left") == left);
        }
        let filters = ["--tag", "pool=spot", "--older-than", "0s"];
        clean(&old.command(&[&["forget", "--wait"], &filters[..]].concat()));
        old.wait_for("only n3 to remain", |table| {
            member(table, "n2").is_null() && member(table, "n3")["status"] == "left"
        });
    }
}

/// Release 0.1.0 has no `--force`.
#[test]
#[ignore = "needs released binaries"]
fn a_running_member_that_a_released_agent_forgets_comes_back() {
    for released in Release::V0_2.and_later().filter_map(Release::selected) {
        let cluster = Cluster::new(&[]);
        let old = cluster.launch_program(&released, 0, &[]);
        let new = cluster.launch(1, &["--join", &old.gossip]);
        all_alive([&old, &new]);
        let before = new.json("/v1/self")["generation"].as_u64();
        clean(&old.command(&["forget", "n2", "--force"]));
        old.wait_for("the next generation", |table| {
            member(table, "n2")["generation"].as_u64() > before
        });
        all_alive([&old, &new]);
    }
}
