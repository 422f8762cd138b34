//! Events and keys outlast steps of the wall clock.

use std::thread;
use std::time::Duration;

use serde_json::json;
use support::event_log::user_events;
use support::{Agent, Dir, Starting, all_alive, tools};

use super::retention::{terminate, wait_for_payloads};

/// Longer than the intervals of the agent's periodic expiry, which leaves no trace to wait for.
const SWEEP_TIME: Duration = Duration::from_secs(12);

fn post_thrice(agent: &Agent) -> [u16; 3] {
    let body = json!({ "name": "deploy" }).to_string();
    ["a", "b", "c"].map(|key| agent.post_once("/v1/events", &body, key).unwrap().status)
}

fn step_the_clock(before: &str, after: &str) {
    let dir = Dir::new();
    let (clock, data) = (tools::AdjustableClock::new(before), dir.path("n1"));
    let wrapper = clock.wrapper();
    let start = |name, flags: &[&str]| Starting::spawn_by(&wrapper, name, flags).ready();
    let mut origin = start("n1", &["--data-dir", &data]);
    let address = origin.gossip.clone();
    let flags = ["--data-dir", &dir.path("n2"), "--join", &address];
    let mut member = start("n2", &flags);
    all_alive([&origin, &member]);
    terminate(&mut member);
    assert_eq!(post_thrice(&origin), [201; 3]);

    clock.set(after);
    thread::sleep(SWEEP_TIME);
    assert_eq!(post_thrice(&origin), [200; 3]);
    terminate(&mut origin);
    origin = start("n1", &["--data-dir", &data, "--bind", &address]);
    assert_eq!(post_thrice(&origin), [200; 3]);
    member = start("n2", &flags);
    wait_for_payloads(&member, 3);
    for agent in [&mut origin, &mut member] {
        assert_eq!(user_events(agent).len(), 3);
        terminate(agent);
    }
}

#[test]
#[ignore = "needs faketime"]
fn a_step_of_the_clock_expires_no_event_and_no_key() {
    thread::scope(|scope| {
        for (before, after) in [
            ("+0", "+25h"),
            ("+0", "+30d"),
            ("-10y", "+0"),
            ("+0", "-30d"),
        ] {
            scope.spawn(move || step_the_clock(before, after));
        }
    });
}
