//! `rumord voters`.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::cli::Failure;
use crate::cli::client::{Request, Target};
use crate::cli::display::table::align;
use crate::cli::output::{Format, escape, show};

/// Longer than the agent's own timeouts for all steps.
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

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let (common, change) = match &arguments.change {
        None => (&arguments.common, None),
        Some(Change::Init {
            voters,
            replaces,
            token_floor,
            common,
        }) => {
            let body = json!({"voters": voters, "replaces": replaces, "token_floor": token_floor});
            (common, Some(("/v1/voters/init", body)))
        }
        Some(Change::Replace { old, new, common }) => (
            common,
            Some(("/v1/voters/replace", json!({"old": old, "new": new}))),
        ),
        Some(Change::Set { voters, common }) => {
            (common, Some(("/v1/voters/set", json!({"voters": voters}))))
        }
    };

    let client = common.target.as_admin().client()?;
    let overview = match change {
        Some((path, body)) => {
            client
                .send(Request::post(path, &body, CHANGE_TIMEOUT))?
                .done()?
                .body
        }
        None => client.get("/v1/voters")?,
    };
    show(common.format, &overview, describe)
}

fn describe(overview: &Value) -> String {
    let cell = |value: &Value| match value {
        Value::Null => "-".into(),
        Value::String(text) => escape(text),
        other => other.to_string(),
    };

    let columns = ["name", "role", "id", "applied"];
    let mut rows = vec![columns.map(str::to_uppercase)];
    for voter in overview["voters"].as_array().into_iter().flatten() {
        rows.push(columns.map(|column| cell(&voter[column])));
    }
    let mut text = if rows.len() > 1 {
        align(&rows)
    } else {
        String::new()
    };

    if let Some(group) = overview["group"].as_str() {
        text += &format!("group {}: ", escape(group));
    }
    let state = overview["problem"].as_str().unwrap_or("ready");
    text += &escape(state.trim_end_matches("; see `rumord voters`"));
    if overview["changing"] == true {
        text += "\na change is unfinished; repeat `rumord voters replace` or `set`";
    }

    for voter in overview["voters"].as_array().into_iter().flatten() {
        if let Some(problem) = voter["problem"].as_str() {
            text += &format!("\n{}: {}", cell(&voter["name"]), escape(problem));
        }
    }
    text + "\n"
}
