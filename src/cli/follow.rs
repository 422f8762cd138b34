//! The shared part of `rumord service watch` and `rumord locks --watch`. Each follows a value, and prints every new
//! version or passes it to the user's command.

mod feed;
mod runner;

use std::os::fd::AsFd;
use std::time::Duration;
use std::{future, io};

use clap::Args;
use tokio::io::Interest;
use tokio::net::unix::pipe;

use self::feed::Feed;
pub(super) use self::feed::Updates;
use self::runner::Runner;
use crate::cli::{EXIT_FAILED, Failure, input, print};

// What a watch does with each new value. A doc comment here would appear in `--help`.
#[derive(Args, Debug)]
pub(super) struct Reaction {
    /// Time limit of one run of the command; 0s means no limit
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "1m",
        requires = "command"
    )]
    #[arg(value_parser = input::duration)]
    run_timeout: Duration,
    /// Program and arguments, run without a shell [default: print each change]
    #[arg(last = true)]
    pub(super) command: Vec<String>,
}

impl Reaction {
    /// Runs `follow` on a thread of its own, and reacts to its updates until it fails or is interrupted.
    pub(super) fn run(
        &self,
        follow: impl FnOnce(&Updates) -> Result<!, Failure> + Send + 'static,
    ) -> Result<(), Failure> {
        let cannot_start =
            |error| Failure::new(EXIT_FAILED, format!("cannot start the watch ({error})"));
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(cannot_start)?;
        let feed = Feed::start(follow).map_err(cannot_start)?;
        if self.command.is_empty() {
            return runtime.block_on(print_changes(feed));
        }
        runtime.block_on(Runner::new(&self.command, self.run_timeout).follow(feed))
    }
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
/// value may not change for days.
async fn stdout_closed() {
    // Tokio's checked constructor would make the duplicate non-blocking, and stdout with it. The unchecked one is
    // enough, because the duplicate is only polled, never written.
    let copy = io::stdout().as_fd().try_clone_to_owned();
    match copy.and_then(pipe::Sender::from_owned_fd_unchecked) {
        // A pipe reports an error to its writer once the last reader has gone.
        Ok(stdout) if stdout.ready(Interest::ERROR).await.is_ok() => {}
        // A regular file cannot be polled.
        _ => future::pending().await,
    }
}
