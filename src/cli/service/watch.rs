//! `rumord service watch`: prints the instances that receive traffic, or passes them to a command.

mod feed;
mod runner;

use std::os::fd::AsFd;
use std::time::Duration;
use std::{future, io};

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use tokio::io::Interest;
use tokio::net::unix::pipe;

use self::feed::Feed;
use self::runner::Runner;
use super::discovery;
use super::list::Nearby;
use crate::cli::client::{Patience, Target};
use crate::cli::{EXIT_FAILED, Failure, input, print};
use crate::member::NodeName;

const AFTER_HELP: &str = "\
The command runs once at the start and after each change, with the JSON of /v1/services on stdin. \
Runs never overlap, and a failed run is retried. While the agent is away or cannot answer, the last \
list stays in effect.

Example: rumord service watch web -- /usr/local/bin/update-upstream web";

/// Arguments of `rumord service watch`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Service name
    name: NodeName,
    /// Select only instances with this tag of their own. May be repeated
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = NonEmptyStringValueParser::new())]
    instance_tag: Vec<String>,
    #[command(flatten)]
    nearby: Nearby,
    /// Time limit of one run of the command; 0s means no limit
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "1m",
        requires = "command"
    )]
    #[arg(value_parser = input::duration)]
    run_timeout: Duration,
    /// Program and arguments, run without a shell [default: print one line of JSON per change]
    #[arg(last = true)]
    command: Vec<String>,
}

/// Follows the service until it is interrupted.
pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.target.rereading_client()?;
    let mut selection = discovery::select(&arguments.name, &arguments.instance_tag);
    selection.extend(arguments.nearby.parameter());

    let cannot_start =
        |error| Failure::new(EXIT_FAILED, format!("cannot start the watch ({error})"));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(cannot_start)?;
    let feed =
        Feed::start(client.with_patience(Patience::Unlimited), selection).map_err(cannot_start)?;
    if arguments.command.is_empty() {
        return runtime.block_on(print_changes(feed));
    }
    runtime.block_on(Runner::new(&arguments.command, arguments.run_timeout).follow(feed))
}

async fn print_changes(mut feed: Feed) -> Result<(), Failure> {
    loop {
        tokio::select! {
            () = feed.changed() => print(&feed.latest()?)?,
            () = stdout_closed() => return Ok(()),
        }
    }
}

/// Returns when stdout is a pipe without a reader. The next write would show that too, but a
/// service may not change for days.
async fn stdout_closed() {
    // The copy is only polled. The checked constructor would make stdout non-blocking.
    let copy = io::stdout().as_fd().try_clone_to_owned();
    match copy.and_then(pipe::Sender::from_owned_fd_unchecked) {
        Ok(stdout) if stdout.ready(Interest::ERROR).await.is_ok() => {}
        // A regular file cannot be polled.
        _ => future::pending().await,
    }
}
