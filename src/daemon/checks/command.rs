//! Command checks, with the exit codes of Nagios plugins.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::process::Command;

use super::outcome::OUTPUT_BYTES_MAX;
use super::{Status, describe};
use crate::daemon::process::children::{Child, KillOnDrop};
use crate::daemon::process::supervisor::MANAGER_VARIABLES;

/// How long to wait for the rest of the output. A process that has left the command's process
/// group can keep the pipe open indefinitely.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs a program. Exit code 0 is passing, 1 is warning and anything else is critical.
pub(super) async fn run(words: &[String]) -> Result<(Status, String), String> {
    let (program, arguments) = words.split_first().ok_or("the command is empty")?;
    let (mut child, mut pipe) =
        spawn(program, arguments).map_err(|error| format!("cannot run {program:?} ({error})"))?;
    let group = KillOnDrop(Some(child.pid()));
    let mut output = Vec::new();
    let exit = tokio::select! {
        exit = child.wait() => exit,
        () = read_output(&mut pipe, &mut output) => child.wait().await,
    };
    drop(group);
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, read_output(&mut pipe, &mut output)).await;

    let exit = exit.map_err(describe)?;
    let status = match exit.code() {
        Some(0) => Status::Passing,
        Some(1) => Status::Warning,
        _ => Status::Critical,
    };
    if output.is_empty() && !exit.success() {
        return Ok((status, exit.to_string()));
    }
    Ok((status, String::from_utf8_lossy(&output).into_owned()))
}

/// Starts the program in its own process group, with stdout and stderr on one pipe.
fn spawn(program: &str, arguments: &[String]) -> io::Result<(Child, Receiver)> {
    let (reader, writer) = io::pipe()?;
    let reader = Receiver::from_owned_fd(reader.into())?;
    let mut command = Command::new(program);
    for variable in MANAGER_VARIABLES {
        command.env_remove(variable);
    }
    command
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .process_group(0);
    Ok((Child::spawn(&mut command)?, reader))
}

/// Reads `pipe` to its end and keeps the first bytes.
async fn read_output(pipe: &mut Receiver, output: &mut Vec<u8>) {
    let mut buffer = vec![0; OUTPUT_BYTES_MAX];
    while let Ok(read @ 1..) = pipe.read(&mut buffer).await {
        output.extend_from_slice(&buffer[..read.min(OUTPUT_BYTES_MAX - output.len())]);
    }
}
