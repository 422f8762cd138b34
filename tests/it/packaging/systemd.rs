//! Service manager notifications and the systemd unit.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Instant;

use rustix::process::Signal;
use support::tools::{clean, repository, require, run};
use support::{Agent, BOUND, Cluster, Dir, Starting, binary, poll};

const UNIT: &str = "config/systemd/rumord.service";
/// Limit for the `systemd-analyze security` score, which ranges from 0 (safest) to 10.
const EXPOSURE_MAX: f64 = 3.0;

/// A mock service manager.
struct Manager(UnixDatagram);

impl Manager {
    fn at(address: &SocketAddr) -> Self {
        let socket = UnixDatagram::bind_addr(address).unwrap();
        socket.set_read_timeout(Some(BOUND)).unwrap();
        Manager(socket)
    }

    /// Receives the next notification.
    fn receive(&self) -> String {
        let mut buffer = [0; 4096];
        let bytes = self.0.recv(&mut buffer).unwrap();
        String::from_utf8(buffer[..bytes].to_vec()).unwrap()
    }

    /// Returns the first notification that satisfies `wanted`, and those before it.
    fn receive_until(&self, wanted: impl Fn(&str) -> bool) -> (String, Vec<String>) {
        let start = Instant::now();
        let mut before = Vec::new();
        while start.elapsed() < BOUND {
            let message = self.receive();
            if wanted(&message) {
                return (message, before);
            }
            before.push(message);
        }
        panic!("timed out after receiving {before:?}");
    }
}

/// Starts an agent under a manager that listens at `name`.
fn start(name: &str) -> Agent {
    let socket = format!("NOTIFY_SOCKET={name}");
    // Ping only every 1.5 s, because the kernel queues just ten datagrams for a slow reader.
    let wrapper = ["env", &socket, "WATCHDOG_USEC=3000000"];
    Starting::spawn_by(&wrapper, "n1", &[]).ready()
}

fn check_lifecycle(manager: &Manager, mut agent: Agent) {
    let (_, before) = manager.receive_until(|message| message == "READY=1");
    assert!(before.is_empty(), "{before:?}");
    let status =
        |message: &str| message == "STATUS=ready as n1; 1 alive, 0 suspect, 0 dead, 0 left";
    manager.receive_until(status);
    for _ in 0..2 {
        manager.receive_until(|message| message == "WATCHDOG=1");
    }
    agent.signal(Signal::HUP);
    let (reloading, _) = manager.receive_until(|message| message.starts_with("RELOADING=1\n"));
    let microseconds = reloading.split_once("MONOTONIC_USEC=").unwrap().1;
    assert!(microseconds.parse::<u64>().is_ok_and(|time| time > 0));
    manager.receive_until(|message| message == "READY=1");
    manager.receive_until(|message| message == "WATCHDOG=1");
    agent.signal(Signal::TERM);
    manager.receive_until(|message| message.starts_with("STOPPING=1\n"));
    assert_eq!(agent.wait_for_end().code(), Some(0));
}

#[test]
fn manager_is_notified_of_readiness_liveness_reload_and_shutdown() {
    let dir = Dir::new();
    let path = dir.path("notify");
    let manager = Manager::at(&SocketAddr::from_pathname(&path).unwrap());
    check_lifecycle(&manager, start(&path));
}

#[test]
fn status_line_shows_a_failed_reload_until_one_succeeds() {
    let dir = Dir::new();
    let path = dir.path("notify");
    let manager = Manager::at(&SocketAddr::from_pathname(&path).unwrap());
    let wrapper = ["env", &format!("NOTIFY_SOCKET={path}")];
    let config = dir.write("rumord.toml", "log_level = 'off'");
    let agent = Starting::spawn_by(&wrapper, "n1", &["--config", &config]).ready();
    for (text, fails) in [("nonsense", true), ("log_level = 'off'", false)] {
        dir.write("rumord.toml", text);
        agent.signal(Signal::HUP);
        manager.receive_until(|message| {
            message.starts_with("STATUS=") && message.contains("; reload failed: ") == fails
        });
    }
}

#[test]
fn log_lines_have_priorities_only_if_stderr_is_the_journal() {
    for (stream, expected) in [("log", ["<6>{", "<3>{"]), ("other", ["{", "{"])] {
        let dir = Dir::new();
        let [log, _] = ["log", "other"].map(|name| dir.write(name, ""));
        let stream = dir.path(stream);
        let script = format!("JOURNAL_STREAM=$(stat -c %d:%i {stream}) exec \"$@\" 2>{log}");
        let config = dir.write("rumord.toml", "# valid");
        let wrapper = ["sh", "-c", &script, "sh"];
        let agent = Starting::spawn_by(&wrapper, "n1", &["--config", &config]).ready();
        dir.write("rumord.toml", "nonsense");
        agent.signal(Signal::HUP);
        for (message, prefix) in ["agent started", "reload failed"].into_iter().zip(expected) {
            let line = poll(message, || {
                let text = std::fs::read_to_string(&log).unwrap();
                text.lines()
                    .find(|line| line.contains(message))
                    .map(String::from)
            });
            assert!(line.starts_with(prefix), "{line}");
        }
    }
}

/// After `STOPPING=1` the manager would kill the process.
#[test]
fn a_restart_over_http_is_a_reload_to_the_manager() {
    let dir = Dir::new();
    let path = dir.path("notify");
    let manager = Manager::at(&SocketAddr::from_pathname(&path).unwrap());
    let wrapper = ["env", &format!("NOTIFY_SOCKET={path}")];
    let agent = Starting::spawn_by(&wrapper, "n1", &["--data-dir", &dir.path("data")]).ready();
    manager.receive_until(|message| message == "READY=1");
    assert_eq!(agent.post("/v1/restart", "{}").unwrap().status, 202);
    let (_, before) = manager.receive_until(|message| message == "READY=1");
    let was_sent = |state| before.iter().any(|message| message.starts_with(state));
    assert!(
        was_sent("RELOADING=1") && !was_sent("STOPPING=1"),
        "{before:?}"
    );
}

#[test]
fn a_manager_may_listen_under_an_abstract_name() {
    let name = format!("rumord-test-{}", std::process::id());
    let manager = Manager::at(&SocketAddr::from_abstract_name(&name).unwrap());
    check_lifecycle(&manager, start(&format!("@{name}")));
}

#[test]
fn missing_notify_socket_does_not_block_the_agent() {
    let mut agent = start("/nowhere/notify");
    agent.signal(Signal::TERM);
    assert_eq!(agent.wait_for_end().code(), Some(0));
}

/// A second signal interrupts a leave that is waiting for an unresponsive member.
#[test]
fn a_second_signal_ends_the_agent_at_once() {
    let flags = ["--leave-timeout=10m", "--pause-tolerance=5m"];
    let [silent, mut agent] = Cluster::new(&flags).start();
    silent.signal(Signal::STOP);
    agent.signal(Signal::TERM);
    agent.wait_for_status("/readyz", 503);
    agent.signal(Signal::TERM);
    assert_eq!(agent.wait_for_end().code(), Some(128 + 15));
}

/// Writes a copy of the unit that runs the binary under test.
fn unit(dir: &Dir) -> String {
    let text = std::fs::read_to_string(repository(UNIT)).unwrap();
    let here = text.replace("/usr/bin/rumord", binary::path());
    assert_ne!(here, text);
    let path = dir.path("rumord.service");
    std::fs::write(&path, here).unwrap();
    path
}

#[test]
#[ignore = "needs systemd-analyze"]
fn unit_passes_systemd_verification() {
    require("systemd-analyze");
    let dir = Dir::new();
    let arguments = ["verify", "--man=no", &unit(&dir)];
    let verified = run("systemd-analyze", &arguments, "");
    let output = String::from_utf8_lossy(&verified.stderr).into_owned();
    clean(&verified);
    let ours: Vec<&str> = output
        .lines()
        .filter(|line| line.contains("rumord"))
        .collect();
    assert!(ours.is_empty(), "{ours:?}");
}

#[test]
#[ignore = "needs systemd-analyze"]
fn unit_has_a_low_exposure_score() {
    require("systemd-analyze");
    let dir = Dir::new();
    let arguments = ["security", "--offline=yes", "--no-pager", &unit(&dir)];
    let output = clean(&run("systemd-analyze", &arguments, ""));
    let line = output
        .lines()
        .find(|line| line.contains("Overall exposure level"));
    let line = line.unwrap_or_else(|| panic!("no verdict in {output}"));
    let mut numbers = line
        .split_whitespace()
        .filter_map(|word| word.parse::<f64>().ok());
    let exposure = numbers.next_back().unwrap();
    assert!(exposure < EXPOSURE_MAX, "{line}\n{output}");
}
