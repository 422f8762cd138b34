//! Command checks, with the exit codes of Nagios plugins.
//!
//! Background jobs that keep the check's output open may remain from four runs of a command at a time. Those of further
//! runs are killed, because a script may abandon a child on every run while its service hangs. The agent reads their
//! output only until it restarts. systemd ends all jobs when it stops the agent's unit.

use std::collections::BTreeMap;
use std::io;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::process::Command;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::outcome::OUTPUT_BYTES_MAX;
use crate::daemon::os::subprocess::Child;
use crate::member::Health;
use crate::util::mutex::locked;

/// How long to wait for the rest of the output, as from a `tee`. A background job can keep the pipe open indefinitely.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);
/// The runs of one command whose background jobs may keep its output open.
const JOBS_MAX: usize = 4;

/// Runs a program. Exit code 0 is passing, 1 is warning and anything else is critical. Its background
/// jobs keep running, unless this is cancelled before it exits or there are too many.
pub(super) async fn run(words: &[String]) -> Result<(Health, String), String> {
    let (mut child, mut pipe) = Child::spawn(words, redirect).map_err(|error| error.to_string())?;
    let mut output = Vec::new();
    let exit = tokio::select! {
        exit = child.wait() => exit,
        () = read_output(&mut pipe, &mut output) => child.wait().await,
    };
    child.detach();
    if timeout(DRAIN_TIMEOUT, read_output(&mut pipe, &mut output))
        .await
        .is_err()
    {
        match admit_jobs(words) {
            Some(permit) => drop(tokio::spawn(discard(pipe, permit))),
            None => child.kill(),
        }
    }

    let exit = exit.map_err(|error| error.to_string())?;
    let status = match exit.code() {
        Some(0) => Health::Passing,
        Some(1) => Health::Warning,
        _ => Health::Critical,
    };
    if output.is_empty() && !exit.success() {
        return Ok((status, exit.to_string()));
    }
    Ok((status, String::from_utf8_lossy(&output).into_owned()))
}

/// Sends stdout and stderr to one pipe.
fn redirect(command: &mut Command) -> io::Result<Receiver> {
    let (reader, writer) = io::pipe()?;
    command
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer);
    Receiver::from_owned_fd(reader.into())
}

/// Reads `pipe` to its end and keeps the first bytes.
async fn read_output(pipe: &mut Receiver, output: &mut Vec<u8>) {
    let mut buffer = vec![0; OUTPUT_BYTES_MAX];
    while let Ok(read @ 1..) = pipe.read(&mut buffer).await {
        output.extend_from_slice(&buffer[..read.min(OUTPUT_BYTES_MAX - output.len())]);
    }
}

/// Counts one run's background jobs against the limit of their `command`.
fn admit_jobs(command: &[String]) -> Option<OwnedSemaphorePermit> {
    static JOBS: Mutex<BTreeMap<Vec<String>, Arc<Semaphore>>> = Mutex::new(BTreeMap::new());
    let new = || Arc::new(Semaphore::new(JOBS_MAX));
    let jobs = Arc::clone(locked(&JOBS).entry(command.to_vec()).or_insert_with(new));
    jobs.try_acquire_owned().ok()
}

/// Reads the output of background jobs, which a closed pipe would kill at their next write.
async fn discard(mut pipe: Receiver, _permit: OwnedSemaphorePermit) {
    let _ = tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await;
}
