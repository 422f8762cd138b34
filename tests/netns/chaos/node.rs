//! One node of a scenario: its process across restarts, its files and its measurements.

use std::collections::BTreeSet;
use std::fs::DirEntry;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, prlimit};
use support::netns::{Host, v4};
use support::{Agent, Answer, Dir, Starting, binary};

use super::api;
use super::disk::Disk;
use super::figures::{Counts, Samples, Usage};
use super::relay::GOSSIP;
use super::tail::Tail;

/// Attempts to exhaust a process's descriptors, and the delay between them.
const LIMITING_ATTEMPTS: u32 = 10;
const SETTLING: Duration = Duration::from_millis(200);

/// A node of a scenario.
pub struct Node<'a> {
    /// For example 3 for n3.
    pub number: usize,
    pub name: String,
    /// Whether the node has no data directory.
    pub memory: bool,
    host: &'a Host,
    disk: Option<Disk>,
    log: String,
    /// The path of the key file, which exists only with encryption.
    pub key_file: String,
    arguments: Vec<String>,
    agent: Mutex<Option<Agent>>,
    /// The process; 0 when there is none.
    pid: AtomicU32,
    /// Number of active faults that keep it from serving clients.
    mute: AtomicUsize,
    /// The end of the latest such fault.
    unmuted_at: Mutex<Instant>,
    /// Whether it is meant to be a member.
    member: AtomicBool,
    tail: Mutex<Tail>,
    samples: Mutex<Samples>,
    restarting: Mutex<()>,
    /// Whether it was started and has not yet been seen as a member by all.
    joining: AtomicBool,
    /// Start of its uninterrupted membership.
    member_since: Mutex<Instant>,
}

impl<'a> Node<'a> {
    /// Creates the node without starting it.
    pub fn new(host: &'a Host, number: usize, dir: &Dir, arguments: Vec<String>) -> Self {
        Node {
            number,
            key_file: dir.path(&format!("n{number}.keys")),
            name: format!("n{number}"),
            memory: true,
            host,
            disk: None,
            log: dir.path(&format!("n{number}.log")),
            arguments,
            agent: Mutex::new(None),
            pid: AtomicU32::new(0),
            mute: AtomicUsize::new(0),
            unmuted_at: Mutex::new(Instant::now()),
            member: AtomicBool::new(false),
            tail: Mutex::new(Tail::default()),
            samples: Mutex::new(Samples::default()),
            restarting: Mutex::new(()),
            joining: AtomicBool::new(false),
            member_since: Mutex::new(Instant::now()),
        }
    }

    /// Adds a data directory, optionally on its own small disk.
    pub fn with_data(mut self, directory: &str, own_disk: bool) -> Self {
        std::fs::create_dir_all(directory).expect("create the data directory");
        self.disk = own_disk.then(|| Disk::new(directory));
        self.arguments
            .extend(["--data-dir".to_owned(), directory.to_owned()]);
        self.memory = false;
        self
    }

    /// Its small disk.
    pub fn disk(&self) -> &Disk {
        self.disk
            .as_ref()
            .unwrap_or_else(|| panic!("{} has no disk of its own: name it in `disks`", self.name))
    }

    /// Starts the agent, optionally with its boot clock advanced by `uptime_ahead` seconds.
    pub fn start(&self, uptime_ahead: Option<u64>) {
        let mut wrapper: Vec<String> = Vec::new();
        wrapper.extend(self.disk.iter().flat_map(Disk::wrapper));
        if let Some(ahead) = uptime_ahead {
            let [boot, monotonic] = ["boottime", "monotonic"].map(|c| format!("--{c}={ahead}"));
            let words = ["unshare", "--time", &boot, &monotonic, "--"];
            wrapper.extend(words.map(str::to_owned));
        }
        let script = format!("exec \"$@\" 2>>{}", self.log);
        wrapper.extend(["sh", "-c", &script, "sh"].map(str::to_owned));
        let wrapper: Vec<&str> = wrapper.iter().map(String::as_str).collect();
        let address = format!("{}:{GOSSIP}", v4(self.number));
        let mut arguments = vec![
            "--cluster",
            "lab",
            "--bind",
            &address,
            "--http",
            api::ADDRESS,
        ];
        arguments.extend(["--log-level", "info"]);
        if Path::new(&self.key_file).exists() {
            arguments.extend(["--key-file", &self.key_file]);
        }
        arguments.extend(self.arguments.iter().map(String::as_str));
        if !arguments
            .iter()
            .any(|argument| argument.starts_with("--profile"))
        {
            arguments.push("--profile=lan");
        }
        if self.memory {
            lock(&self.tail).reset();
        }
        let start = || Starting::spawn_by(&wrapper, &self.name, &arguments).ready();
        let agent = self.host.inside(start);
        let clock = |pid: &str| std::fs::read_link(format!("/proc/{pid}/ns/time")).ok();
        let own_clock = clock(&agent.pid().to_string()) != clock("self");
        assert_eq!(own_clock, uptime_ahead.is_some(), "time namespace");
        self.pid.store(agent.pid(), Ordering::Relaxed);
        lock(&self.samples).begin_life();
        *lock(&self.agent) = Some(agent);
        self.joining.store(true, Ordering::Relaxed);
        self.member.store(true, Ordering::Relaxed);
    }

    /// Waits for a restart in progress, so that a slow start cannot overlap the next one.
    pub fn begin_restart(&self) -> MutexGuard<'_, ()> {
        lock(&self.restarting)
    }

    /// Marks the running node as one that the cluster must reject.
    pub fn expect_rejection(&self) {
        self.member.store(false, Ordering::Relaxed);
    }

    /// Runs a client command. Returns the exit code and output.
    pub fn run(&self, words: &[&str]) -> (Option<i32>, String) {
        let output = self.inside(|| {
            let url = format!("http://{}", api::ADDRESS);
            binary::run(words, &[("RUMORD_HTTP", &url)])
        });
        let text = [output.stdout, output.stderr].concat();
        (
            output.status.code(),
            String::from_utf8_lossy(&text).into_owned(),
        )
    }

    /// Kills the agent.
    pub fn kill(&self) {
        self.collect_state();
        self.member.store(false, Ordering::Relaxed);
        self.pid.store(0, Ordering::Relaxed);
        *lock(&self.agent) = None;
    }

    /// Makes the agent leave. Returns whether it responded and exited successfully.
    pub fn leave(&self) -> bool {
        self.collect_state();
        self.member.store(false, Ordering::Relaxed);
        let key = format!("leave-{}-{}", self.name, self.pid.load(Ordering::Relaxed));
        let answer = self
            .host
            .inside(|| api::client().post_once("/v1/leave", "{}", &key));
        let mut agent = lock(&self.agent);
        let ended = agent
            .as_mut()
            .is_some_and(|agent| agent.wait_for_end().success());
        self.pid.store(0, Ordering::Relaxed);
        *agent = None;
        ended && answer.is_some_and(|answer| answer.status == 202)
    }

    /// Sends its process a signal.
    pub fn signal(&self, signal: Signal) {
        if let Some(agent) = lock(&self.agent).as_ref() {
            agent.signal(signal);
        }
    }

    /// Lowers the descriptor limit to the number in use. Returns the old limit, or `None` if the
    /// agent still accepts connections.
    pub fn limit_files(&self) -> Option<Rlimit> {
        let mut before = None;
        for _ in 0..LIMITING_ATTEMPTS {
            let limit = Rlimit {
                current: Some(free_number(self.pid.load(Ordering::Relaxed))?),
                maximum: getrlimit(Resource::Nofile).maximum,
            };
            let replaced = self.allow_files(limit);
            before = before.or(replaced);
            if !self.inside(api::answers_soon) {
                return before;
            }
            // A descriptor was closed in the meantime.
            thread::sleep(SETTLING);
        }
        before.map(|before| self.allow_files(before));
        None
    }

    /// Sets the descriptor limit and returns the old one.
    pub fn allow_files(&self, limit: Rlimit) -> Option<Rlimit> {
        let pid = i32::try_from(self.pid.load(Ordering::Relaxed)).ok();
        // Without a pid this would change the test's own limit.
        let pid = pid.and_then(Pid::from_raw)?;
        Some(prlimit(Some(pid), Resource::Nofile, limit).expect("set the descriptor limit"))
    }

    /// Whether the agent is running and has not left.
    pub fn is_member(&self) -> bool {
        self.member.load(Ordering::Relaxed)
    }

    /// Whether clients may expect answers.
    pub fn answers(&self) -> bool {
        self.is_member() && self.mute.load(Ordering::Relaxed) == 0
    }

    /// Runs `work` while clients expect no answers.
    pub fn while_mute<T>(&self, work: impl FnOnce() -> T) -> T {
        self.mute.fetch_add(1, Ordering::Relaxed);
        let done = work();
        *lock(&self.unmuted_at) = Instant::now();
        self.mute.fetch_sub(1, Ordering::Relaxed);
        done
    }

    /// Runs `work` inside its namespace.
    pub fn inside<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        self.host.inside(work)
    }

    /// `GET path`, as JSON.
    pub fn json(&self, path: &str) -> Option<serde_json::Value> {
        self.inside(|| api::client().json(path))
    }

    /// Reads new events and the counters, if the agent responds.
    pub fn collect_state(&self) {
        if !self.answers() {
            return;
        }
        self.inside(|| {
            lock(&self.tail).read();
            if let Some(Answer { status: 200, body }) = api::client().get("/metrics") {
                lock(&self.samples).count(Counts::from_metrics(&body));
            }
        });
    }

    /// Takes one sample, inside its namespace.
    pub fn sample(&self) {
        let Some(usage) = Usage::of(self.pid.load(Ordering::Relaxed)) else {
            return;
        };
        let latency = self.answers().then(|| {
            let asked = Instant::now();
            let answered = api::client().get("/livez").is_some();
            // It may have been killed meanwhile, or stopped and even resumed.
            let is_undisturbed = self.answers() && *lock(&self.unmuted_at) <= asked;
            (is_undisturbed && answered).then(|| asked.elapsed())
        });
        lock(&self.samples).take(usage, latency.flatten());
    }

    /// Reads new events. Call inside the namespace.
    pub fn follow(&self) {
        if self.answers() {
            lock(&self.tail).read();
        }
    }

    /// Records that all tables list the node.
    pub fn mark_joined(&self) {
        if self.joining.swap(false, Ordering::Relaxed) {
            *lock(&self.member_since) = Instant::now();
        }
    }

    /// Start of its uninterrupted membership.
    pub fn member_since(&self) -> Instant {
        *lock(&self.member_since)
    }

    /// The events read so far.
    pub fn tail(&self) -> MutexGuard<'_, Tail> {
        lock(&self.tail)
    }

    pub fn samples(&self) -> MutexGuard<'_, Samples> {
        lock(&self.samples)
    }

    /// Total log output across restarts.
    pub fn log_bytes(&self) -> u64 {
        std::fs::metadata(&self.log).map_or(0, |log| log.len())
    }

    /// The last lines that it has logged.
    pub fn log_end(&self, lines: usize) -> String {
        let text = std::fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text).into_owned();
        let all: Vec<&str> = text.lines().collect();
        all[all.len().saturating_sub(lines)..].join("\n")
    }
}

/// Sampling interval.
pub const SAMPLE_EVERY: Duration = Duration::from_secs(1);

/// The lowest unused descriptor of a process.
fn free_number(pid: u32) -> Option<u64> {
    let entries = std::fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
    let number = |entry: DirEntry| entry.file_name().to_str()?.parse().ok();
    let taken: BTreeSet<u64> = entries.filter_map(number).collect();
    (0..).find(|number| !taken.contains(number))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
