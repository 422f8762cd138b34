//! Agent processes for tests and benchmarks: started on free loopback ports, ended when dropped.

use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, UdpSocket};
use std::process::{self, Child, Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

/// The binary under test.
pub const PROGRAM: &str = env!("CARGO_BIN_EXE_rumord");

/// A generous timeout. Reaching it fails the test.
pub const BOUND: Duration = Duration::from_secs(60);

/// A process that has been started and has not yet said that it is ready.
pub struct Starting(Child);

/// A running agent. It is killed when dropped.
pub struct Agent {
    child: Child,
    /// The gossip address.
    pub gossip: String,
    /// The HTTP address.
    pub http: String,
    /// The DNS address; empty if DNS is off.
    pub dns: String,
}

/// An HTTP response.
pub struct Answer {
    /// Status code.
    pub status: u16,
    /// Body.
    pub body: String,
}

/// An address with no listener.
pub const NOBODY: &str = "127.0.0.1:1";

/// Port 0 on a unique loopback address. A restarted agent finds its ports free, and probes for a
/// stopped agent never reach another test.
pub fn own_address() -> SocketAddr {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    // A thousand for each process.
    let number = process::id() * 1000 + COUNT.fetch_add(1, Ordering::Relaxed);
    let [_, high, low, host] = number.to_be_bytes();
    // Below 64 are addresses that tests choose themselves.
    SocketAddr::from(([127, 64 + high % 128, low, host], 0))
}

impl Starting {
    /// Starts an agent with further `arguments`.
    pub fn spawn(name: &str, arguments: &[&str]) -> Self {
        Self::spawn_by(&[], name, arguments)
    }

    /// Starts an agent under the command `wrapper`, or directly if that is empty.
    pub fn spawn_by(wrapper: &[&str], name: &str, arguments: &[&str]) -> Self {
        Self::spawn_program(&[wrapper, &[PROGRAM]].concat(), name, arguments)
    }

    /// Starts an agent by appending `agent` and its flags to the command line `program`.
    pub fn spawn_program(program: &[&str], name: &str, arguments: &[&str]) -> Self {
        Self::launch(program, name, arguments, &["--http", "--bind"])
    }

    /// Like `spawn_by`, but gossip listens on all addresses. Only for use inside a namespace.
    #[allow(dead_code, reason = "only the namespace tests use it")]
    pub fn spawn_with_default_bind(wrapper: &[&str], name: &str, arguments: &[&str]) -> Self {
        Self::launch(
            &[wrapper, &[PROGRAM]].concat(),
            name,
            arguments,
            &["--http"],
        )
    }

    /// Each of `address_flags` that is missing from `arguments` gets a unique loopback address.
    fn launch(program: &[&str], name: &str, arguments: &[&str], address_flags: &[&str]) -> Self {
        let mut command = Command::new(program[0]);
        command.args(&program[1..]);
        for (variable, _) in std::env::vars_os() {
            if variable.to_string_lossy().starts_with("RUMORD_") {
                command.env_remove(variable);
            }
        }
        command.args(["agent", "--name", name]);
        // A settings file may say what is logged.
        if !arguments.contains(&"--log-level") && !arguments.contains(&"--config") {
            command.args(["--log-level", "error"]);
        }
        let own = own_address().to_string();
        for &flag in address_flags {
            if !arguments.contains(&flag) {
                command.args([flag, &own]);
            }
        }
        command
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        Starting(command.spawn().expect("the agent starts"))
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) {
        send(signal, &self.0);
    }

    /// Waits for the `ready` line.
    pub fn ready(mut self) -> Agent {
        let stdout = self.0.stdout.take().expect("it is piped");
        let mut line = String::new();
        BufReader::new(stdout)
            .read_line(&mut line)
            .expect("the agent writes a line");
        assert!(line.starts_with("ready name="), "{line:?}");
        let word = |key: &str| {
            let mut words = line.split_whitespace();
            words.find_map(|word| word.strip_prefix(key))
        };
        let field = |key: &str| {
            let word = word(key);
            word.unwrap_or_else(|| panic!("no {key} in {line:?}"))
                .to_owned()
        };
        Agent {
            dns: word("dns=").unwrap_or_default().to_owned(),
            gossip: field("gossip="),
            http: field("http="),
            child: self.0,
        }
    }
}

impl Agent {
    /// Starts an agent and waits until it serves.
    pub fn start(name: &str, arguments: &[&str]) -> Self {
        Starting::spawn(name, arguments).ready()
    }

    /// Runs a client command of the program against this agent, to its end.
    pub fn command(&self, arguments: &[&str]) -> Output {
        Command::new(PROGRAM)
            .args(arguments)
            .args(["--http", &format!("http://{}", self.http)])
            .stdin(Stdio::null())
            .output()
            .expect("the program runs")
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Its resident memory.
    pub fn resident_kib(&self) -> u64 {
        let status = self.proc("status");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let number = line.and_then(|rest| rest.split_whitespace().next());
        let number = number.and_then(|text| text.parse().ok());
        number.expect("VmRSS is there")
    }

    /// Processor time that it has used so far.
    pub fn processor_time(&self) -> Duration {
        let stat = self.proc("stat");
        let after_name = stat.rsplit(')').next().unwrap_or_default();
        // utime and stime are fields 14 and 15, 11 and 12 after the name: hundredths of a second.
        let ticks = after_name.split_whitespace().skip(11).take(2);
        let ticks = ticks.map(|text| text.parse::<u64>().expect("a number"));
        Duration::from_millis(10 * ticks.sum::<u64>())
    }

    /// Reads a file from the process's `/proc` directory.
    fn proc(&self, file: &str) -> String {
        let path = format!("/proc/{}/{file}", self.pid());
        std::fs::read_to_string(path).expect("the agent runs")
    }

    /// `GET path`; `None` when the agent does not answer.
    pub fn get(&self, path: &str) -> Option<Answer> {
        answer(client().get(format!("http://{}{path}", self.http)).call())
    }

    /// `POST path` with a JSON body.
    pub fn post(&self, path: &str, body: &str) -> Option<Answer> {
        let url = format!("http://{}{path}", self.http);
        answer(
            client()
                .post(url)
                .header("Content-Type", "application/json")
                .send(body),
        )
    }

    /// `POST path` with a JSON body and an idempotency key.
    pub fn post_once(&self, path: &str, body: &str, key: &str) -> Option<Answer> {
        let url = format!("http://{}{path}", self.http);
        let request = client().post(url).header("Idempotency-Key", key);
        answer(
            request
                .header("Content-Type", "application/json")
                .send(body),
        )
    }

    /// `PUT path` with a JSON body.
    pub fn put(&self, path: &str, body: &str) -> Option<Answer> {
        let url = format!("http://{}{path}", self.http);
        let request = client().put(url);
        answer(
            request
                .header("Content-Type", "application/json")
                .send(body),
        )
    }

    /// The table, once its index is above `index`.
    pub fn members(&self, index: u64) -> Option<Value> {
        let answer = self.get(&format!("/v1/members?index={index}&wait=10s"))?;
        serde_json::from_str(&answer.body).ok()
    }

    /// The table reduced to the member `name`, once the index is above `index`.
    pub fn row(&self, name: &str, index: u64) -> Option<Value> {
        let path = format!("/v1/members?name={name}&index={index}&wait=10s");
        serde_json::from_str(&self.get(&path)?.body).ok()
    }

    /// Waits until the table satisfies `wanted`, and returns it.
    pub fn wait_for(&self, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        let start = Instant::now();
        let mut index = 0;
        let mut last = Value::Null;
        while start.elapsed() < BOUND {
            if let Some(table) = self.members(index) {
                if wanted(&table) {
                    return table;
                }
                index = table["index"].as_u64().unwrap_or(0);
                last = table;
            }
        }
        panic!("{} never saw {what}: {last:#}", self.http);
    }

    /// Waits until `path` is answered with `status`.
    pub fn wait_for_status(&self, path: &str, status: u16) -> Answer {
        poll(path, || {
            self.get(path).filter(|answer| answer.status == status)
        })
    }

    /// The sum of all series of the metric `name` that carry every one of `labels`.
    pub fn metric(&self, name: &str, labels: &[&str]) -> f64 {
        let metrics = self.get("/metrics").expect("it serves").body;
        let series =
            |line: &&str| line.starts_with(name) && labels.iter().all(|label| line.contains(label));
        let value = |line: &str| line.rsplit(' ').next()?.parse::<f64>().ok();
        metrics.lines().filter(series).filter_map(value).sum()
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) {
        send(signal, &self.child);
    }

    /// Kills the agent with SIGKILL.
    pub fn kill(&mut self) {
        self.child.kill().expect("it is ours");
        self.child.wait().expect("it was killed");
    }

    /// Waits for the agent to exit.
    pub fn wait_for_end(&mut self) -> ExitStatus {
        let child = &mut self.child;
        poll("the end of the process", || {
            child.try_wait().expect("it is ours")
        })
    }

    /// Sends bytes to its gossip port.
    pub fn send_datagram(&self, payload: &[u8]) {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        socket
            .send_to(payload, &self.gossip)
            .expect("loopback takes it");
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn send(signal: Signal, child: &Child) {
    let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
    kill_process(pid.expect("a process number"), signal).expect("it is ours and runs");
    // Signals are asynchronous: on a busy machine a thread could still answer a probe.
    if signal == Signal::STOP {
        poll("the process to stop", || is_stopped(child).then_some(()));
    }
}

fn is_stopped(child: &Child) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{}/task", child.id()));
    threads
        .expect("the process exists")
        .flatten()
        .filter_map(|thread| std::fs::read_to_string(thread.path().join("stat")).ok())
        .all(|stat| stat.contains(") T ") || stat.contains(") Z "))
}

/// Calls `question` until it returns a value.
pub fn poll<T>(what: &str, mut question: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    while start.elapsed() < BOUND {
        if let Some(answer) = question() {
            return answer;
        }
        thread::sleep(Duration::from_millis(5));
    }
    panic!("never: {what}");
}

/// How many members have `status`.
pub fn count(table: &Value, status: &str) -> u64 {
    table["counts"][status].as_u64().unwrap_or(0)
}

/// The member called `name`; null when it is not listed.
pub fn member<'a>(table: &'a Value, name: &str) -> &'a Value {
    let members = table["members"].as_array();
    members
        .and_then(|members| members.iter().find(|member| member["name"] == name))
        .unwrap_or(&Value::Null)
}

fn client() -> ureq::Agent {
    let config = ureq::Agent::config_builder()
        .timeout_global(Some(BOUND))
        .http_status_as_error(false);
    ureq::Agent::new_with_config(config.build())
}

fn answer(result: Result<http::Response<ureq::Body>, ureq::Error>) -> Option<Answer> {
    let mut response = result.ok()?;
    let status = response.status().as_u16();
    Some(Answer {
        status,
        body: response.body_mut().read_to_string().ok()?,
    })
}
