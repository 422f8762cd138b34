//! The state of a running scenario.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use support::netns;

use super::api;
use super::exhaustion::{NoPorts, slow_clients};
use super::keys::Keys;
use super::network::Network;
use super::node::Node;
use super::outages::Outages;
use super::scenario::{Check, Command, Expected, Fault, Kind, Scenario, number};

/// Timer resolution.
const TICK: Duration = Duration::from_millis(10);
/// Polling interval of checks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The pause before a command is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A running scenario.
pub struct Stage<'a> {
    pub scenario: &'a Scenario,
    pub keys: &'a Keys,
    /// Its nodes, n1 first.
    pub nodes: &'a [Node<'a>],
    pub network: Network<'a>,
    /// Time zero of the scenario.
    begun: Mutex<Instant>,
    pub outages: Mutex<Outages>,
    /// Violated expectations.
    violations: Mutex<Vec<String>>,
    /// The measured convergence times.
    pub agreements: Mutex<Vec<Duration>>,
    over: AtomicBool,
}

/// Ends the run on drop, so that no thread keeps waiting after a panic.
pub struct Ending<'a>(pub &'a Stage<'a>);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.over.store(true, Ordering::Relaxed);
    }
}

impl<'a> Stage<'a> {
    pub fn new(
        (scenario, keys): (&'a Scenario, &'a Keys),
        nodes: &'a [Node<'a>],
        network: Network<'a>,
    ) -> Self {
        Stage {
            scenario,
            keys,
            nodes,
            network,
            begun: Mutex::new(Instant::now()),
            outages: Mutex::new(Outages::new(&scenario.memory)),
            violations: Mutex::new(Vec::new()),
            agreements: Mutex::new(Vec::new()),
            over: AtomicBool::new(false),
        }
    }

    /// Resets time zero to now.
    pub fn begin(&self) {
        *lock(&self.begun) = Instant::now();
        lock(&self.agreements).clear();
    }

    /// Whether the run has ended.
    pub fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    /// Records a violated expectation.
    pub fn report_violation(&self, what: String) {
        println!("{:>6.1} s  VIOLATION: {what}", self.seconds());
        lock(&self.violations).push(what);
    }

    pub fn violations(&self) -> Vec<String> {
        lock(&self.violations).clone()
    }

    /// Seconds since the beginning.
    pub fn seconds(&self) -> f64 {
        lock(&self.begun).elapsed().as_secs_f64()
    }

    /// Sleeps until scenario time `at`, or the end of the run.
    pub fn wait_until(&self, at: f64) {
        while self.seconds() < at && !self.is_over() {
            thread::sleep(TICK);
        }
    }

    /// Runs a fault on its schedule.
    pub fn run_fault(&self, id: usize, fault: &Fault) {
        self.wait_until(fault.at);
        if self.is_over() {
            return;
        }
        println!("{:>6.1} s  {fault}", self.seconds());
        let place = lock(&self.outages).begin(fault);
        self.inject(id, fault);
        if fault.length.is_some() {
            lock(&self.outages).end(place);
        }
    }

    /// Injects a fault and lifts it when its time is over.
    fn inject(&self, id: usize, fault: &Fault) {
        match &fault.kind {
            Kind::Stop { nodes } => self.on_each(nodes, |node| self.stop(node, fault)),
            Kind::Kill { nodes, .. } => self.on_each(nodes, |node| {
                let _restart = node.begin_restart();
                node.kill();
                self.start_again(node, fault);
            }),
            Kind::Leave { nodes } => self.on_each(nodes, |node| {
                let _restart = node.begin_restart();
                if !node.leave() {
                    self.report_violation(format!("{} did not leave", node.name));
                }
                self.start_again(node, fault);
            }),
            Kind::DiskFull { nodes } => self.on_each(nodes, |node| {
                node.disk().fill();
                self.wait_for_end_of(fault);
                node.disk().free();
            }),
            Kind::NoPorts { nodes } => self.on_each(nodes, |node| {
                node.while_mute(|| {
                    node.inside(|| {
                        let ports = NoPorts::take();
                        self.wait_for_end_of(fault);
                        ports.release();
                    });
                });
            }),
            Kind::NoFiles { nodes } => self.on_each(nodes, |node| {
                node.while_mute(|| {
                    let Some(before) = node.limit_files() else {
                        return self
                            .report_violation(format!("{} still takes connections", node.name));
                    };
                    self.wait_for_end_of(fault);
                    node.allow_files(before);
                });
            }),
            Kind::SlowClients { nodes, clients } => self.on_each(nodes, |node| {
                let is_over = || self.is_over() || self.seconds() >= end_of(fault);
                node.inside(|| slow_clients(*clients, is_over));
            }),
            network => {
                self.network.begin(id, network);
                self.wait_for_end_of(fault);
                if fault.length.is_some() {
                    self.network.end(id);
                }
            }
        }
    }

    /// Runs `work` on these nodes at the same time.
    fn on_each(&self, names: &[String], work: impl Fn(&Node) + Sync) {
        let work = &work;
        thread::scope(|scope| {
            for name in names {
                let node = &self.nodes[number(name) - 1];
                scope.spawn(move || work(node));
            }
        });
    }

    fn stop(&self, node: &Node, fault: &Fault) {
        node.while_mute(|| {
            node.signal(Signal::STOP);
            self.wait_for_end_of(fault);
            node.signal(Signal::CONT);
        });
    }

    /// Starts a node again at the end of `fault`, if that ends.
    fn start_again(&self, node: &Node, fault: &Fault) {
        self.wait_for_end_of(fault);
        if fault.length.is_none() || self.is_over() {
            return;
        }
        let Kind::Kill {
            uptime_ahead,
            keys,
            outcast,
            ..
        } = &fault.kind
        else {
            return node.start(None);
        };
        if !keys.is_empty() {
            self.keys.write(keys, &node.key_file);
        }
        node.start(*uptime_ahead);
        if *outcast {
            node.expect_rejection();
        }
    }

    /// Retries a command until it gives the expected result.
    pub fn order(&self, command: &Command) {
        self.wait_until(command.at);
        let words = command.run.iter().map(|word| self.keys.text(word));
        let words: Vec<&str> = words.collect();
        while !self.is_over() {
            let (exit, output) = self.nodes[number(&command.on) - 1].run(&words);
            let wanted = command.says.as_deref().unwrap_or_default();
            if exit == Some(command.exit) && output.contains(wanted) {
                println!("{:>6.1} s  done: {command}\n{output}", self.seconds());
                return self.write_keys(&command.key_files);
            }
            if self.seconds() > command.at + command.within {
                return self.report_violation(format!("{command} ended with {exit:?}: {output}"));
            }
            thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Writes all nodes' key files, unless `keys` is empty.
    fn write_keys(&self, keys: &[String]) {
        if !keys.is_empty() {
            let files = self.nodes.iter().map(|node| &node.key_file);
            files.for_each(|file| self.keys.write(keys, file));
        }
    }

    fn wait_for_end_of(&self, fault: &Fault) {
        // Do not wait for a fault that lasts to the end of the run.
        if let Some(length) = fault.length {
            self.wait_until(fault.at + length);
        }
    }

    /// Polls a check until it holds or times out.
    pub fn look(&self, check: &Check) {
        self.wait_until(check.at);
        if matches!(check.what, Expected::Agreement) {
            return self.agree(check.within);
        }
        while !self.is_over() {
            let Err(shown) = self.holds(&check.what) else {
                return println!("{:>6.1} s  holds: {check}", self.seconds());
            };
            if self.seconds() > check.at + check.within {
                return self.report_violation(format!("{check} never held: {shown}"));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Evaluates a condition. The error describes the actual state.
    fn holds(&self, what: &Expected) -> Result<(), String> {
        match what {
            Expected::Agreement => self.all_agree(),
            Expected::Status { on, member, status } => {
                let asked = self.nodes.iter().filter(|node| match on {
                    Some(name) => node.name == *name,
                    None => node.is_member(),
                });
                for node in asked {
                    let table = node.json("/v1/members").ok_or("no answer")?;
                    let shown = netns::status(&table, member);
                    if shown != *status {
                        return Err(format!("{} shows {member} {shown}", node.name));
                    }
                }
                Ok(())
            }
            Expected::Shows { on, path, text } => {
                let node = &self.nodes[number(on) - 1];
                let body = node
                    .inside(|| api::client().get(path))
                    .ok_or("no answer")?
                    .body;
                match body.contains(text.as_str()) {
                    true => Ok(()),
                    false => Err(body),
                }
            }
        }
    }

    /// Waits for convergence, and records a violation after `within` seconds.
    pub fn agree(&self, within: f64) {
        let begun = Instant::now();
        loop {
            let wrong = match self.all_agree() {
                Ok(()) => break,
                Err(wrong) => wrong,
            };
            if begun.elapsed().as_secs_f64() > within {
                return self.report_violation(format!("no agreement within {within} s: {wrong}"));
            }
            if self.is_over() {
                return;
            }
            thread::sleep(POLL_INTERVAL);
        }
        let took = begun.elapsed();
        println!("{:>6.1} s  all agree after {took:.2?}", self.seconds());
        lock(&self.agreements).push(took);
        self.nodes.iter().for_each(Node::mark_joined);
    }

    /// Checks that every running node reports convergence, lists exactly the running nodes as
    /// alive, and lists no unknown member.
    fn all_agree(&self) -> Result<(), String> {
        for node in self.nodes.iter().filter(|node| node.is_member()) {
            let name = &node.name;
            let table = node
                .json("/v1/members")
                .ok_or(format!("{name} is silent"))?;
            for row in table["members"].as_array().into_iter().flatten() {
                let (member, status) = (&row["name"], &row["status"]);
                let known = self
                    .nodes
                    .iter()
                    .find(|other| *member == other.name.as_str());
                let known = known.ok_or(format!("{name} lists an unknown member: {row}"))?;
                if known.is_member() != (status == "alive") {
                    return Err(format!("{name} shows {member} {status}"));
                }
            }
            let listed = table["counts"]["alive"].as_u64();
            let running = self.nodes.iter().filter(|node| node.is_member()).count();
            if listed != Some(running as u64) {
                return Err(format!("{name} shows {listed:?} alive of {running}"));
            }
            let agreement = node.json("/v1/agreement?wait=2s");
            if agreement
                .as_ref()
                .is_none_or(|all| all["converged"] != true)
            {
                return Err(format!("{name}: {}", agreement.unwrap_or_default()));
            }
        }
        Ok(())
    }
}

fn end_of(fault: &Fault) -> f64 {
    fault
        .length
        .map_or(f64::INFINITY, |length| fault.at + length)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
