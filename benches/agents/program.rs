//! The differences between the measured programs: arguments, settings file and log format.

use std::fmt;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

/// A program under test.
#[derive(Clone, Copy)]
pub enum Program {
    Rumord,
    Serf,
}

/// A change to a member's entry in an agent's table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Joined,
    Updated,
    Left,
    Dead,
}

/// The gossip address of agent `index`. Agent 0 is the seed.
pub fn gossip_address(index: usize) -> String {
    format!("127.0.0.1:{}", 10_000 + index)
}

impl Program {
    /// The command that starts agent `index`.
    pub fn command(self, index: usize, profile: &str, settings: &Path) -> Command {
        let name = format!("n{index}");
        let api = format!("127.0.0.1:{}", 20_000 + index);
        let mut command;
        match self {
            Program::Rumord => {
                command = Command::new(env!("CARGO_BIN_EXE_rumord"));
                command.env_clear();
                command.args(["agent", "--name", &name, "--http", &api]);
                command.args(["--log-format", "json", "--config"]);
            }
            Program::Serf => {
                command = Command::new("serf");
                command.args(["agent", "--node", &name, "--rpc-addr", &api]);
                command.arg("--config-file");
            }
        }
        command.arg(settings);
        command.args(["--profile", profile, "--bind", &gossip_address(index)]);
        if index > 0 {
            command.args(["--join", &gossip_address(0)]);
        }
        command
    }

    /// A settings file that sets the tag `trial`.
    pub fn settings(self, trial: usize) -> String {
        match self {
            Program::Rumord => format!(r#"tags = ["trial={trial}"]"#),
            Program::Serf => format!(r#"{{"tags": {{"trial": "{trial}"}}}}"#),
        }
    }

    /// The member index and change that a log line reports, if any.
    pub fn parse(self, line: &str) -> Option<(usize, Change)> {
        let index = |name: &str| name.strip_prefix('n')?.parse().ok();
        match self {
            Program::Rumord => {
                let line: Value = serde_json::from_str(line).ok()?;
                let change = match line["kind"].as_str()? {
                    "member-up" => Change::Joined,
                    "member-updated" | "member-restarted" => Change::Updated,
                    "member-left" => Change::Left,
                    "member-dead" => Change::Dead,
                    _ => return None,
                };
                Some((index(line["member"].as_str()?)?, change))
            }
            // Serf writes these lines when its table changes, before it coalesces the events.
            Program::Serf => {
                let (kind, member) = line.split_once("serf: EventMember")?.1.split_once(": ")?;
                let change = match kind {
                    "Join" => Change::Joined,
                    "Update" => Change::Updated,
                    "Leave" | "Leave (forced)" => Change::Left,
                    "Failed" => Change::Dead,
                    _ => return None,
                };
                Some((index(member.split(' ').next()?)?, change))
            }
        }
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Program::Rumord => "rumord",
            Program::Serf => "Serf",
        })
    }
}
