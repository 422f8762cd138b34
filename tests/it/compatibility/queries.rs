//! Queries and coordinates in a cluster with an agent of 0.1.0, which has neither.

use std::process::Output;

use support::{Agent, Starting, all_alive};

use super::Release;

fn assert_fails_with(output: Output, expected: &str) {
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(1) && error.contains(expected),
        "{error}"
    );
}

#[test]
#[ignore = "needs released binaries"]
fn a_released_member_is_unsupported_and_receives_no_unknown_message() {
    let released = Release::V0_1.program();
    let new = Agent::start("new", &[]);
    let old = Starting::spawn_program(&[&released], "old", &["--join", &new.gossip]).ready();
    let agents = [new, old];
    all_alive(&agents);
    let [new, old] = &agents;

    assert_fails_with(new.command(&["query", "load"]), "unsupported: old");
    assert_fails_with(new.command(&["rtt", "old"]), "no network coordinate");
    assert!(old.command(&["members", "--format=json"]).status.success());

    // A table change refreshes the counters in the released agent's snapshot.
    assert_eq!(
        old.put("/v1/self/tags", r#"{"a": "b"}"#).unwrap().status,
        200
    );
    assert_eq!(old.metric("rumord_rejected_total", &["unknown-type"]), 0.0);
}
