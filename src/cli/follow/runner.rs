//! Runs the command of a watch: one run at a time, until it has succeeded with the latest value.
//!
//! SIGTERM or SIGINT stops the current run and ends the watch.

use std::future;
use std::process::Stdio;
use std::time::Duration;

use humantime::format_duration;
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::feed::Feed;
use crate::cli::output::print_stderr;
use crate::cli::{EXIT_FAILED, Failure, interrupts};
use crate::daemon::os::subprocess::{Child, SpawnError};

/// The time for which further changes are collected before a run, so that a burst of them causes only one.
const BURST: Duration = Duration::from_millis(200);
/// The pause after a failed run, which doubles with each further failure.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// The time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(5);

/// A command, and its run in progress.
pub(super) struct Runner<'a> {
    command: &'a [String],
    limit: Duration,
    child: Option<Child>,
}

impl<'a> Runner<'a> {
    /// Each run may take `limit`, or any time if that is zero.
    pub(super) fn new(command: &'a [String], limit: Duration) -> Self {
        Runner {
            command,
            limit: if limit.is_zero() {
                Duration::MAX
            } else {
                limit
            },
            child: None,
        }
    }

    /// Passes the values of `feed` to the command until SIGINT or SIGTERM arrives.
    ///
    /// # Errors
    /// The feed has failed, or the first run cannot be started.
    pub(super) async fn follow(mut self, feed: Feed) -> Result<(), Failure> {
        let (sender, mut signals) = mpsc::unbounded_channel();
        interrupts::watch(move || sender.send(()).is_ok())?;
        tokio::select! {
            Err(failure) = self.repeat(feed) => return Err(failure),
            _ = signals.recv() => {}
        }
        self.stop().await;
        Ok(())
    }

    async fn repeat(&mut self, mut feed: Feed) -> Result<!, Failure> {
        feed.changed().await;
        // If the program cannot start the first time, the command line is wrong. If that happens later, the program is
        // probably being replaced, so the loop below retries.
        let mut outcome = self.run(&feed.latest()?).await.map_err(|error| {
            Failure::new(EXIT_FAILED, format!("{error}; check the program after --"))
        })?;
        let mut backoff = BACKOFF_MIN;
        loop {
            // After a success, only a new value starts the next run.
            let mut pause = Duration::MAX;
            match outcome {
                Outcome::Succeeded => backoff = BACKOFF_MIN,
                Outcome::Failed(reason) => {
                    (pause, backoff) = (backoff, (backoff * 2).min(BACKOFF_MAX));
                    let pause = format_duration(pause);
                    print_stderr(&format!(
                        "the command failed ({reason}); retrying in {pause}"
                    ));
                }
            }
            // A new value ends the pause, because the old one may have caused the failure.
            if timeout(pause, feed.changed()).await.is_ok() {
                sleep(BURST).await;
            }
            let result = self.run(&feed.latest()?).await;
            outcome = result.unwrap_or_else(|error| Outcome::Failed(error.to_string()));
        }
    }

    async fn run(&mut self, input: &str) -> Result<Outcome, SpawnError> {
        let (child, ()) = Child::spawn(self.command, |command| {
            command.stdin(Stdio::piped());
            Ok(())
        })?;
        let child = self.child.insert(child);
        let stdin = child.take_stdin();
        let ended = tokio::select! {
            ended = timeout(self.limit, child.wait()) => ended,
            never = offer(stdin, input) => match never {},
        };
        let reason = match ended {
            Ok(Ok(status)) if status.success() => {
                // The command may have started a server, which must not be killed with its process group.
                if let Some(mut child) = self.child.take() {
                    child.detach();
                }
                return Ok(Outcome::Succeeded);
            }
            Ok(Ok(status)) => status.to_string(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it exceeded --run-timeout {}", format_duration(self.limit)),
        };
        self.stop().await;
        Ok(Outcome::Failed(reason))
    }

    /// Ends whatever is left of the current run.
    async fn stop(&mut self) {
        if let Some(child) = self.child.take() {
            child.terminate(GRACE).await;
        }
    }
}

enum Outcome {
    Succeeded,
    Failed(String),
}

/// Writes `input` and closes the pipe. It never returns, because only the exit status counts: a
/// command need not read its input.
async fn offer(stdin: Option<ChildStdin>, input: &str) -> ! {
    if let Some(mut stdin) = stdin {
        let _ = stdin.write_all(input.as_bytes()).await;
    }
    future::pending().await
}
