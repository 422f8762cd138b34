//! Child processes that end with their test.

use std::fs;
use std::io::{BufRead, BufReader};
use std::ops::{Deref, DerefMut};
use std::process::{Child, ChildStderr, Command, ExitStatus, Stdio};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::poll;

/// How long a failing test waits for the end of a log. A grandchild may keep the pipe open.
const LOG_DRAIN: Duration = Duration::from_secs(1);

/// A child process, killed and reaped on drop.
pub struct Process {
    child: Child,
    logger: Option<JoinHandle<()>>,
}

impl Process {
    /// Spawns `command` with the standard streams that it has configured.
    pub fn spawn(command: &mut Command) -> Self {
        let child = command.spawn();
        Process {
            child: child.unwrap_or_else(|error| panic!("cannot start {command:?}: {error}")),
            logger: None,
        }
    }

    /// Spawns `command` and copies its stderr to the test's output, each line after `label`. The
    /// harness shows that output only if the test fails.
    pub fn spawn_logged(label: &str, command: &mut Command) -> Self {
        let mut process = Self::spawn(command.stderr(Stdio::piped()));
        let stderr = process.stderr.take().expect("stderr is piped");
        let label = format!("{label}[{}]", process.id());
        // A thread inherits the output capture of the test that spawns it.
        process.logger = Some(thread::spawn(move || copy_log(&label, stderr)));
        process
    }

    /// Sends a signal. For SIGSTOP, waits until every thread has stopped.
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("signal the process");
        // Signals are asynchronous: on a busy machine a thread could still answer a probe.
        if signal == Signal::STOP {
            poll("the process to stop", || self.is_stopped().then_some(()));
        }
    }

    /// Waits for the process to exit.
    pub fn wait_for_end(&mut self) -> ExitStatus {
        poll("the process to exit", || {
            self.try_wait().expect("query the exit status")
        })
    }

    fn is_stopped(&self) -> bool {
        fs::read_dir(format!("/proc/{}/task", self.id()))
            .expect("list the threads")
            .flatten()
            .filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok())
            .all(|stat| stat.contains(") T ") || stat.contains(") Z "))
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.child
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.child
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if let Some(logger) = self.logger.as_ref().filter(|_| thread::panicking()) {
            let start = Instant::now();
            while !logger.is_finished() && start.elapsed() < LOG_DRAIN {
                thread::sleep(Duration::from_millis(1));
            }
        }
    }
}

fn copy_log(label: &str, stderr: ChildStderr) {
    for line in BufReader::new(stderr).split(b'\n').map_while(Result::ok) {
        eprintln!("{label} {}", String::from_utf8_lossy(&line));
    }
}
