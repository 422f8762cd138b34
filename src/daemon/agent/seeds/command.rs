//! Runs `join_command` once and reads the addresses that it prints.

use std::collections::BTreeSet;
use std::io;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::process::Command;
use tokio::time::timeout;

use crate::daemon::os::subprocess::Child;
use crate::daemon::settings::join_addresses;

/// The maximum size of the output.
const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// The maximum number of addresses used, as for a DNS name.
const ADDRESSES_MAX: usize = 64;
/// The amount of the command's own text that is logged.
const DETAIL_BYTES_MAX: usize = 400;
/// How long to wait for the rest of the output. A process that has left the command's process
/// group can keep the pipes open indefinitely.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// What the AWS CLI and jq print for an instance without an address.
const NULL_WORDS: [&str; 2] = ["None", "null"];

/// A run without a usable result. It never includes the command, which may contain secrets.
#[derive(Debug)]
pub(super) struct Failure {
    /// What the command did, such as `failed (exit status: 1)`.
    pub(super) cause: String,
    /// The end of its error output, or the start of an invalid word.
    pub(super) detail: String,
}

impl Failure {
    fn new(cause: impl Into<String>) -> Self {
        Failure {
            cause: cause.into(),
            detail: String::new(),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Failure::new(format!("could not be read ({error})"))
    }
}

/// Runs the shell command and returns its addresses, sorted. No process of its group survives.
pub(super) async fn addresses(command: &str, limit: Duration) -> Result<Vec<String>, Failure> {
    let mut errors = Vec::new();
    let late = |_| Err(Failure::new(format!("did not finish within {limit:?}")));
    let output = timeout(limit, run(command, &mut errors)).await;
    let output = output.unwrap_or_else(late).map_err(|failure| Failure {
        detail: String::from_utf8_lossy(&errors).trim().to_owned(),
        ..failure
    })?;
    parse(&String::from_utf8_lossy(&output))
}

async fn run(command: &str, errors: &mut Vec<u8>) -> Result<Vec<u8>, Failure> {
    let words = ["/bin/sh", "-c", command].map(str::to_owned);
    let (mut child, (stdout, stderr)) = Child::spawn(&words, redirect)
        .map_err(|error| Failure::new(format!("did not start: {error}")))?;
    let mut output = Vec::new();
    let status = {
        let mut reading = pin!(async {
            tokio::try_join!(read_output(stdout, &mut output), read_tail(stderr, errors))
        });
        // Either the pipes close first, or the shell exits while a background process keeps them open.
        tokio::select! {
            read = &mut reading => {
                read?;
                child.wait().await?
            }
            status = child.wait() => {
                // Dropping the child kills its process group, which closes the pipes.
                drop(child);
                if let Ok(read) = timeout(DRAIN_TIMEOUT, reading).await {
                    read?;
                }
                status?
            }
        }
    };
    if !status.success() {
        return Err(Failure::new(format!("failed ({status})")));
    }
    Ok(output)
}

fn redirect(command: &mut Command) -> io::Result<(Receiver, Receiver)> {
    let (stdout, output) = io::pipe()?;
    let (stderr, errors) = io::pipe()?;
    command.stdin(Stdio::null()).stdout(output).stderr(errors);
    Ok((
        Receiver::from_owned_fd(stdout.into())?,
        Receiver::from_owned_fd(stderr.into())?,
    ))
}

async fn read_output(pipe: Receiver, output: &mut Vec<u8>) -> Result<(), Failure> {
    let mut pipe = pipe.take(OUTPUT_BYTES_MAX as u64 + 1);
    if pipe.read_to_end(output).await? > OUTPUT_BYTES_MAX {
        return Err(Failure::new("printed more than 1 MiB"));
    }
    Ok(())
}

/// Reads `pipe` to its end and keeps the last bytes.
async fn read_tail(mut pipe: Receiver, tail: &mut Vec<u8>) -> Result<(), Failure> {
    let mut buffer = vec![0; 4096];
    while let read @ 1.. = pipe.read(&mut buffer).await? {
        tail.extend_from_slice(&buffer[..read]);
        tail.drain(..tail.len().saturating_sub(DETAIL_BYTES_MAX));
    }
    Ok(())
}

/// Reads addresses that are separated by whitespace or commas. One invalid word rejects all.
fn parse(output: &str) -> Result<Vec<String>, Failure> {
    let mut addresses = BTreeSet::new();
    let words = output.split(|c: char| c.is_whitespace() || c == ',');
    for word in words.filter(|word| !word.is_empty() && !NULL_WORDS.contains(word)) {
        // In settings a bare number is a port of this host. Here it is more likely a count or an id.
        let is_number = word.bytes().all(|byte| byte.is_ascii_digit());
        let found = if is_number {
            None
        } else {
            join_addresses(word).ok()
        };
        addresses.extend(found.ok_or_else(|| Failure {
            cause: "printed something other than HOST[:PORT] addresses".into(),
            // A character takes up to four bytes.
            detail: word.chars().take(DETAIL_BYTES_MAX / 4).collect(),
        })?);
    }
    Ok(addresses.into_iter().take(ADDRESSES_MAX).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::test_clock;

    const LIMIT: Duration = Duration::from_secs(60);

    #[test]
    fn any_whitespace_separates_addresses() {
        let output = "10.0.0.2\t10.0.0.1\r\nNone\n n1.example.net:7600,[fd00::5]:1 10.0.0.2\n\n";
        let expected = ["10.0.0.1", "10.0.0.2", "[fd00::5]:1", "n1.example.net:7600"];
        assert_eq!(parse(output).unwrap(), expected);
        assert_eq!(parse(" \r\n").unwrap(), [""; 0]);
        let many: String = (0..200).map(|n| format!("10.0.0.{n}\n")).collect();
        assert_eq!(parse(&many).unwrap().len(), ADDRESSES_MAX);
    }

    #[test]
    fn one_invalid_word_rejects_the_output() {
        for word in [
            "[\"10.0.0.1\"]",
            "10.0.0.0/8",
            "10.0.0",
            "42",
            "\u{fffd}\0",
            "<html>",
        ] {
            let failure = parse(&format!("10.0.0.1 {word}")).unwrap_err();
            assert_eq!(failure.detail, word);
        }
    }

    #[tokio::test]
    async fn a_failure_has_its_cause_and_not_the_command() {
        test_clock::pace();
        for (command, cause, detail) in [
            (
                "echo 10.0.0.1; seq 9999 >&2; echo denied >&2; exit 3",
                "exit status: 3",
                "denied",
            ),
            ("yes 10.0.0.1", "more than 1 MiB", ""),
            (
                "/no/such/program --key hunter2",
                "exit status: 127",
                "/no/such/program",
            ),
        ] {
            let failure = addresses(command, LIMIT).await.unwrap_err();
            assert!(failure.cause.contains(cause), "{failure:?}");
            assert!(failure.detail.contains(detail), "{failure:?}");
            assert!(failure.detail.len() <= DETAIL_BYTES_MAX);
            assert!(!format!("{failure:?}").contains("hunter2"));
        }
    }

    #[tokio::test]
    async fn a_background_process_does_not_delay_the_result() {
        test_clock::pace();
        let found = addresses("sleep 100 & echo 10.0.0.1; echo noise >&2", LIMIT).await;
        assert_eq!(found.unwrap(), ["10.0.0.1"]);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_timeout_kills_the_process_group() {
        let dir = support::Dir::new();
        let started = dir.path("started");
        let command = format!("sleep 1000 & echo $! >&2; touch {started}; wait");
        // The clock stands still during a blocking task, so the timeout begins once the child runs.
        test_clock::pace();
        tokio::task::spawn_blocking(move || {
            support::poll("the start", || std::fs::metadata(&started).ok())
        });

        let failure = addresses(&command, Duration::from_millis(200))
            .await
            .unwrap_err();
        assert_eq!(failure.cause, "did not finish within 200ms");
        let child = rustix::process::Pid::from_raw(failure.detail.parse().unwrap()).unwrap();
        support::poll("the child's end", || {
            (!support::system::is_running(&child)).then_some(())
        });
    }
}
