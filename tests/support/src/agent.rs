//! Agent processes for tests and benchmarks: started on free loopback ports, ended when dropped.

use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{self, Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;

use crate::http::Client;
use crate::usage::{cpu_ms, field};
use crate::{Answer, BOUND, Dir, Lines, Process, binary, poll, watchdog};

/// An agent that has not yet printed its `ready` line.
pub struct Starting(Process);

/// A running agent. It is killed when dropped.
pub struct Agent {
    process: Process,
    /// Declared after the process, so that its files outlive it.
    pub(crate) files: Option<Dir>,
    /// The gossip address.
    pub gossip: String,
    /// The HTTP address.
    pub http: String,
    /// The DNS address; empty if DNS is off.
    pub dns: String,
}

/// An address with no listener.
pub const NOBODY: &str = "127.0.0.1:1";

/// With these flags, a member that stalls for 4 s is not suspected, and none dies within a test. A failed
/// member may never be suspected either.
pub const STEADY: [&str; 3] = ["--phi-suspect=50", "--phi-dead=50", "--pause-tolerance=5m"];

/// These settings delay a suspicion, and do so most on a busy machine, where a miss adds little to phi. The
/// thresholds stay below 12, because one observer may add only 6, and two survivors must reach a verdict.
const PATIENT: [(&str, &str); 4] = [
    ("RUMORD_ACK_TIMEOUT", "250ms"),
    ("RUMORD_RELAY_TIMEOUT", "500ms"),
    ("RUMORD_PHI_SUSPECT", "11"),
    ("RUMORD_PHI_DEAD", "11"),
];
/// The settings with which a test chooses its own timing. `--profile=lan` selects the defaults.
const TIMING: [&str; 3] = ["profile", "probe_period", "ack_timeout"];

/// Port 0 on a unique loopback address. A restarted agent finds its ports free, and probes for a
/// stopped agent never reach another test. Where only 127.0.0.1 exists, all tests share that.
pub fn own_address() -> SocketAddr {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    watchdog::watch();
    if !crate::system::has_loopback_network() {
        return SocketAddr::from(([127, 0, 0, 1], 0));
    }

    // Each process gets a range of a thousand addresses.
    let number = process::id() * 1000 + COUNT.fetch_add(1, Ordering::Relaxed);
    let [_, high, low, host] = number.to_be_bytes();
    // Tests may choose addresses below 127.64.0.0 themselves.
    SocketAddr::from(([127, 64 + high % 128, low, host], 0))
}

impl Starting {
    /// Starts an agent with further `arguments`.
    pub fn spawn(name: &str, arguments: &[&str]) -> Self {
        Self::spawn_by(&[], name, arguments)
    }

    /// Starts an agent under the command `wrapper`, or directly if that is empty.
    pub fn spawn_by(wrapper: &[&str], name: &str, arguments: &[&str]) -> Self {
        Self::spawn_program(&[wrapper, &[binary::path()]].concat(), name, arguments)
    }

    /// Starts an agent by appending `agent` and its flags to the command line `program`. In a debug build,
    /// it gets patient failure detection unless `arguments` or its settings file choose the timing.
    ///
    /// It then also needs `--doubt-timeout` to try the instances of missing members, because most tests
    /// register ports that they do not hold.
    pub fn spawn_program(program: &[&str], name: &str, arguments: &[&str]) -> Self {
        let mut command = wrapped(program);
        if cfg!(debug_assertions) {
            // A test's own flags take precedence over the variables.
            command.env("RUMORD_DOUBT_TIMEOUT", "0s");
            if !chooses_timing(arguments) {
                command.envs(PATIENT);
            }
        }
        Self::launch(command, name, arguments, &["--http", "--bind"])
    }

    /// Like `spawn_by`, but gossip listens on all addresses. Only for use inside a namespace.
    pub fn spawn_with_default_bind(wrapper: &[&str], name: &str, arguments: &[&str]) -> Self {
        let command = wrapped(&[wrapper, &[binary::path()]].concat());
        Self::launch(command, name, arguments, &["--http"])
    }

    /// Each of `address_flags` that is missing from `arguments` gets a unique loopback address.
    fn launch(
        mut command: Command,
        name: &str,
        arguments: &[&str],
        address_flags: &[&str],
    ) -> Self {
        // The namespaces of tests are a lab.
        command.envs([binary::INSECURE]);
        command.args(["agent", "--name", name]);
        // A settings file may set the log level.
        if !arguments.contains(&"--log-level") && !arguments.contains(&"--config") {
            command.args(["--log-level", "error"]);
        }
        let own = own_address().to_string();
        for &flag in address_flags {
            if !arguments.contains(&flag) {
                command.args([flag, &own]);
            }
        }
        command.args(arguments).stdout(Stdio::piped());
        Starting(Process::spawn_logged(name, &mut command))
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        self.0.signal(signal);
    }

    /// Waits for the `ready` line.
    pub fn ready(mut self) -> Agent {
        // Benchmarks start hundreds of agents at once.
        let mut lines = Lines::of(&mut self.0.stdout).with_timeout(5 * BOUND);
        let line = lines.wait_for("the agent's ready line", |_| true);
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
            process: self.0,
            files: None,
        }
    }
}

/// Whether `arguments`, or a settings file that they name, have one of the [`TIMING`] settings.
fn chooses_timing(arguments: &[&str]) -> bool {
    // Reading a FIFO would take the settings from the agent.
    let files = arguments
        .array_windows()
        .filter(|&&[flag, path]| flag == "--config" && Path::new(path).is_file());
    let text = String::from_iter(files.filter_map(|[_, path]| fs::read_to_string(path).ok()));

    TIMING.iter().any(|key| {
        let flag = format!("--{}", key.replace('_', "-"));
        arguments.iter().any(|it| it.starts_with(&flag)) || text.contains(&format!("{key} ="))
    })
}

/// The command for the command line `program`.
fn wrapped(program: &[&str]) -> Command {
    let mut command = binary::isolated(program[0]);
    command.args(&program[1..]);
    command
}

impl Agent {
    /// Starts an agent and waits until it serves.
    pub fn start(name: &str, arguments: &[&str]) -> Self {
        Starting::spawn(name, arguments).ready()
    }

    /// Runs a client command against this agent, to completion.
    pub fn command(&self, arguments: &[&str]) -> Output {
        let url = format!("http://{}", self.http);
        binary::run(&[arguments, &["--http", &url]].concat(), &[])
    }

    /// Like [`command`](Self::command), for arguments that are separated by spaces.
    pub fn command_line(&self, line: &str) -> Output {
        self.command(&Vec::from_iter(line.split(' ')))
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// The resident memory.
    pub fn resident_kib(&self) -> u64 {
        field(&format!("/proc/{}/status", self.pid()), "VmRSS:", 0) as u64
    }

    /// The peak resident memory.
    pub fn peak_kib(&self) -> u64 {
        field(&format!("/proc/{}/status", self.pid()), "VmHWM:", 0) as u64
    }

    /// The CPU time used so far.
    pub fn processor_time(&self) -> Duration {
        Duration::from_millis(cpu_ms(&self.process) as u64)
    }

    /// A new HTTP client, with a connection of its own.
    pub fn client(&self) -> Client {
        Client::new(&self.http)
    }

    /// The `Authorization` header with the admin token, which the agent gives to its own user.
    pub fn admin_authorization(&self) -> String {
        let token = std::io::read_to_string(connect_to_admin_socket(&self.http));
        format!("Bearer {}", token.expect("read the admin token"))
    }

    /// A new HTTP client that sends the admin token.
    pub fn admin_client(&self) -> Client {
        self.client().authorized(self.admin_authorization())
    }

    /// `GET path`; `None` if the agent does not answer.
    pub fn get(&self, path: &str) -> Option<Answer> {
        self.client().get(path)
    }

    /// The JSON body of `GET path`, which must be answered.
    #[track_caller]
    pub fn json(&self, path: &str) -> Value {
        self.get(path).expect(path).json()
    }

    /// The `ETag` of `GET path`, which must be answered.
    pub fn etag(&self, path: &str) -> String {
        let client = crate::http::config().build().new_agent();
        let answer = client.get(format!("http://{}{path}", self.http)).call();
        let answer = answer.expect(path);
        answer.headers()["etag"].to_str().expect("ASCII").to_owned()
    }

    /// `POST path` with a JSON body.
    pub fn post(&self, path: &str, body: &str) -> Option<Answer> {
        self.client().post(path, body)
    }

    /// `POST path` with a JSON body and an idempotency key.
    pub fn post_once(&self, path: &str, body: &str, key: &str) -> Option<Answer> {
        self.client().post_once(path, body, key)
    }

    /// `PUT path` with a JSON body.
    pub fn put(&self, path: &str, body: &str) -> Option<Answer> {
        self.client().put(path, body)
    }

    /// The table, once its index is above `index`.
    pub fn members(&self, index: u64) -> Option<Value> {
        let answer = self.get(&format!("/v1/members?index={index}&wait=10s"))?;
        serde_json::from_str(&answer.body).ok()
    }

    /// Waits until the table satisfies `wanted`, and returns it.
    #[track_caller]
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
        panic!("timed out waiting for {what} at {}: {last:#}", self.http);
    }

    /// Waits until `path` is answered with `status`.
    #[track_caller]
    pub fn wait_for_status(&self, path: &str, status: u16) -> Answer {
        poll(path, || {
            self.get(path).filter(|answer| answer.status == status)
        })
    }

    /// The sum of all series of the metric `name` that carry every one of `labels`.
    pub fn metric(&self, name: &str, labels: &[&str]) -> f64 {
        let metrics = self.get("/metrics").expect("GET /metrics");
        sum_metric(&metrics.body, name, labels)
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Whether the process has not exited.
    pub fn is_running(&mut self) -> bool {
        self.process.is_running()
    }

    /// Kills the agent with SIGKILL.
    pub fn kill(&mut self) {
        self.process.kill().expect("kill the agent");
        self.process.wait().expect("reap the agent");
    }

    /// Waits for the agent to exit.
    pub fn wait_for_end(&mut self) -> ExitStatus {
        self.process.wait_for_end()
    }

    /// Sends bytes to its gossip port.
    pub fn send_datagram(&self, payload: &[u8]) {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        socket
            .send_to(payload, &self.gossip)
            .expect("send a datagram");
    }
}

/// Starts an agent with invalid settings, asserts exit code 78 and returns its stderr.
pub fn unstartable(flags: &[&str]) -> String {
    let mut command = binary::command();
    command.args(["agent", "--name", "n", "--bind", "127.0.0.1:0"]);
    command.args(["--http", "off", "--log-level", "error"]);
    let mut process = Process::spawn(command.args(flags).stderr(Stdio::piped()));
    let status = process.wait_for_end();
    let error = String::from_utf8(process.output().stderr).expect("stderr is text");
    assert_eq!(status.code(), Some(78), "{error}");
    error
}

/// The sum of all series of the metric `name` in `metrics` that carry every one of `labels`.
pub fn sum_metric(metrics: &str, name: &str, labels: &[&str]) -> f64 {
    let series =
        |line: &&str| line.starts_with(name) && labels.iter().all(|label| line.contains(label));
    let value = |line: &str| line.rsplit(' ').next()?.parse::<f64>().ok();
    metrics.lines().filter(series).filter_map(value).sum()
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

#[cfg(target_os = "linux")]
fn connect_to_admin_socket(http: &str) -> UnixStream {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::SocketAddr;

    let name = SocketAddr::from_abstract_name(format!("rumord/admin/{http}"));
    UnixStream::connect_addr(&name.expect("a short name")).expect("connect to the admin socket")
}

#[cfg(not(target_os = "linux"))]
fn connect_to_admin_socket(_: &str) -> UnixStream {
    panic!("the admin socket needs Linux")
}
