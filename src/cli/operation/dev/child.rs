//! One node of the cluster: a child process that ends with its parent.

use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};
use std::{io, thread};

use super::Message;
use crate::daemon::ready::Ready;

/// Interval between checks for a child's exit.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A running node.
pub(super) struct Node {
    /// Its number in the cluster, from 0.
    pub(super) number: usize,
    /// The name and addresses that the node prints once it has started.
    pub(super) ready: Option<Ready>,
    process: Child,
    /// The node leaves when this pipe closes, which also happens if the parent dies.
    stdin: Option<ChildStdin>,
}

/// Startup parameters of a node.
pub(super) struct Plan<'a> {
    /// Its number in the cluster, from 0.
    pub(super) number: usize,
    /// HTTP listen address.
    pub(super) http: SocketAddr,
    /// The node that it joins through. The first node has none.
    pub(super) join: Option<&'a Ready>,
}

impl Node {
    /// Starts the node. Its output and its exit are reported through `sender`. With `voter_dir` it is a voter, one of
    /// the agents that grant locks, and keeps its data there. Other nodes store nothing.
    ///
    /// # Errors
    /// The process cannot be spawned.
    pub(super) fn start(
        plan: &Plan<'_>,
        voter_dir: Option<PathBuf>,
        sender: Sender<Message>,
    ) -> io::Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(arguments(plan));
        match voter_dir {
            Some(dir) => command.args(["--voter", "--data-dir"]).arg(dir),
            None => command.args(["--data-dir", "off"]),
        };
        // The children must not share inherited settings such as a data directory.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("RUMORD_") {
                command.env_remove(name);
            }
        }
        // A separate process group keeps Ctrl-C from the children; the parent stops them.
        command
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = command.spawn()?;
        let stdin = process.stdin.take();
        let node = Node {
            number: plan.number,
            ready: None,
            process,
            stdin,
        };
        node.listen(sender)
    }

    fn listen(mut self, sender: Sender<Message>) -> io::Result<Self> {
        let child = self.number;
        if let Some(stdout) = self.process.stdout.take() {
            let read = move || {
                for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                    let _ = sender.send(Message::Printed { child, line });
                }
                let _ = sender.send(Message::Ended { child });
            };
            thread::Builder::new()
                .name(format!("n{}", child + 1))
                .spawn(read)?;
        }
        Ok(self)
    }

    /// Its process id.
    pub(super) fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Asks it to leave.
    pub(super) fn release(&mut self) {
        self.stdin = None;
    }

    /// Waits until `deadline` for the process to exit.
    pub(super) fn exited(&mut self, deadline: Instant) -> Option<ExitStatus> {
        loop {
            if let Ok(Some(status)) = self.process.try_wait() {
                return Some(status);
            }
            if Instant::now() >= deadline {
                return None;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Kills and reaps the process.
    pub(super) fn kill(&mut self) {
        // Fails only when it has exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

fn arguments(plan: &Plan<'_>) -> Vec<OsString> {
    let name = format!("n{}", plan.number + 1);
    let http = plan.http.to_string();
    let mut words = vec![
        "agent",
        "--name",
        &name,
        "--cluster",
        "dev",
        "--bind",
        "127.0.0.1:0",
        "--http",
        &http,
        "--stop-on-stdin-eof",
        "--log-level",
        "error",
    ];
    let join = plan.join.map(|ready| ready.gossip.to_string());
    if let Some(address) = &join {
        words.extend(["--join", address]);
    }
    words.into_iter().map(OsString::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_nodes_join_through_the_first() {
        let first = "ready name=n1 gossip=127.0.0.1:4000 http=off"
            .parse()
            .expect("valid");
        let http = "127.0.0.1:0".parse().expect("valid");
        let words = arguments(&Plan {
            number: 1,
            http,
            join: Some(&first),
        });
        let line = words.join(" ".as_ref()).into_string().expect("text");
        assert_eq!(
            line,
            "agent --name n2 --cluster dev --bind 127.0.0.1:0 --http 127.0.0.1:0 \
             --stop-on-stdin-eof --log-level error --join 127.0.0.1:4000"
        );
    }
}
