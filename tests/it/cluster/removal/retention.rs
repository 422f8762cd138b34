//! Agents converge while `dead_retention` is changed host by host.

use std::time::Instant;

use rustix::process::Signal;
use support::{Agent, BOUND, all_alive, member};

const SHORT: [&str; 2] = ["--dead-retention", "1m"];

fn join(name: &str, seed: &Agent, flags: &[&str]) -> Agent {
    Agent::start(name, &[flags, &["--join", &seed.gossip]].concat())
}

/// Lets the member `gone` join through `seed` and leave.
fn pass_through(seed: &Agent) {
    let mut gone = join("gone", seed, &[]);
    gone.wait_for_status("/readyz", 200);
    gone.signal(Signal::TERM);
    gone.wait_for_end();
    seed.wait_for("it has left", |table| {
        member(table, "gone")["status"] == "left"
    });
}

#[track_caller]
fn assert_converged(agents: &[&Agent], lists_gone: bool) {
    all_alive(agents.iter().copied());
    for agent in agents {
        agent.wait_for("the departed member", |table| {
            member(table, "gone").is_null() != lists_gone
        });
        let output = agent.command(&["wait", "--converged"]);
        assert!(output.status.success(), "{output:?}");
    }
}

#[test]
#[ignore = "slow"]
fn slow_lowering_it_host_by_host_converges() {
    let mut n1 = Agent::start("n1", &[]);
    let n2 = join("n2", &n1, &SHORT);
    pass_through(&n1);
    // A separate cluster shows when the short retention has passed.
    let witness = Agent::start("witness", &SHORT);
    pass_through(&witness);
    let started = Instant::now();
    let mut table = witness.json("/v1/members");
    while !member(&table, "gone").is_null() {
        assert!(started.elapsed() < 2 * BOUND, "{table:#}");
        table = witness.members(table["index"].as_u64().unwrap()).unwrap();
    }
    let n3 = join("n3", &n2, &SHORT);
    assert_converged(&[&n1, &n2, &n3], true);

    n1.signal(Signal::TERM);
    n1.wait_for_end();
    let n1 = join("n1", &n2, &SHORT);
    assert_converged(&[&n1, &n2, &n3], false);
}
