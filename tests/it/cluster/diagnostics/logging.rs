//! The agent's text log.

use std::fs;

use rustix::process::Signal;
use support::{Agent, Dir, Starting, count, poll};

use crate::cluster::NO_DEATHS;

pub(crate) fn start_logging_to(log: &str, arguments: &[&str]) -> Agent {
    let wrapper = ["sh", "-c", "exec \"$@\" 2>\"$0\"", log];
    let arguments = [&["--log-format", "text", "--log-level", "info"], arguments].concat();
    Starting::spawn_by(&wrapper, "n2", &arguments).ready()
}

#[test]
fn user_text_is_escaped() {
    let dir = Dir::new();
    let log = dir.path("log");
    let agent = start_logging_to(&log, &[]);
    let output = agent.command(&[
        "maintenance",
        "on",
        "--for",
        "1m",
        "--reason",
        "a\x1b[2J\nforged",
    ]);
    assert!(output.status.success(), "{output:?}");
    let text = poll("the reason is logged", || {
        fs::read_to_string(&log)
            .ok()
            .filter(|text| text.contains("forged"))
    });
    assert!(text.contains(r#"reason="a\u{1b}[2J\nforged""#), "{text:?}");
    assert!(!text.contains('\x1b'), "{text:?}");
}

/// Repeated, because errors would come from a race with the runtime's shutdown.
#[test]
fn forced_shutdown_logs_no_errors() {
    for _ in 0..5 {
        let dir = Dir::new();
        let log = dir.path("log");
        let silent = Agent::start("n1", &[]);
        let mut agent = start_logging_to(
            &log,
            &[
                "--join",
                &silent.gossip,
                "--leave-timeout",
                "10m",
                NO_DEATHS,
                "--dns",
                "127.0.0.1:0",
            ],
        );
        agent.wait_for("two alive", |table| count(table, "alive") == 2);
        agent.wait_for_status("/readyz", 200);
        silent.signal(Signal::STOP);
        agent.signal(Signal::TERM);
        agent.wait_for_status("/readyz", 503);
        agent.signal(Signal::TERM);
        assert_eq!(agent.wait_for_end().code(), Some(128 + 15));
        let text = fs::read_to_string(&log).unwrap();
        for unwanted in ["ERROR", "error=", "panicked"] {
            assert!(!text.contains(unwanted), "{text}");
        }
    }
}
