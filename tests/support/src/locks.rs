//! Helpers for tests and benchmarks of locks with real agents.

use std::io::Write;
use std::process::Stdio;

use rustix::process::{Pid, Signal};
use serde_json::Value;

use crate::http::{Client, JSON};
use crate::{Agent, BOUND, Lines, Process, binary, poll};

/// A JSON client that treats status 503 as an unknown outcome.
pub struct Api(Client);

impl Api {
    /// Creates a client of the server at `HOST:PORT`.
    pub fn new(address: &str) -> Self {
        Api(Client::new(address))
    }

    /// Returns the status and body, or `None` if the outcome is unknown.
    pub fn try_send(&self, method: &str, path: &str, body: &Value) -> Option<(u16, Value)> {
        let answer = match body {
            Value::Null => self.0.send(method, path, &[], None),
            _ => self.0.send(method, path, &[JSON], Some(&body.to_string())),
        };
        let answer = answer.filter(|answer| answer.status != 503)?;
        let body = serde_json::from_str(&answer.body).unwrap_or_default();
        Some((answer.status, body))
    }

    /// Repeats the request until its outcome is known.
    pub fn send(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        poll(path, || self.try_send(method, path, body))
    }

    /// Repeats `GET path` until its outcome is known, and asserts status 200.
    pub fn get(&self, path: &str) -> Value {
        let (status, body) = self.send("GET", path, &Value::Null);
        assert_eq!(status, 200, "{body}");
        body
    }
}

/// Repeats `rumord voters ARGUMENTS` until it succeeds, and returns its output.
pub fn voters(agent: &Agent, arguments: &[&str]) -> String {
    poll("the voters command", || {
        let output = agent.command(&[&["voters"], arguments].concat());
        output
            .status
            .success()
            .then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    })
}

/// Waits for a voter with `role`, and returns its index among the members `n1`, `n2` and so on.
pub fn await_role(agent: &Agent, role: &str) -> usize {
    let api = Api::new(&agent.http);
    poll(role, || {
        let group = api.get("/v1/voters");
        let voter = group["voters"]
            .as_array()?
            .iter()
            .find(|voter| voter["role"] == role)?;
        Some(voter["name"].as_str()?[1..].parse::<usize>().ok()? - 1)
    })
}

/// A running `rumord lock`.
pub struct Wrapper {
    /// The process, with its input piped.
    pub process: Process,
    output: Lines,
    messages: Lines,
}

impl Wrapper {
    /// Runs `script` under a lock, through the agent at `http`.
    pub fn start(http: &str, arguments: &[&str], script: &str) -> Self {
        Self::start_by(&[], http, arguments, script)
    }

    /// Like [`Wrapper::start`], through a `launcher` that executes its arguments.
    pub fn start_by(launcher: &[&str], http: &str, arguments: &[&str], script: &str) -> Self {
        // `rumord lock` keeps ignoring the signals that it inherits as ignored: SIGHUP under
        // `nohup`, and SIGINT and SIGQUIT in the background of a script.
        let mut command = binary::isolated("env");
        command.arg("--default-signal").args(launcher);
        command
            .args([binary::path(), "lock", "--http", http])
            .args(arguments);
        if !arguments.contains(&"--wait") {
            command.args(["--wait", "2m"]);
        }
        command.args(["--", "sh", "-c", script]);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut process = Process::spawn(&mut command);
        // The timeout outlasts the wait for the lock.
        let output = Lines::of(&mut process.stdout).with_timeout(3 * BOUND);
        let messages = Lines::of(&mut process.stderr).with_timeout(3 * BOUND);
        Wrapper {
            process,
            output,
            messages,
        }
    }

    /// Returns the next line on stderr that contains `text`.
    #[track_caller]
    pub fn await_message(&mut self, text: &str) -> String {
        self.messages.wait_for(text, |line| line.contains(text))
    }

    /// Reads a line of the script's output.
    #[track_caller]
    pub fn line(&mut self) -> String {
        self.output.next().expect("the command prints a line")
    }

    /// Reads a line of process ids.
    pub fn pids(&mut self) -> Vec<Pid> {
        let parse = |word: &str| {
            word.parse()
                .ok()
                .and_then(Pid::from_raw)
                .expect("a process id")
        };
        self.line().split(' ').map(parse).collect()
    }

    /// Writes a line to the script's input.
    pub fn write_line(&mut self, line: &str) {
        writeln!(
            self.process.stdin.as_mut().expect("the stream is piped"),
            "{line}"
        )
        .expect("write a line");
    }

    /// Signals the wrapper.
    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Waits for the wrapper to exit.
    pub fn exit_code(&mut self) -> Option<i32> {
        self.process.wait_for_end().code()
    }
}
