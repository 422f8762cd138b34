//! An agent as a service: what it tells the manager that started it, and the unit that is shipped.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::agent::{Agent, BOUND, Starting, count};
use crate::support::Dir;
use crate::tools::{clean, has, repository, run};

const UNIT: &str = "config/systemd/rumord.service";
/// Of `systemd-analyze security`: 0 is safe, 10 is not.
const EXPOSURE_MAX: f64 = 3.0;

/// A service manager that listens.
struct Manager(UnixDatagram);

impl Manager {
    fn at(address: &SocketAddr) -> Self {
        let socket = UnixDatagram::bind_addr(address).expect("a fresh name");
        socket.set_read_timeout(Some(BOUND)).expect("a length");
        Manager(socket)
    }

    /// What it is told next.
    fn hear(&self) -> String {
        let mut buffer = [0; 4096];
        let bytes = self.0.recv(&mut buffer).expect("it is told something");
        String::from_utf8(buffer[..bytes].to_vec()).expect("text")
    }

    /// Listens until it is told `wanted`; what it was told before.
    fn hear_until(&self, wanted: impl Fn(&str) -> bool) -> (String, Vec<String>) {
        let start = Instant::now();
        let mut before = Vec::new();
        while start.elapsed() < BOUND {
            let told = self.hear();
            if wanted(&told) {
                return (told, before);
            }
            before.push(told);
        }
        panic!("never: {before:?}");
    }
}

/// Starts an agent under a manager that listens at `name`.
fn start(name: &str) -> Agent {
    let socket = format!("NOTIFY_SOCKET={name}");
    // A sign of life is due every 1.5 s: the kernel keeps ten messages for a manager that is held
    // up, and further ones are lost.
    let wrapper = ["env", &socket, "WATCHDOG_USEC=3000000"];
    Starting::spawn_by(&wrapper, "n1", &[]).ready()
}

fn follow(manager: &Manager, mut agent: Agent) {
    let (_, before) = manager.hear_until(|told| told == "READY=1");
    assert!(before.is_empty(), "{before:?}");
    let status = |told: &str| told == "STATUS=ready as n1; 1 alive, 0 suspect, 0 dead, 0 left";
    manager.hear_until(status);
    for _ in 0..2 {
        manager.hear_until(|told| told == "WATCHDOG=1");
    }
    agent.signal(Signal::HUP);
    let (reloading, _) = manager.hear_until(|told| told.starts_with("RELOADING=1\n"));
    let microseconds = reloading.split_once("MONOTONIC_USEC=").expect("a time").1;
    assert!(microseconds.parse::<u64>().is_ok_and(|time| time > 0));
    manager.hear_until(|told| told == "READY=1");
    manager.hear_until(|told| told == "WATCHDOG=1");
    agent.signal(Signal::TERM);
    manager.hear_until(|told| told.starts_with("STOPPING=1\n"));
    assert_eq!(agent.wait_for_end().code(), Some(0));
}

#[test]
fn a_manager_is_told_of_start_life_reload_and_end() {
    let dir = Dir::new();
    let path = dir.data("notify");
    let manager = Manager::at(&SocketAddr::from_pathname(&path).expect("a path"));
    follow(&manager, start(&path));
}

#[test]
fn a_manager_may_listen_under_an_abstract_name() {
    let name = format!("rumord-test-{}", std::process::id());
    let manager = Manager::at(&SocketAddr::from_abstract_name(&name).expect("a name"));
    follow(&manager, start(&format!("@{name}")));
}

#[test]
fn a_manager_that_does_not_listen_holds_up_nothing() {
    let mut agent = start("/nowhere/notify");
    agent.signal(Signal::TERM);
    assert_eq!(agent.wait_for_end().code(), Some(0));
}

/// The leave waits for a member that does not answer; whoever sends a second signal does not.
#[test]
fn a_second_signal_ends_the_agent_at_once() {
    let silent = Agent::start("n1", &[]);
    let arguments = ["--join", &silent.gossip, "--leave-timeout", "10m"];
    let mut agent = Agent::start("n2", &arguments);
    agent.wait_for("two alive", |table| count(table, "alive") == 2);
    silent.signal(Signal::STOP);
    agent.signal(Signal::TERM);
    agent.wait_for_status("/readyz", 503);
    agent.signal(Signal::TERM);
    assert_eq!(agent.wait_for_end().code(), Some(128 + 15));
}

/// One that stands still says nothing, and is ended for it.
#[test]
fn a_stopped_process_gives_no_sign_of_life() {
    let dir = Dir::new();
    let path = dir.data("notify");
    let manager = Manager::at(&SocketAddr::from_pathname(&path).expect("a path"));
    let agent = start(&path);
    manager.hear_until(|told| told == "WATCHDOG=1");
    agent.signal(Signal::STOP);
    let quiet = Duration::from_secs(3);
    manager.0.set_read_timeout(Some(quiet)).expect("a length");
    let mut buffer = [0; 64];
    // What was sent before it stood still.
    while manager.0.recv(&mut buffer).is_ok() {}
    manager.0.set_read_timeout(Some(BOUND)).expect("a length");
    agent.signal(Signal::CONT);
    manager.hear_until(|told| told == "WATCHDOG=1");
}

/// The unit with the program of this build in place of the installed one, which may not be there.
fn unit(dir: &Dir) -> String {
    let text = std::fs::read_to_string(repository(UNIT)).expect("readable");
    let here = text.replace("/usr/bin/rumord", env!("CARGO_BIN_EXE_rumord"));
    assert_ne!(here, text);
    let path = dir.data("rumord.service");
    std::fs::write(&path, here).expect("a fresh directory");
    path
}

#[test]
fn systemd_finds_nothing_wrong_with_the_unit() {
    if !has("systemd-analyze", "systemd") {
        return;
    }
    let dir = Dir::new();
    let arguments = ["verify", "--man=no", &unit(&dir)];
    let verified = run("systemd-analyze", &arguments, "");
    let said = String::from_utf8_lossy(&verified.stderr).into_owned();
    clean(&verified);
    let ours: Vec<&str> = said
        .lines()
        .filter(|line| line.contains("rumord"))
        .collect();
    assert!(ours.is_empty(), "{ours:?}");
}

#[test]
fn the_unit_leaves_little_exposed() {
    if !has("systemd-analyze", "systemd") {
        return;
    }
    let dir = Dir::new();
    let arguments = ["security", "--offline=yes", "--no-pager", &unit(&dir)];
    let said = clean(&run("systemd-analyze", &arguments, ""));
    let line = said
        .lines()
        .find(|line| line.contains("Overall exposure level"));
    let line = line.unwrap_or_else(|| panic!("no verdict in {said}"));
    let mut numbers = line
        .split_whitespace()
        .filter_map(|word| word.parse::<f64>().ok());
    let exposure = numbers.next_back().expect("a number");
    assert!(exposure < EXPOSURE_MAX, "{line}\n{said}");
}
