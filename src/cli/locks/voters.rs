//! `rumord voters`: shows the lock group, and forms or changes it.
//!
//! The lock group consists of the three or five agents, called voters, that grant locks by majority.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::cli::Failure;
use crate::cli::client::requests::read;
use crate::cli::client::{Request, Target};
use crate::cli::display::table::align;
use crate::cli::output::{Format, escape, or_dash, show};

/// The timeout of a request that changes the group. It exceeds the agent's own timeouts for all steps of the change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(90);

/// Arguments of `rumord voters`.
#[derive(Args, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Example: rumord voters init n1 n2 n3"
)]
pub(in crate::cli) struct Arguments {
    #[command(subcommand)]
    change: Option<Change>,
    #[command(flatten)]
    common: Common,
}

#[derive(Args, Debug)]
struct Common {
    #[command(flatten)]
    target: Target,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

#[derive(Subcommand, Debug)]
enum Change {
    /// Form the lock group
    Init {
        /// Three or five members that run with --voter
        #[arg(required = true, value_name = "MEMBER")]
        voters: Vec<String>,
        /// Take over from a group that has lost its majority for good; grants start after 5 minutes
        #[arg(long, value_name = "GROUP")]
        replaces: Option<String>,
        /// Issue only larger tokens than this, even if the clock is behind
        #[arg(long, value_name = "TOKEN")]
        token_floor: Option<u64>,
        #[command(flatten)]
        common: Common,
    },
    /// Replace a voter, or add one again that has lost its data
    Replace {
        /// The voter to remove
        old: String,
        /// A member that runs with --voter; it may have the same name
        new: String,
        #[command(flatten)]
        common: Common,
    },
    /// Grow the group to five voters, or shrink it to three
    Set {
        /// All three or five voters after the change
        #[arg(required = true, value_name = "MEMBER")]
        voters: Vec<String>,
        #[command(flatten)]
        common: Common,
    },
}

/// The response of `/v1/voters`. The agent's own type is not used, because it would refuse a role or a state that a
/// newer release has added.
#[derive(Deserialize)]
struct Overview {
    group: Option<String>,
    problem: Option<String>,
    /// Whether a change of the voters has been started but not finished.
    changing: bool,
    voters: Vec<Voter>,
}

#[derive(Deserialize)]
struct Voter {
    name: String,
    role: String,
    id: String,
    /// The index of the last entry of the group's log that this voter has applied.
    applied: Option<u64>,
    problem: Option<String>,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    match &arguments.change {
        None => {
            // `as_admin` prefers the admin token, which a local agent gives to root and to its own user.
            let client = arguments.common.target.as_admin().client()?;
            arguments.common.show(&client.get("/v1/voters")?)
        }
        Some(Change::Init {
            voters,
            replaces,
            token_floor,
            common,
        }) => {
            let body = json!({"voters": voters, "replaces": replaces, "token_floor": token_floor});
            common.change("/v1/voters/init", &body)
        }
        Some(Change::Replace { old, new, common }) => {
            common.change("/v1/voters/replace", &json!({"old": old, "new": new}))
        }
        Some(Change::Set { voters, common }) => {
            common.change("/v1/voters/set", &json!({"voters": voters}))
        }
    }
}

impl Common {
    /// Posts a change, and shows the resulting group.
    fn change(&self, path: &str, body: &Value) -> Result<(), Failure> {
        let client = self.target.as_admin().client()?;
        let answer = client.send(Request::post(path, body, CHANGE_TIMEOUT))?;
        self.show(&answer.done()?.body)
    }

    fn show(&self, body: &Value) -> Result<(), Failure> {
        let overview = read(body)?;
        show(self.format, body, |_| describe(&overview))
    }
}

fn describe(overview: &Overview) -> String {
    let mut text = String::new();
    if !overview.voters.is_empty() {
        let mut rows = vec![["NAME", "ROLE", "ID", "APPLIED"].map(String::from)];
        rows.extend(overview.voters.iter().map(|voter| {
            [
                escape(&voter.name),
                escape(&voter.role),
                escape(&voter.id),
                or_dash(voter.applied),
            ]
        }));
        text = align(&rows);
    }

    if let Some(group) = &overview.group {
        text += &format!("group {}: ", escape(group));
    }
    // The agent's message may advise running this very command, so that advice is cut off.
    let state = overview.problem.as_deref().unwrap_or("ready");
    text += &escape(state.trim_end_matches("; see `rumord voters`"));
    if overview.changing {
        text += "\na change is unfinished; repeat `rumord voters replace` or `set`";
    }

    for voter in &overview.voters {
        if let Some(problem) = &voter.problem {
            text += &format!("\n{}: {}", escape(&voter.name), escape(problem));
        }
    }
    text + "\n"
}
