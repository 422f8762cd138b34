//! `rumord forget`: removes a member from the cluster.

use std::thread;
use std::time::{Duration, Instant};

use clap::Args;

use super::api::read;
use super::client::{Answer, Client, Target, member_path};
use super::output::{Format, escape, show};
use super::progress::Progress;
use super::{EXIT_FAILED, Failure};
use crate::api::Forgetting;

/// Request timeout.
const FORGET_WAIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Arguments of `rumord forget`.
#[derive(Args, Debug)]
#[command(after_help = "\
A member that may still be running is probed first, and is kept if it responds.

Example: rumord forget n3 --wait")]
pub(super) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Member name
    #[arg(value_name = "NAME")]
    name: String,
    /// Remove it without a probe, even if this node is isolated. A member that is still running
    /// drops out of the cluster until it restarts or rejoins
    #[arg(long)]
    force: bool,
    /// Wait until all alive members have removed it, or the removal is refused
    #[arg(long)]
    wait: bool,
    /// Timeout for --wait, such as 30s or 5m
    #[arg(long, value_name = "DURATION", default_value = "30s")]
    #[arg(value_parser = super::input::duration)]
    timeout: Duration,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Removes the member and reports the progress.
pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.target.client()?;
    let started = Instant::now();
    let progress = Progress::start("contacting members");
    loop {
        let answer = request_removal(&client, arguments)?;
        let removal: Forgetting = read(&answer.body)?;
        if !arguments.wait || removal.complete == Some(true) {
            drop(progress);
            return show(arguments.format, &answer.body, |_| {
                describe(&removal) + "\n"
            });
        }
        progress.set_message(describe(&removal));
        if started.elapsed() >= arguments.timeout {
            let timeout = humantime::format_duration(arguments.timeout);
            let message = format!("timed out after {timeout}: {}", describe(&removal));
            return Err(Failure::new(EXIT_FAILED, message));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

fn request_removal(client: &Client, arguments: &Arguments) -> Result<Answer, Failure> {
    let query = if arguments.force { "?force=true" } else { "" };
    let path = member_path(&arguments.name)? + query;
    client.delete(&path, FORGET_WAIT)?.done()
}

fn describe(removal: &Forgetting) -> String {
    let name = escape(&removal.name);
    match removal.state.as_str() {
        "asking" => format!(
            "probing {name}; it will be removed unless it responds within {:.1} s (use --wait to \
             see the result)",
            removal.answer_within_ms.unwrap_or(0) as f64 / 1000.0
        ),
        _ => format!(
            "{name} is forgotten; confirmed by {} of {} alive members",
            removal.known.unwrap_or(0),
            removal.alive.unwrap_or(0)
        ),
    }
}
