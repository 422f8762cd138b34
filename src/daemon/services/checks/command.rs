//! Command checks, with the exit codes of Nagios plugins.

use std::io;
use std::process::Stdio;
use std::sync::LazyLock;

use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::process::Command;
use tokio::sync::Semaphore;

use super::outcome::OUTPUT_BYTES_MAX;
use crate::daemon::os::descriptors;
use crate::daemon::os::subprocess::Child;
use crate::member::Health;

/// The pipes that are kept open for the background jobs of finished commands.
static JOBS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(descriptors::shares().jobs));

/// Runs a program. Exit code 0 is passing, 1 is warning and anything else is critical. Its background
/// jobs keep running, unless this is cancelled before it exits.
pub(super) async fn run(words: &[String]) -> Result<(Health, String), String> {
    let (mut child, mut pipe) = Child::spawn(words, redirect).map_err(|error| error.to_string())?;
    let mut output = Vec::new();
    let exit = tokio::select! {
        exit = child.wait() => exit,
        () = read_output(&mut pipe, &mut output) => child.wait().await,
    };
    child.detach();
    if !read_available(&pipe, &mut output) {
        tokio::spawn(discard(pipe));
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

/// Adds what `pipe` holds now, which includes all that the command itself has written. Returns whether
/// it has ended.
fn read_available(pipe: &Receiver, output: &mut Vec<u8>) -> bool {
    let mut buffer = vec![0; OUTPUT_BYTES_MAX];
    while output.len() < OUTPUT_BYTES_MAX {
        // Tokio may not have noticed the data yet.
        match rustix::io::read(pipe, &mut buffer[output.len()..]) {
            Ok(0) => return true,
            Ok(read) => output.extend_from_slice(&buffer[output.len()..][..read]),
            Err(_) => break,
        }
    }
    false
}

/// Reads the output of background jobs, which a closed pipe would kill at their next write.
async fn discard(mut pipe: Receiver) {
    if let Ok(_permit) = JOBS.try_acquire() {
        let _ = tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await;
    }
}
