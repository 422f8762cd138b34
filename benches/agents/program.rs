//! The differences between the measured programs: arguments, settings file and log format.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use support::binary;
use support::http::Client;

/// The time that an agent gets to list its members.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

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
    Suspect,
    Left,
    Dead,
}

/// The gossip address of agent `index`. Agent 0 is the seed.
pub fn gossip_address(index: usize) -> String {
    format!("127.1.{}.{}:7480", index / 250, index % 250 + 1)
}

/// The address at which agent `index` serves its clients.
pub fn api_address(index: usize) -> String {
    format!("127.0.0.1:{}", 20_000 + index)
}

/// rumord's log filter. It logs tag changes only at the debug level.
const LOG_LEVEL: &str = "info,rumord::telemetry::journal=debug";

/// The index of the agent with this name.
fn index_of(name: &str) -> Option<usize> {
    name.strip_prefix('n')?.parse().ok()
}

impl Program {
    /// The command that starts agent `index` with a settings file and logs every change.
    pub fn command(self, index: usize, profile: &str, settings: &Path) -> Command {
        let mut command = self.agent(index, profile, "--join");
        match self {
            Program::Rumord => {
                command.args(["--log-level", LOG_LEVEL, "--log-format=json", "--config"])
            }
            Program::Serf => command.arg("--config-file"),
        };
        command.arg(settings);
        command
    }

    /// The command that starts agent `index`, logs only errors and retries a failed join.
    pub fn quiet_command(self, index: usize, profile: &str) -> Command {
        let (join_flag, flags): (_, &[&str]) = match self {
            Program::Rumord => ("--join", &["--log-level=error"]),
            Program::Serf => ("--retry-join", &["--log-level=err", "--retry-interval=1s"]),
        };
        let mut command = self.agent(index, profile, join_flag);
        command.args(flags);
        command
    }

    /// The arguments that all scenarios share.
    fn agent(self, index: usize, profile: &str, join_flag: &str) -> Command {
        let name = format!("n{index}");
        let api = api_address(index);
        let mut command;
        match self {
            Program::Rumord => {
                command = binary::command();
                command.env_clear().envs([binary::IN_MEMORY]);
                command.args(["agent", "--name", &name, "--http", &api]);
            }
            Program::Serf => {
                command = Command::new("serf");
                command.args(["agent", "--node", &name, "--rpc-addr", &api]);
            }
        }

        command.args(["--profile", profile, "--bind", &gossip_address(index)]);
        if index > 0 {
            command.args([join_flag, &gossip_address(0)]);
        }
        command
    }

    /// The members that `observer` lists as alive or suspect, which Serf does not distinguish.
    /// Returns `None` if it does not answer.
    pub fn active_members(self, observer: usize) -> Option<BTreeSet<usize>> {
        let api = api_address(observer);
        let body = match self {
            Program::Rumord => {
                let client = Client::with_timeout(&api, QUERY_TIMEOUT);
                client.get("/v1/members")?.body.into_bytes()
            }
            Program::Serf => {
                let arguments = ["members", "--format=json", "--rpc-addr", &api];
                Command::new("serf").args(arguments).output().ok()?.stdout
            }
        };

        let table: Value = serde_json::from_slice(&body).ok()?;
        let members = table["members"].as_array()?.iter();
        members
            .filter(|member| matches!(member["status"].as_str(), Some("alive" | "suspect")))
            .map(|member| index_of(member["name"].as_str()?))
            .collect()
    }

    /// A settings file that sets the tags `trial` and `zone`.
    pub fn settings(self, trial: usize, zone: Option<usize>) -> String {
        let tags = [("trial", trial)]
            .into_iter()
            .chain(zone.map(|zone| ("zone", zone)));
        match self {
            Program::Rumord => format!(
                "tags = {}",
                Value::from_iter(tags.map(|(key, value)| format!("{key}={value}")))
            ),
            Program::Serf => format!(
                r#"{{"tags": {}}}"#,
                Value::from_iter(tags.map(|(key, value)| (key, value.to_string())))
            ),
        }
    }

    /// The member index and change that a log line reports, if any.
    pub fn parse(self, line: &str) -> Option<(usize, Change)> {
        match self {
            Program::Rumord => {
                let line: Value = serde_json::from_str(line).ok()?;
                let change = match line["kind"].as_str()? {
                    "member-up" => Change::Joined,
                    "member-updated" | "member-restarted" => Change::Updated,
                    "member-suspect" => Change::Suspect,
                    "member-left" => Change::Left,
                    "member-dead" => Change::Dead,
                    _ => return None,
                };
                Some((index_of(line["member"].as_str()?)?, change))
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
                Some((index_of(member.split(' ').next()?)?, change))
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
