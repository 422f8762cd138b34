//! Child processes that end with their test.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::ops::{Deref, DerefMut};
use std::process::{Child, ChildStderr, Command, ExitStatus, Output, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Resource, Signal, getrlimit, kill_process, setrlimit};

use crate::{poll, watchdog};

/// How long a failing test waits for the end of a log. A grandchild may keep the pipe open.
const LOG_DRAIN: Duration = Duration::from_secs(1);

/// How long a command may run. Some commands are whole tests, or compute at a low priority.
const RUN_BOUND: Duration = Duration::from_secs(600);

/// Replaces [`Command::output`], which has no deadline.
pub trait Run {
    /// Runs the command to completion without input, and captures its output.
    fn run(&mut self) -> Output;

    /// Like [`Run::run`], with `input` on stdin.
    fn run_with_input(&mut self, input: &[u8]) -> Output;

    /// Whether the program exists and succeeds.
    fn succeeds(&mut self) -> bool;
}

impl Run for Command {
    #[track_caller]
    fn run(&mut self) -> Output {
        Process::spawn(capture(self).stdin(Stdio::null())).output()
    }

    #[track_caller]
    fn run_with_input(&mut self, input: &[u8]) -> Output {
        let mut process = Process::spawn(capture(self).stdin(Stdio::piped()));
        let (mut stdin, input) = (
            process.stdin.take().expect("stdin is piped"),
            input.to_vec(),
        );
        // A program that fails early closes its stdin.
        thread::spawn(move || drop(stdin.write_all(&input)));
        process.output()
    }

    fn succeeds(&mut self) -> bool {
        let process = Process::try_spawn(capture(self).stdin(Stdio::null()));
        process.is_ok_and(|process| process.output().status.success())
    }
}

fn capture(command: &mut Command) -> &mut Command {
    command.stdout(Stdio::piped()).stderr(Stdio::piped())
}

/// A child process, killed and reaped on drop.
pub struct Process {
    child: Child,
    command_line: String,
    logger: Option<JoinHandle<()>>,
}

impl Process {
    /// Spawns `command` with the standard streams that it has configured.
    pub fn spawn(command: &mut Command) -> Self {
        Self::try_spawn(command).unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"))
    }

    fn try_spawn(command: &mut Command) -> io::Result<Self> {
        watchdog::watch();
        Ok(Process {
            child: command.spawn()?,
            command_line: format!("{command:?}"),
            logger: None,
        })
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
            poll("the process to stop", || {
                crate::system::is_stopped(self.id()).then_some(())
            });
        }
    }

    /// Whether the process has not exited.
    pub fn is_running(&mut self) -> bool {
        self.try_wait().expect("query the exit status").is_none()
    }

    /// Waits for the process to exit.
    #[track_caller]
    pub fn wait_for_end(&mut self) -> ExitStatus {
        poll(&format!("the exit of {}", self.command_line), || {
            self.try_wait().expect("query the exit status")
        })
    }

    /// Reads the piped streams to their end, and waits for the process to exit.
    #[track_caller]
    pub fn output(mut self) -> Output {
        let deadline = Instant::now() + RUN_BOUND;
        let (sender, chunks) = mpsc::channel();
        forward(self.stdout.take(), 0, sender.clone());
        forward(self.stderr.take(), 1, sender);
        let mut streams = [Vec::new(), Vec::new()];
        while let Some(remaining) = deadline.checked_duration_since(Instant::now()) {
            match chunks.recv_timeout(remaining) {
                Ok((index, chunk)) => streams[index].extend(chunk),
                Err(RecvTimeoutError::Timeout) => break,
                Err(RecvTimeoutError::Disconnected) => {
                    let (status, [stdout, stderr]) = (self.wait_for_end(), streams);
                    return Output {
                        status,
                        stdout,
                        stderr,
                    };
                }
            }
        }
        let [stdout, stderr] = streams.each_ref().map(|it| String::from_utf8_lossy(it));
        panic!(
            "timed out running {}\n{stdout}\n{stderr}",
            self.command_line
        );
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

/// The children of a process. The list is empty without a `/proc` of this PID namespace.
pub fn children(parent: Pid) -> Vec<Pid> {
    if fs::read_link("/proc/self").ok() != Some(std::process::id().to_string().into()) {
        return Vec::new();
    }
    let line = format!("\nPPid:\t{}\n", parent.as_raw_pid());
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter(|it| fs::read_to_string(it.path().join("status")).is_ok_and(|s| s.contains(&line)))
        .filter_map(|it| Pid::from_raw(it.file_name().to_str()?.parse().ok()?))
        .collect()
}

/// Sends everything from `pipe` in chunks, each with `index`.
fn forward(
    pipe: Option<impl Read + Send + 'static>,
    index: usize,
    chunks: Sender<(usize, Vec<u8>)>,
) {
    let Some(mut pipe) = pipe else { return };
    thread::spawn(move || {
        let mut buffer = [0; 8192];
        while let length @ 1.. = pipe.read(&mut buffer).expect("read the output") {
            if chunks.send((index, buffer[..length].to_vec())).is_err() {
                return;
            }
        }
    });
}

fn copy_log(label: &str, stderr: ChildStderr) {
    for line in BufReader::new(stderr).split(b'\n').map_while(Result::ok) {
        eprintln!("{label} {}", String::from_utf8_lossy(&line));
    }
}

/// Lets the test process open as many files as its hard limit allows.
pub(crate) fn raise_descriptor_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    // macOS reports no hard limit, but may refuse more than this.
    limit.current = limit.maximum.or(limit.current.max(Some(10_240)));
    setrlimit(Resource::Nofile, limit).expect("raise the descriptor limit");
}
