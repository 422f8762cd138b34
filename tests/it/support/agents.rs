//! Starts small clusters of agent processes.

use std::io::Read;
use std::process::{Command, Stdio};

use crate::agent::{Agent, count, poll};

/// Three agents of this profile, joined through the first, once all tables show three alive.
pub fn three(profile: &str) -> [Agent; 3] {
    let profile = ["--profile", profile];
    let first = Agent::start("n1", &profile);
    let join = [&profile[..], &["--join", &first.gossip]].concat();
    let [second, third] = ["n2", "n3"].map(|name| Agent::start(name, &join));
    let agents = [first, second, third];
    all_alive(&agents);
    agents
}

/// Waits until each of these agents shows all of them alive.
pub fn all_alive(agents: &[Agent]) {
    for agent in agents {
        agent.wait_for("all alive", |table| {
            count(table, "alive") == agents.len() as u64
        });
    }
}

/// Starts an agent with invalid settings, asserts exit code 78 and returns its stderr.
pub fn unstartable(flags: &[&str]) -> String {
    let mut child = Command::new(env!("CARGO_BIN_EXE_rumord"))
        .args([
            "agent",
            "--name",
            "n",
            "--bind",
            "127.0.0.1:0",
            "--http",
            "off",
        ])
        .args(["--log-level", "error"])
        .args(flags)
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program runs");
    let status = poll("the end of the agent", || {
        child.try_wait().expect("it is ours")
    });
    assert_eq!(status.code(), Some(78));
    let mut error = String::new();
    let mut stderr = child.stderr.take().expect("it is piped");
    stderr.read_to_string(&mut error).expect("text");
    error
}
