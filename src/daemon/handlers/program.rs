//! Runs a handler program for an event.

use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Map, Value};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{ChildStderr, ChildStdin, Command};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::Call;
use super::failure::{EXCERPT_BYTES_MAX, with_excerpt};
use crate::daemon::process::children::Child;
use crate::daemon::process::supervisor::MANAGER_VARIABLES;

/// How long to wait for the rest of a failed handler's stderr. A process that has left the
/// handler's process group can keep the pipe open indefinitely.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// Longer fields are passed on stdin only, because the kernel limits the environment's size.
const VARIABLE_BYTES_MAX: usize = 32 * 1024;

/// Kills a process group when dropped, unless it is set to `None` first.
struct KillOnDrop(Option<Pid>);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // The group may already be empty.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Runs `command` for `call`. It must exit with status 0 within `timeout`.
pub(super) async fn run(command: &[String], call: &Call, timeout: Duration) -> Result<(), String> {
    let mut child = spawn(command, &call.body)?;
    let mut group = KillOnDrop(Some(child.pid()));
    let (stdin, stderr) = child.take_pipes();
    // Cancelled on return: the handler does not have to read its input.
    let mut input = JoinSet::new();
    input.spawn(write_input(stdin, format!("{}\n", call.body)));
    // Outlives this function, so that the handler's background jobs do not get SIGPIPE.
    let (sender, tail) = watch::channel(Vec::new());
    let reader = tokio::spawn(read_tail(stderr, sender));

    let summary = match tokio::time::timeout(timeout, child.wait()).await {
        Ok(Ok(status)) if status.success() => {
            group.0 = None;
            return Ok(());
        }
        Ok(Ok(status)) => status.to_string(),
        Ok(Err(error)) => format!("cannot wait for the handler ({error})"),
        Err(_) => format!("timed out after {timeout:?} and was killed"),
    };
    drop(group);
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, reader).await;
    Err(with_excerpt(summary, &tail.borrow()))
}

fn spawn(words: &[String], body: &str) -> Result<Child, String> {
    let (program, arguments) = words.split_first().ok_or("the command is empty")?;
    let mut command = Command::new(program);
    for variable in MANAGER_VARIABLES {
        command.env_remove(variable);
    }
    command
        .args(arguments)
        .envs(variables(body))
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .process_group(0);
    Child::spawn(&mut command).map_err(|error| format!("cannot run {program:?} ({error})"))
}

async fn write_input(stdin: Option<ChildStdin>, line: String) {
    if let Some(mut stdin) = stdin {
        let _ = stdin.write_all(line.as_bytes()).await;
    }
}

/// Reads `stderr` to its end and keeps the last bytes in `tail`.
async fn read_tail(stderr: Option<ChildStderr>, tail: watch::Sender<Vec<u8>>) {
    let Some(mut stderr) = stderr else {
        return;
    };
    let mut buffer = [0; 4096];
    while let Ok(read @ 1..) = stderr.read(&mut buffer).await {
        tail.send_modify(|tail| {
            tail.extend_from_slice(&buffer[..read]);
            if tail.len() > EXCERPT_BYTES_MAX {
                tail.splice(..tail.len() - EXCERPT_BYTES_MAX, *b"...");
            }
        });
    }
}

/// Converts the event's scalar fields and tags to variables such as `RUMORD_EVENT_KIND` and
/// `RUMORD_EVENT_TAG_ROLE`.
fn variables(body: &str) -> Vec<(String, String)> {
    let mut fields: Map<String, Value> = serde_json::from_str(body).unwrap_or_default();
    if let Some(Value::Object(tags)) = fields.remove("tags") {
        fields.extend(
            tags.into_iter()
                .map(|(key, value)| (format!("tag_{key}"), value)),
        );
    }
    let variable = |(field, value): (String, Value)| {
        let text = match value {
            Value::String(text) => text,
            Value::Number(number) => number.to_string(),
            Value::Bool(flag) => flag.to_string(),
            Value::Null | Value::Array(_) | Value::Object(_) => return None,
        };
        let name = field.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let fits = text.len() <= VARIABLE_BYTES_MAX && !text.contains('\0');
        fits.then(|| (format!("RUMORD_EVENT_{}", name.to_ascii_uppercase()), text))
    };
    fields.into_iter().filter_map(variable).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(body: &str) -> Call {
        Call {
            id: 1,
            event: 17,
            body: body.into(),
            attempts: 0,
        }
    }

    fn shell(script: &str) -> Vec<String> {
        ["sh", "-c", script].map(str::to_owned).to_vec()
    }

    const LONG: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn a_program_has_the_event_on_its_input_and_in_its_environment() {
        let script = r#"test "$(cat)" = '{"id":17,"kind":"user"}' && \
                        test "$RUMORD_EVENT_KIND/$RUMORD_EVENT_ID" = user/17"#;
        let event = call(r#"{"id":17,"kind":"user"}"#);
        assert_eq!(run(&shell(script), &event, LONG).await, Ok(()));
    }

    #[tokio::test]
    async fn failure_includes_the_exit_status_and_stderr() {
        let failed = run(&shell("echo no disk >&2; exit 3"), &call("{}"), LONG).await;
        assert_eq!(failed, Err("exit status: 3: no disk".into()));
        let absent = run(&["/no/such/program".into()], &call("{}"), LONG).await;
        assert!(absent.is_err_and(|error| error.contains("/no/such/program")));
    }

    #[tokio::test]
    async fn failure_keeps_the_tail_of_stderr() {
        let script = "seq 5000 >&2; echo KeyError >&2; exit 1";
        let error = run(&shell(script), &call("{}"), LONG)
            .await
            .expect_err("exit 1");
        assert!(error.starts_with("exit status: 1: ..."), "{error}");
        assert!(error.ends_with("4999 | 5000 | KeyError"), "{error}");
    }

    /// See hashicorp/serf#369.
    #[tokio::test]
    async fn timeout_kills_the_process_group() {
        let dir = std::env::temp_dir().join(format!("rumord-handler-{}", std::process::id()));
        let script = format!(
            "echo stuck >&2; sleep 1000 & echo $! > {}; wait",
            dir.display()
        );
        // The timeout leaves time to start on a busy machine.
        let ended = run(&shell(&script), &call("{}"), Duration::from_secs(5)).await;
        assert!(ended.is_err_and(|error| error.contains("was killed: stuck")));
        let child = std::fs::read_to_string(&dir).expect("it began");
        let child = child.trim().to_owned();
        let gone = || {
            let status = std::fs::read_to_string(format!("/proc/{child}/stat"));
            // A zombie counts as dead: init may not have reaped it yet.
            status.map_or(true, |stat| stat.contains(") Z "))
        };
        for _ in 0..1000 {
            if gone() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(gone(), "process {child} lives");
        let _ = std::fs::remove_file(dir);
    }

    #[tokio::test]
    async fn large_output_does_not_block_the_handler() {
        let script = "head -c 20000000 /dev/zero; head -c 20000000 /dev/zero >&2";
        assert_eq!(run(&shell(script), &call("{}"), LONG).await, Ok(()));
    }

    #[test]
    fn tags_become_variables_with_shell_safe_names() {
        let expected = [("RUMORD_EVENT_TAG_APP_ROLE".to_owned(), "db".to_owned())];
        assert_eq!(variables(r#"{"tags":{"app.role":"db"}}"#), expected);
    }

    #[test]
    fn oversized_binary_and_nested_fields_are_not_exported() {
        let long = "x".repeat(VARIABLE_BYTES_MAX + 1);
        let body = format!(r#"{{"payload":"{long}","name":"a\u0000b","evidence":{{}},"id":3}}"#);
        let expected = vec![("RUMORD_EVENT_ID".to_owned(), "3".to_owned())];
        assert_eq!(variables(&body), expected);
    }
}
