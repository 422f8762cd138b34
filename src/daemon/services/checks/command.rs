//! Command checks, with the exit codes of Nagios plugins.
//!
//! A command may leave background jobs behind, such as a service that it has restarted. The agent lets them run,
//! and discards their output until it restarts itself. Under systemd, they end when the agent's unit stops.
//!
//! A script may also abandon a child on every run while its service hangs. So while four runs of a command still have
//! jobs, the jobs of its further runs are killed.

use std::collections::BTreeMap;
use std::io;
use std::process::Stdio;
use std::sync::Mutex;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::process::Command;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::outcome::OUTPUT_BYTES_MAX;
use crate::daemon::os::subprocess::{Child, Group};
use crate::member::Health;
use crate::util::mutex::locked;
use crate::util::task::spawn_boxed;

/// How long to wait for the rest of the output, as from a `tee`. A background job can keep the pipe open indefinitely.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);
/// The runs of one command whose background jobs may remain.
const RUNS_WITH_JOBS_MAX: usize = 4;

/// Runs a program. Exit code 0 is passing, 1 is warning and anything else is critical. Its background
/// jobs keep running, unless this is cancelled before it exits or there are too many.
pub(super) async fn run(words: &[String]) -> Result<(Health, String), String> {
    let (mut child, mut pipe) = Child::spawn(words, redirect).map_err(|error| error.to_string())?;
    let mut output = Vec::new();
    let exit = tokio::select! {
        exit = child.wait() => exit,
        () = read_output(&mut pipe, &mut output) => child.wait().await,
    };
    // Until here, dropping `child` would have killed its whole process group.
    child.detach();
    let drained = timeout(DRAIN_TIMEOUT, read_output(&mut pipe, &mut output)).await;
    let is_pipe_still_open = drained.is_err();
    if is_pipe_still_open || child.group().has_processes() {
        keep_or_kill_jobs(words, child, pipe);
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

/// The background jobs of one run.
struct Jobs {
    group: Group,
    /// Reads their output, because a closed pipe would kill them at their next write.
    reader: JoinHandle<io::Result<u64>>,
}

impl Jobs {
    /// A job may have left the group, and still hold the pipe.
    fn remain(&self) -> bool {
        self.group.has_processes() || !self.reader.is_finished()
    }
}

/// Keeps the jobs that `child` has left, unless too many earlier runs of `command` still have some.
fn keep_or_kill_jobs(command: &[String], child: Child, mut pipe: Receiver) {
    static JOBS: Mutex<BTreeMap<Vec<String>, Vec<Jobs>>> = Mutex::new(BTreeMap::new());
    let mut by_command = locked(&JOBS);
    by_command.retain(|_, runs| {
        runs.retain(Jobs::remain);
        !runs.is_empty()
    });
    let runs = by_command.entry(command.to_vec()).or_default();
    if runs.len() >= RUNS_WITH_JOBS_MAX {
        return child.kill();
    }

    let discard = async move { tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await };
    runs.push(Jobs {
        group: child.group(),
        reader: spawn_boxed(discard),
    });
}
