//! An agent of 0.1.0 replaces a current one whose peers still send it checksums.

use support::{Agent, Dir, Starting, all_alive, count, member};

use super::Release;

/// Rolls the seed back at the same address. It has no join address with which to announce itself.
fn roll_back_seed(flags: &[&str], wait_until_dead: bool) {
    let released = Release::V0_1.program();
    let seed = Agent::start("n1", flags);
    let peer = Agent::start("n2", &["--join", &seed.gossip]);
    let mut agents = [seed, peer];
    all_alive(&agents);
    let converged = agents[0].command(&["wait", "--converged", "--timeout", "60s"]);
    assert!(converged.status.success(), "{converged:?}");
    agents[0].kill();
    if wait_until_dead {
        agents[1].wait_for("n1 dead", |table| count(table, "dead") == 1);
    }
    let address = agents[0].gossip.clone();
    agents[0] =
        Starting::spawn_program(&[&released], "n1", &[flags, &["--bind", &address]].concat())
            .ready();
    agents[1].wait_for("the released n1", |table| {
        member(table, "n1")["wire_version"] == 1
    });
    all_alive(&agents);
}

#[test]
#[ignore = "needs released binaries"]
fn a_rolled_back_seed_with_data_rejoins() {
    let dir = Dir::new();
    roll_back_seed(&["--data-dir", &dir.path("n1")], false);
}

#[test]
#[ignore = "needs released binaries"]
fn a_rolled_back_seed_without_data_is_found() {
    roll_back_seed(&[], true);
}
