//! `rumord leave`: leaves the cluster and stops the agent.

use std::time::Duration;

use clap::Args;
use serde_json::json;

use crate::api::LeaveResult;
use crate::cli::client::requests::read;
use crate::cli::client::{Request, Target};
use crate::cli::display::progress::Progress;
use crate::cli::output::{Format, show};
use crate::cli::{EXIT_FAILED, Failure};

/// Longer than the longest leave timeout of an agent, which is 10 minutes.
const LEAVE_WAIT: Duration = Duration::from_secs(630);

/// Arguments of `rumord leave`.
#[derive(Args, Debug)]
#[command(after_help = "To remove a different member that has failed, use `rumord forget NAME`.")]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Leaves the cluster and reports how many members acknowledged.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.target.client()?;
    let progress = Progress::start("waiting for the members to acknowledge");
    let answer = client
        .send(Request::post("/v1/leave", &json!({}), LEAVE_WAIT))?
        .done()?;
    drop(progress);
    let result: LeaveResult = read(&answer.body)?;
    let acknowledged = result.acknowledged;
    let expected = result.expected;
    show(arguments.format, &answer.body, |_| {
        format!("left the cluster; acknowledged by {acknowledged} of {expected} members\n")
    })?;
    if let Some(message) = handover_warning(&result) {
        return Err(Failure::new(EXIT_FAILED, message));
    }
    if acknowledged < expected {
        let message = format!(
            "{} of {expected} members did not acknowledge; they will learn of the leave through \
             gossip, or mark this node dead",
            expected - acknowledged
        );
        return Err(Failure::new(EXIT_FAILED, message));
    }
    Ok(())
}

/// Describes this node's events that were not acknowledged by the end of a leave or restart. A node that stops first
/// hands its events over to the other members, because it cannot deliver them while it is down.
pub(crate) fn handover_warning(result: &LeaveResult) -> Option<String> {
    let reached_nobody = result.events_not_handed_over.map(|events| {
        format!(
            "{events} of this node's events were not handed over within leave_timeout; they may \
             be lost unless it returns with its data directory"
        )
    });
    let reached_some = result.events_partly_handed_over.map(|events| {
        format!(
            "{events} of this node's events reached only some members within leave_timeout; keep \
             those running until the others have caught up"
        )
    });
    reached_nobody
        .into_iter()
        .chain(reached_some)
        .reduce(|first, second| format!("{first}. Another {second}"))
}
