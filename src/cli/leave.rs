//! `rumord leave`: leaves the cluster and stops the agent.

use std::time::Duration;

use clap::Args;
use serde_json::json;

use super::api::read;
use super::client::{Request, Target};
use super::output::{Format, show};
use super::progress::Progress;
use super::{EXIT_FAILED, Failure};
use crate::api::LeaveResult;

/// Longer than the longest leave timeout of an agent, which is 10 minutes.
const LEAVE_WAIT: Duration = Duration::from_secs(630);

/// Arguments of `rumord leave`.
#[derive(Args, Debug)]
#[command(after_help = "To remove a different member that has failed, use `rumord forget NAME`.")]
pub(super) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Leaves the cluster and reports how many members acknowledged.
pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.target.client()?;
    let progress = Progress::start("waiting for the members to acknowledge");
    let answer = client
        .send(Request::post("/v1/leave", &json!({}), LEAVE_WAIT))?
        .done()?;
    drop(progress);
    let LeaveResult {
        acknowledged,
        expected,
        events_not_handed_over,
    } = read(&answer.body)?;
    show(arguments.format, &answer.body, |_| {
        format!("left the cluster; acknowledged by {acknowledged} of {expected} members\n")
    })?;
    if let Some(events) = events_not_handed_over {
        let message = format!(
            "{events} of this node's events were not handed over within \
             leave_timeout; they may be lost unless it returns with its data directory"
        );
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
