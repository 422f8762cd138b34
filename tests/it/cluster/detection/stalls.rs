//! An agent measures its stalls, and its peers allow for them.

use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use support::problems::has_problem;
use support::tools::clean;
use support::{Agent, poll, three};

/// Stops `agent` for less than the second from which a single stall is logged.
fn stall(agent: &Agent) {
    agent.signal(Signal::STOP);
    // The length of the stall is the input.
    thread::sleep(Duration::from_millis(900));
    agent.signal(Signal::CONT);
    agent.json("/v1/self");
}

#[test]
fn stalls_raise_the_allowance_and_become_a_problem_if_they_are_frequent() {
    let [n1, n2, _n3] = three("lan");
    poll("the problem", || {
        stall(&n2);
        has_problem(&n2, "agent-stalling").then_some(())
    });

    let allowance = poll("the report", || {
        let allowance = n1.json("/v1/members/n2/explain")["allowance"].take();
        (allowance["longest_stall_ms"].as_u64() >= Some(240)).then_some(allowance)
    });
    let stall = allowance["longest_stall_ms"].as_u64().unwrap();
    let silence = allowance["silence_ms"].as_u64().unwrap();
    assert!(silence.abs_diff((2 * stall).min(2500)) <= 1, "{allowance}");

    let text = clean(&n1.command_line("explain n2"));
    assert!(
        text.contains("s of silence, because its longest recent stall"),
        "{text}"
    );
}
