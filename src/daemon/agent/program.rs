//! Checks the program that a restart would execute, which an upgrade may have replaced.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use std::{env, io};

use rustix::fs::{Access, access};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;

use crate::daemon::os::subprocess::{self, Child, KEY_VARIABLE};

/// Generous bounds on the dry run, which normally prints one error and exits at once.
const TIMEOUT: Duration = Duration::from_secs(10);
const OUTPUT_BYTES_MAX: u64 = 1 << 20;
/// A data directory that cannot exist, which turns a start into a dry run. The agent opens its data directory after it
/// has accepted its settings and credentials, and before it changes anything. An error that names this path therefore
/// shows that all earlier steps have passed.
const NO_DIRECTORY: &str = "/dev/null/dry-run";

/// Checks that the program runs, and accepts this process's flags, environment and files.
pub(super) async fn check() -> Result<(), String> {
    let program = env::args_os().next().unwrap_or_default();
    let is_executable = |path: &Path| path.is_file() && access(path, Access::EXEC_OK).is_ok();
    let name = program.display().to_string();
    if !subprocess::resolves(&program, is_executable) {
        return Err(format!(
            "{name} is not an executable file; restore it, or stop the agent and start it yourself"
        ));
    }
    let output = async { tokio::time::timeout(TIMEOUT, dry_run(&name)).await? };
    let output = output.await.unwrap_or_else(|error| error.to_string());
    if output.contains(NO_DIRECTORY) {
        return Ok(());
    }
    let cause = output.lines().last().unwrap_or("no message");
    Err(format!(
        "{name} does not run here with these settings ({cause}); replace it or change them"
    ))
}

/// Starts the program with this process's arguments, but with [`NO_DIRECTORY`], and returns what it prints on stderr.
async fn dry_run(program: &str) -> io::Result<String> {
    let spawned = Child::spawn(&[program.to_owned()], |command| {
        let (writer, reader) = pipe::pipe()?;
        let mut arguments = env::args_os().skip(1);
        while let Some(argument) = arguments.next() {
            if argument == "--data-dir" {
                arguments.next();
            } else if !argument.as_encoded_bytes().starts_with(b"--data-dir=") {
                command.arg(argument);
            }
        }
        command.args(["--data-dir", NO_DIRECTORY]);
        // `Child::spawn` hides the gossip key from children, but this one must validate it.
        command.envs(env::var_os(KEY_VARIABLE).map(|key| (KEY_VARIABLE, key)));
        // The dry run cannot see a saved keyring, and the caller has checked that there is a key.
        command.env("RUMORD_INSECURE", "on");
        command.stdin(Stdio::null()).stdout(Stdio::null());
        command.stderr(writer.into_blocking_fd()?);
        Ok(reader)
    });
    let (mut child, reader) = spawned.map_err(io::Error::other)?;
    let mut output = String::new();
    reader
        .take(OUTPUT_BYTES_MAX)
        .read_to_string(&mut output)
        .await?;
    child.wait().await?;
    Ok(output)
}
