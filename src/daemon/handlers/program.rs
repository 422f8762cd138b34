//! Runs a handler, a program that the operator has configured for events or queries.

use std::io::{self, PipeWriter};
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::process::{ChildStdin, Command};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::Level;

use super::failure::{EXCERPT_BYTES_MAX, with_excerpt};
use crate::daemon::os::subprocess::Child;
use crate::util::task::{SpawnBoxed, spawn_boxed};

/// How long to wait for the rest of a handler's output after it has exited. Its background jobs can
/// keep the pipe open indefinitely.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// The output that is kept for the log.
const TAIL_BYTES: usize = 8 * 1024;
/// Longer fields are passed on stdin only, because the kernel limits the environment's size.
pub(super) const VARIABLE_BYTES_MAX: usize = 32 * 1024;

/// The environment variables and standard input of one run.
#[derive(Debug, Default)]
pub(super) struct Input {
    pub(super) variables: Vec<(String, String)>,
    pub(super) stdin: Vec<u8>,
}

impl Input {
    /// Adds a variable whose name is made safe for shells, unless the environment cannot hold it.
    pub(super) fn export(&mut self, name: &str, value: &str) {
        if value.len() <= VARIABLE_BYTES_MAX && !value.contains('\0') {
            let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
            self.variables
                .push((name.to_ascii_uppercase(), value.into()));
        }
    }
}

/// The output to return. A number is a limit in bytes, beyond which the run fails.
#[derive(Clone, Copy)]
pub(super) enum Capture {
    Nothing,
    Stdout(usize),
    /// Stdout and stderr, in the order in which they were written.
    Merged(usize),
    /// The end of both, for the debug log. It is empty if that level is off, which saves the wait for it.
    Tail,
}

/// Runs `command` and returns the captured output. It must exit with status 0 within `timeout`.
pub(super) async fn run(
    command: &[String],
    input: Input,
    capture: Capture,
    timeout: Duration,
) -> Result<Vec<u8>, String> {
    let (mut child, (output, errors)) = Child::spawn(command, |command| {
        redirect(command.envs(input.variables), capture)
    })
    .map_err(|error| error.to_string())?;
    // Cancelled on return: the handler does not have to read its input.
    let mut writer = JoinSet::new();
    writer.spawn_boxed(write_input(child.take_stdin(), input.stdin));

    let summary = match tokio::time::timeout(timeout, child.wait()).await {
        Ok(Ok(status)) if status.success() => {
            // A successful handler's background jobs may keep running.
            child.detach();
            return match (output, capture) {
                (Some(output), Capture::Tail) if tracing::enabled!(Level::DEBUG) => {
                    Ok(output.drain().await)
                }
                (None, _) | (_, Capture::Tail) => Ok(Vec::new()),
                (Some(output), _) => output.whole().await,
            };
        }
        Ok(Ok(status)) => status.to_string(),
        Ok(Err(error)) => format!("cannot wait for the handler ({error})"),
        Err(_) => format!("timed out after {timeout:?} and was killed"),
    };
    // This kills the handler's process group, which closes the pipes.
    drop(child);
    let mut excerpt = errors.drain().await;
    keep_last(&mut excerpt, EXCERPT_BYTES_MAX);
    Err(with_excerpt(summary, &excerpt))
}

/// Connects the pipes. Returns the output that `capture` selects, and the output that an error quotes. They are the
/// same pipe if stdout and stderr are merged.
fn redirect(command: &mut Command, capture: Capture) -> io::Result<(Option<Tail>, Tail)> {
    let (errors, stderr) = Tail::open(match capture {
        Capture::Merged(limit) => limit,
        Capture::Tail => TAIL_BYTES,
        Capture::Nothing | Capture::Stdout(_) => EXCERPT_BYTES_MAX,
    })?;
    let (output, stdout) = match capture {
        Capture::Nothing => (None, Stdio::null()),
        Capture::Stdout(limit) => {
            Tail::open(limit).map(|(tail, pipe)| (Some(tail), pipe.into()))?
        }
        Capture::Merged(_) | Capture::Tail => (Some(errors.clone()), stderr.try_clone()?.into()),
    };
    command.stdin(Stdio::piped()).stdout(stdout).stderr(stderr);
    Ok((output, errors))
}

async fn write_input(stdin: Option<ChildStdin>, bytes: Vec<u8>) {
    if let Some(mut stdin) = stdin {
        let _ = stdin.write_all(&bytes).await;
    }
}

/// The last bytes written to a pipe.
#[derive(Clone)]
struct Tail {
    /// The last `limit` bytes. If earlier ones were dropped, an ellipsis precedes them, so that the total exceeds
    /// `limit`.
    bytes: watch::Receiver<Vec<u8>>,
    limit: usize,
}

impl Tail {
    fn open(limit: usize) -> io::Result<(Self, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        let mut reader = pipe::Receiver::from_owned_fd(reader.into())?;
        let (sender, bytes) = watch::channel(Vec::new());
        // Outlives the handler, so that its background jobs do not get SIGPIPE.
        spawn_boxed(async move {
            let mut buffer = [0; 4096];
            while let Ok(read @ 1..) = reader.read(&mut buffer).await {
                sender.send_modify(|bytes| {
                    bytes.extend_from_slice(&buffer[..read]);
                    keep_last(bytes, limit);
                });
            }
        });
        Ok((Tail { bytes, limit }, writer))
    }

    async fn drain(mut self) -> Vec<u8> {
        let closed = async { while self.bytes.changed().await.is_ok() {} };
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, closed).await;
        self.bytes.borrow().clone()
    }

    /// The complete output, or an error if its start was dropped.
    async fn whole(self) -> Result<Vec<u8>, String> {
        let limit = self.limit;
        let bytes = self.drain().await;
        if bytes.len() > limit {
            return Err(format!("the output exceeds the limit of {limit} bytes"));
        }
        Ok(bytes)
    }
}

/// Replaces all but the last `count` bytes with an ellipsis.
fn keep_last(bytes: &mut Vec<u8>, count: usize) {
    if bytes.len() > count {
        bytes.splice(..bytes.len() - count, *b"...");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::handlers::native;
    use crate::util::test_clock;

    async fn run(command: &[String], body: &str, timeout: Duration) -> Result<(), String> {
        test_clock::pace();
        super::run(command, native::input(body), Capture::Nothing, timeout)
            .await
            .map(drop)
    }

    fn shell(script: &str) -> Vec<String> {
        ["sh", "-c", script].map(str::to_owned).to_vec()
    }

    const LONG: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn a_program_has_the_event_on_its_input_and_in_its_environment() {
        let script = r#"test "$(cat)" = '{"id":17,"kind":"user"}' && \
                        test "$RUMORD_EVENT_KIND/$RUMORD_EVENT_ID" = user/17"#;
        let event = r#"{"id":17,"kind":"user"}"#;
        assert_eq!(run(&shell(script), event, LONG).await, Ok(()));
    }

    #[tokio::test]
    async fn failure_includes_the_exit_status_and_stderr() {
        let failed = run(&shell("echo no disk >&2; exit 3"), "{}", LONG).await;
        assert_eq!(failed, Err("exit status: 3: no disk".into()));
        let absent = run(&["/no/such/program".into()], "{}", LONG).await;
        assert!(absent.is_err_and(|error| error.contains("/no/such/program")));
    }

    #[tokio::test]
    async fn failure_keeps_the_tail_of_stderr() {
        let script = "seq 5000 >&2; echo KeyError >&2; exit 1";
        let error = run(&shell(script), "{}", LONG).await.expect_err("exit 1");
        assert!(error.starts_with("exit status: 1: ..."), "{error}");
        assert!(error.ends_with("4999 | 5000 | KeyError"), "{error}");
    }

    /// See hashicorp/serf#369.
    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    async fn timeout_kills_the_process_group() {
        let pid_file = tempfile::NamedTempFile::new().unwrap();
        let script = format!(
            "echo stuck >&2; sleep 1000 & echo $! > {}; wait",
            pid_file.path().display()
        );
        // The clock stands still during a blocking task, so the timeout begins once the child runs.
        test_clock::pace();
        let child = tokio::task::spawn_blocking(move || {
            let read = || std::fs::read_to_string(&pid_file).ok()?.trim().parse().ok();
            support::poll("the child's id", read)
        });
        let ended = run(&shell(&script), "{}", Duration::from_millis(200)).await;
        assert!(ended.is_err_and(|error| error.contains("was killed: stuck")));
        let child = rustix::process::Pid::from_raw(child.await.unwrap()).unwrap();
        support::poll("the child's end", || {
            (!support::system::is_running(&child)).then_some(())
        });
    }

    #[tokio::test]
    async fn large_output_does_not_block_the_handler() {
        let script = "head -c 2000000 /dev/zero; head -c 2000000 /dev/zero >&2";
        assert_eq!(run(&shell(script), "{}", LONG).await, Ok(()));
    }

    #[tokio::test]
    async fn output_is_captured_up_to_the_limit() {
        test_clock::pace();
        let script = shell("echo out; echo err >&2");
        for (capture, expected) in [
            (Capture::Stdout(4), Ok("out\n".into())),
            (Capture::Merged(8), Ok("out\nerr\n".into())),
            (
                Capture::Merged(7),
                Err("the output exceeds the limit of 7 bytes".into()),
            ),
        ] {
            assert_eq!(
                super::run(&script, Input::default(), capture, LONG).await,
                expected
            );
        }
    }
}
