//! The steps of the agents' routines.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use std::{env, fs, thread};

use rustix::process::Signal;
use serde_json::json;
use support::cpu::Slots;
use support::tools::clean;
use support::{BOUND, Process, Run, binary, keygen};
use tokio::time::Instant;

use super::host::Host;
use crate::routines::observer::{Exception, Excuse, Limits, Observer, Phase, Step};

/// The agents' timeouts, and the limits that suit them.
struct Timing {
    settings: &'static str,
    limits: Limits,
}

/// A busy machine stays far below the limit, and an agent that waits for a timeout far exceeds it.
/// The long probe timeouts keep a slow agent from being suspected.
const PATIENT: Timing = Timing {
    settings: "leave_timeout = '20s'\npause_tolerance = '20s'\n\
               ack_timeout = '250ms'\nrelay_timeout = '500ms'",
    limits: Limits {
        brief: Duration::from_secs(8),
        pause_tolerance: Duration::from_secs(20),
        overload: Duration::from_secs(8),
    },
};

/// The default settings, for measurements on an idle machine.
const DEFAULT: Timing = Timing {
    settings: "profile = 'lan'",
    limits: Limits {
        brief: Duration::from_secs(3),
        pause_tolerance: Duration::from_secs(5),
        overload: Duration::ZERO,
    },
};

/// Hosts whose agents have a gossip key and a data directory. A host exists from its first mention,
/// and offers the service `web`.
pub struct Fleet {
    observer: Observer,
    timing: Timing,
    hosts: BTreeMap<String, Host>,
    join: Vec<String>,
    key: String,
}

/// Runs a routine, and fails if the observer finds a fault.
pub fn routine(steps: impl FnOnce(&mut Fleet)) {
    static FLEETS: Slots = Slots::new(6);
    let _slot = FLEETS.acquire();
    let timing = if measurements().is_some() {
        DEFAULT
    } else {
        PATIENT
    };
    let mut fleet = Fleet {
        observer: Observer::new(timing.limits),
        timing,
        hosts: BTreeMap::new(),
        join: Vec::new(),
        key: keygen(),
    };
    steps(&mut fleet);
    fleet.settle();
    for name in fleet.observer.running() {
        fleet.publish(&name);
    }
    fleet.observer.expect_no_problems();
    fleet.settle();
    assert!(
        fleet.observer.report().faults.is_empty(),
        "clients noticed the routine"
    );
}

/// The directory in which `tests/compare-routines` collects the results.
fn measurements() -> Option<PathBuf> {
    env::var_os("RUMORD_ROUTINE_MEASUREMENTS").map(PathBuf::from)
}

/// Settings, which take effect at a host's next start or reload.
impl Fleet {
    /// Sets the join list of all hosts.
    pub fn set_seeds(&mut self, names: &[&str]) {
        self.join = names
            .iter()
            .map(|it| self.host(it).gossip_address())
            .collect();
    }

    pub fn set_flags(&mut self, name: &str, flags: &[&str]) {
        self.host(name).flags = flags.iter().map(|&it| it.into()).collect();
    }

    pub fn set_program(&mut self, name: &str, program: &str) {
        self.host(name).program = program.into();
    }

    pub fn set_services(&mut self, name: &str, services: &[(&'static str, u16)]) {
        let former = std::mem::replace(&mut self.host(name).services, services.into());
        for &(service, port) in former.iter().filter(|it| !services.contains(it)) {
            self.observer.record(name, Step::Withdraw(service, port));
        }
        for &(service, port) in services {
            self.observer.record(name, Step::Register(service, port));
        }
    }

    pub fn issue_certificate(&mut self, name: &str) {
        self.host(name).issue_certificate();
    }

    pub fn dns_address(&mut self, name: &str) -> String {
        self.host(name).dns_address()
    }

    pub fn http_address(&mut self, name: &str) -> String {
        self.host(name).agent().http.clone()
    }

    /// Discards a machine. The next host of this name has a new address and an empty disk.
    pub fn discard(&mut self, name: &str) {
        self.hosts.remove(name);
    }
}

/// Starts and stops. A step with several hosts acts on all of them at once.
impl Fleet {
    /// Starts agents, and waits until they listen.
    pub fn start(&mut self, names: &[&str]) {
        for name in names {
            self.write_settings(name);
        }
        self.at_once("start", names, Host::start);
    }

    /// Sends SIGTERM, and waits for the exits.
    pub fn stop(&mut self, names: &[&str]) {
        self.at_once("stop", names, Host::stop);
    }

    pub fn reboot(&mut self, name: &str) {
        self.stop(&[name]);
        self.start(&[name]);
    }

    /// Restarts agents as `systemctl restart` does.
    pub fn restart(&mut self, names: &[&str]) {
        self.at_once("restart", names, |host| {
            host.announce_restart();
            host.launch();
        });
    }

    /// The first half of [`restart`](Self::restart), which ends the processes.
    pub fn announce_restart(&mut self, names: &[&str]) {
        self.at_once("announce a restart of", names, Host::announce_restart);
    }

    /// The second half of [`restart`](Self::restart), which starts new processes.
    pub fn resume(&mut self, names: &[&str]) {
        self.at_once("start", names, Host::launch);
    }

    /// Runs `rumord restart`.
    pub fn restart_in_place(&mut self, name: &str) {
        self.host(name).enter(Phase::Restarting);
        self.command(name, "restart");
        self.host(name).enter(Phase::Running);
    }

    pub fn kill(&mut self, name: &str) {
        self.at_once("kill", &[name], |host| host.crash(Signal::KILL));
    }

    /// Freezes the agent, which then answers nothing, like a host without power.
    pub fn switch_off(&mut self, name: &str) {
        self.at_once("switch off", &[name], |host| host.crash(Signal::STOP));
    }
}

/// Commands.
impl Fleet {
    /// Runs a client command, which must succeed.
    pub fn command(&mut self, name: &str, line: &str) {
        self.command_with_input(name, line, "");
    }

    /// Starts a command that takes its connection from the host's settings. Its output is piped.
    pub fn spawn(&mut self, name: &str, line: &str) -> Process {
        let mut command = binary::command();
        command
            .args(line.split(' '))
            .args(["--config", &self.host(name).settings_path()]);
        Process::spawn_logged(line, command.stdout(Stdio::piped()))
    }

    pub fn publish(&mut self, name: &str) {
        let (started, event) = (Instant::now(), self.observer.record_event(name));
        let body = json!({ "name": event }).to_string();
        let answer = self
            .host(name)
            .client(BOUND)
            .post("/v1/events", &body)
            .unwrap();
        assert_eq!(answer.status, 201, "{}", answer.body);
        self.observer
            .record_command(format!("{name}: publish {event}"), started);
    }

    /// Registers a persistent instance.
    pub fn add(&mut self, name: &str, service: &str, port: u16) {
        self.observer.record(name, Step::Register(service, port));
        self.command(
            name,
            &format!("service add {service} --id {service}-{port} --port {port} --persist"),
        );
    }

    pub fn drain(&mut self, name: &str, service: &str, port: u16) {
        self.observer.record(name, Step::Withdraw(service, port));
        self.command(name, &format!("service disable {service}-{port}"));
    }

    pub fn undrain(&mut self, name: &str, service: &str, port: u16) {
        self.observer.record(name, Step::Register(service, port));
        self.command(name, &format!("service enable {service}-{port}"));
    }

    /// Starts a maintenance window on a host whose services are all in its settings.
    pub fn begin_maintenance(&mut self, name: &str) {
        for (service, port) in self.host(name).services.clone() {
            self.observer.record(name, Step::Withdraw(service, port));
        }
        self.command(name, "maintenance on --for 1h");
    }

    pub fn end_maintenance(&mut self, name: &str) {
        for (service, port) in self.host(name).services.clone() {
            self.observer.record(name, Step::Register(service, port));
        }
        self.command(name, "maintenance off");
    }

    /// Registers an instance with a TTL check, and reports it as passing.
    pub fn add_checked(&mut self, name: &str, service: &str, port: u16) {
        self.command(
            name,
            &format!("service add {service} --id {service}-{port} --port {port} --check-ttl 1h"),
        );
        self.pass_check(name, service, port);
    }

    pub fn pass_check(&mut self, name: &str, service: &str, port: u16) {
        self.observer.record(name, Step::Register(service, port));
        self.command(name, &format!("service report {service}-{port} passing"));
    }

    pub fn fail_check(&mut self, name: &str, service: &str, port: u16) {
        self.observer.record(name, Step::Withdraw(service, port));
        self.command(name, &format!("service report {service}-{port} critical"));
    }

    pub fn remove(&mut self, name: &str, service: &str, port: u16) {
        self.observer.record(name, Step::Withdraw(service, port));
        self.command(name, &format!("service remove {service}-{port}"));
    }

    pub fn reload(&mut self, name: &str) {
        self.write_settings(name);
        self.command(name, "reload");
    }

    /// Replaces the gossip key as docs/recipes/encryption.md describes, with commands on the host `name`.
    pub fn rotate_key(&mut self, name: &str) {
        let new = keygen();
        let old = std::mem::replace(&mut self.key, new.clone());
        self.command_with_input(name, "keys install -", &new);
        self.command_with_input(name, "keys use -", &new);
        for host in self.hosts.values() {
            host.write_key(&new);
        }
        self.command_with_input(name, "keys remove -", &old);
    }
}

/// Waits and expectations.
impl Fleet {
    /// Waits until every step so far has taken effect on every running agent.
    #[track_caller]
    pub fn settle(&self) {
        assert!(
            self.observer.settle(thread::sleep),
            "the cluster does not settle"
        );
    }

    /// Lets time pass. This is for delays that are part of the routine, never for a result.
    pub fn idle(&self, seconds: u64) {
        thread::sleep(Duration::from_secs(seconds));
    }

    pub fn excuse(&self, exception: Exception) -> Excuse {
        self.observer.excuse(exception)
    }

    /// Expects a stopped host to start in a separate cluster.
    pub fn expect_in_cluster(&mut self, name: &str, cluster: &str) {
        self.host(name);
        self.observer.record(name, Step::MoveTo(cluster));
    }
}

impl Fleet {
    fn host(&mut self, name: &str) -> &mut Host {
        if !self.hosts.contains_key(name) {
            self.hosts
                .insert(name.into(), Host::new(name, &self.observer));
            self.set_services(name, &[("web", 80)]);
        }
        self.hosts.get_mut(name).unwrap()
    }

    fn write_settings(&mut self, name: &str) {
        self.host(name);
        self.hosts[name].write_settings(&self.join, &self.key, self.timing.settings);
    }

    fn at_once(&mut self, verb: &str, names: &[&str], action: fn(&mut Host)) {
        let (started, command) = (Instant::now(), format!("{verb} {}", names.join(" ")));
        assert!(
            names.iter().all(|&it| self.hosts.contains_key(it)),
            "{command}: no such host"
        );
        thread::scope(|scope| {
            for (name, host) in &mut self.hosts {
                if names.contains(&name.as_str()) {
                    scope.spawn(move || action(host));
                }
            }
        });
        self.observer.record_command(command, started);
    }

    fn command_with_input(&mut self, name: &str, line: &str, input: &str) {
        let (started, mut command) = (Instant::now(), binary::command());
        command
            .args(line.split(' '))
            .args(self.host(name).connection_flags());
        clean(&command.run_with_input(input.as_bytes()));
        self.observer
            .record_command(format!("{name}: {line}"), started);
    }
}

/// Prints the report, even if a step has failed.
impl Drop for Fleet {
    fn drop(&mut self) {
        let report = self.observer.report();
        self.hosts.values_mut().for_each(Host::stop_sampling);
        self.hosts.values_mut().for_each(Host::freeze);

        println!("{report}");
        if let Some(dir) = measurements() {
            let result = if thread::panicking() {
                "FAILED"
            } else {
                "passed"
            };
            let file = dir.join(thread::current().name().expect("the test has a name"));
            fs::write(file, format!("result\t{result}\n{}", report.table())).unwrap();
        }
    }
}
