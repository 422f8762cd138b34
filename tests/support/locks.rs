//! Helpers for tests and benchmarks of locks with real agents.

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::agent::{Agent, BOUND, PROGRAM, poll};

/// An HTTP client that keeps its connection.
pub struct Api {
    address: String,
    client: ureq::Agent,
}

impl Api {
    pub fn new(address: &str) -> Self {
        let config = ureq::Agent::config_builder()
            .http_status_as_error(false)
            .proxy(None)
            .timeout_global(Some(BOUND));
        Api {
            address: address.into(),
            client: config.build().into(),
        }
    }

    /// Returns the status and body, or `None` if the outcome is unknown.
    pub fn try_send(&self, method: &str, path: &str, body: &Value) -> Option<(u16, Value)> {
        let request = http::Request::builder()
            .method(method)
            .uri(format!("http://{}{path}", self.address));
        let response = match body {
            Value::Null => self.client.run(request.body(()).expect("a valid request")),
            _ => {
                let request = request.header("Content-Type", "application/json");
                self.client
                    .run(request.body(body.to_string()).expect("a valid request"))
            }
        };
        let mut response = response.ok().filter(|response| response.status() != 503)?;
        let body = response.body_mut().read_to_string().ok()?;
        Some((
            response.status().as_u16(),
            serde_json::from_str(&body).unwrap_or_default(),
        ))
    }

    /// Repeats the request until its outcome is known.
    pub fn send(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        poll(path, || self.try_send(method, path, body))
    }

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
    pub process: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Wrapper {
    pub fn start(http: &str, arguments: &[&str], script: &str) -> Self {
        let mut command = Command::new(PROGRAM);
        command.args(["lock", "--http", http]).args(arguments);
        if !arguments.contains(&"--wait") {
            command.args(["--wait", "2m"]);
        }
        command.args(["--", "sh", "-c", script]);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut process = command.spawn().expect("the program runs");
        let output = BufReader::new(process.stdout.take().expect("a pipe")).lines();
        Wrapper { process, output }
    }

    pub fn line(&mut self) -> String {
        self.output
            .next()
            .expect("the command prints a line")
            .expect("text")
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

    pub fn write_line(&mut self, line: &str) {
        writeln!(self.process.stdin.as_mut().expect("a pipe"), "{line}")
            .expect("the command reads");
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).expect("our child");
    }

    pub fn exit_code(&mut self) -> Option<i32> {
        poll("the wrapper's exit", || {
            self.process.try_wait().expect("our child")
        })
        .code()
    }
}

impl Drop for Wrapper {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
