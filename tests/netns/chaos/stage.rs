//! The state of a running scenario.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rumord_scenario::{Check, Command, Expected, Fault, Kind, Timeline};
use rustix::process::Signal;
use support::{BOUND, SetOnDrop, netns};

use super::api;
use super::exhaustion::{NoPorts, slow_clients};
use super::keys::Keys;
use super::network::Network;
use super::node::Node;
use super::outages::Outages;

/// Timer resolution.
const TICK: Duration = Duration::from_millis(10);
/// Polling interval of checks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The pause before a command is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A running scenario.
pub struct Stage<'a> {
    pub timeline: &'a Timeline,
    pub keys: &'a Keys,
    /// Its nodes, n1 first.
    pub nodes: &'a [Node<'a>],
    pub network: Network<'a>,
    /// When the scenario began.
    begun: Mutex<Instant>,
    /// Time zero of the scenario's clock, which moves while that clock is held.
    zero: Mutex<Instant>,
    pub outages: Mutex<Outages>,
    /// Whether each of the timeline's faults has finished.
    finished: Vec<AtomicBool>,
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
        (timeline, keys): (&'a Timeline, &'a Keys),
        nodes: &'a [Node<'a>],
        network: Network<'a>,
    ) -> Self {
        Stage {
            timeline,
            keys,
            nodes,
            network,
            begun: Mutex::new(Instant::now()),
            zero: Mutex::new(Instant::now()),
            outages: Mutex::default(),
            finished: Vec::from_iter(timeline.faults.iter().map(|_| AtomicBool::new(false))),
            violations: Mutex::new(Vec::new()),
            agreements: Mutex::new(Vec::new()),
            over: AtomicBool::new(false),
        }
    }

    /// Resets time zero to now.
    pub fn begin(&self) {
        *lock(&self.begun) = Instant::now();
        *lock(&self.zero) = Instant::now();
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

    /// The real time since the beginning.
    pub fn running_time(&self) -> Duration {
        lock(&self.begun).elapsed()
    }

    /// The time on the scenario's clock.
    pub fn seconds(&self) -> f64 {
        self.elapsed().as_secs_f64()
    }

    fn elapsed(&self) -> Duration {
        lock(&self.zero).elapsed()
    }

    /// Sleeps until scenario time `at`, or the end of the run.
    pub fn wait_until(&self, at: Duration) {
        while self.elapsed() < at && !self.is_over() {
            thread::sleep(TICK);
        }
    }

    /// Runs a fault on its schedule.
    pub fn run_fault(&self, id: usize, fault: &Fault) {
        let _finished = SetOnDrop(&self.finished[id]);
        self.wait_until(fault.at);
        if self.is_over() {
            return;
        }
        println!("{:>6.1} s  {}", self.seconds(), fault.text);
        let place = lock(&self.outages).begin(fault);
        self.inject(id, fault);
        if fault.until.is_some() {
            lock(&self.outages).end(place);
            println!("{:>6.1} s  lifted {}", self.seconds(), fault.text);
        }
    }

    /// Injects a fault and lifts it when its time is over.
    fn inject(&self, id: usize, fault: &Fault) {
        let nodes = &*fault.nodes;
        match fault.kind {
            Kind::Stop {} => self.on_each(nodes, |node| self.stop(node, fault)),
            Kind::Kill(_) => self.on_each(nodes, |node| {
                let _restart = node.begin_restart();
                node.kill();
                self.start_again(node, fault);
            }),
            Kind::Leave {} => self.on_each(nodes, |node| {
                let _restart = node.begin_restart();
                if !node.leave() {
                    self.report_violation(format!("{} did not leave", node.name));
                }
                self.start_again(node, fault);
            }),
            Kind::DiskFull {} => self.on_each(nodes, |node| {
                node.disk().fill();
                self.wait_for_end_of(fault);
                node.disk().free();
            }),
            Kind::NoPorts {} => self.on_each(nodes, |node| {
                node.while_mute(|| {
                    node.inside(|| {
                        let ports = NoPorts::take();
                        self.wait_for_end_of(fault);
                        ports.release();
                    });
                });
            }),
            Kind::NoFiles {} => self.on_each(nodes, |node| {
                node.while_mute(|| {
                    let Some(before) = node.limit_files() else {
                        return self
                            .report_violation(format!("{} still takes connections", node.name));
                    };
                    self.wait_for_end_of(fault);
                    node.allow_files(before);
                });
            }),
            Kind::SlowClients { clients } => self.on_each(nodes, |node| {
                let is_over = || self.is_over() || fault.until <= Some(self.elapsed());
                node.inside(|| slow_clients(clients, is_over));
            }),
            _ => {
                self.network.begin(id, fault);
                self.wait_for_end_of(fault);
                if fault.until.is_some() {
                    self.network.end(id);
                }
            }
        }
    }

    /// Runs `work` on these nodes at the same time.
    fn on_each(&self, members: &[usize], work: impl Fn(&Node) + Sync) {
        let work = &work;
        thread::scope(|scope| {
            for &member in members {
                let node = &self.nodes[member];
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
        if fault.until.is_none() || self.is_over() {
            return;
        }
        let Kind::Kill(restart) = &fault.kind else {
            return node.start(None);
        };
        if !restart.keys.is_empty() {
            self.keys.write(&restart.keys, &node.key_file);
        }
        node.start(restart.uptime_ahead);
        if restart.outcast {
            node.expect_rejection();
        }
    }

    /// Retries a command until it gives the expected result.
    pub fn order(&self, Command { member, entry }: &Command) {
        self.wait_until(entry.at.0);
        let words = Vec::from_iter(entry.run.iter().map(|word| self.keys.text(word)));
        let node = &self.nodes[*member];
        let label = format!("`{}` on {}", entry.run.join(" "), node.name);
        while !self.is_over() {
            let (exit, output) = node.run(&words);
            if exit == Some(entry.exit) && output.contains(&entry.says) {
                println!("{:>6.1} s  done: {label}\n{output}", self.seconds());
                return self.write_keys(&entry.key_files);
            }
            if self.elapsed() > entry.at.0 + entry.within.0 {
                return self.report_violation(format!("{label} ended with {exit:?}: {output}"));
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
        if let Some(until) = fault.until {
            self.wait_until(until);
        }
    }

    /// Holds the scenario's clock at `at` until the faults that should have ended by then have finished. On a busy
    /// machine, restarts take longer than planned, and those of one node queue up. A hold of more than [`BOUND`] is a
    /// violation.
    fn wait_for_overdue_faults(&self, at: Duration) {
        // The tick covers the rounding of the scenario's times.
        let at = at + TICK;
        let hold = Instant::now();
        for (fault, finished) in self.timeline.faults.iter().zip(&self.finished) {
            let is_due = fault.until.is_some_and(|until| until <= at);
            while is_due && !finished.load(Ordering::Relaxed) {
                if hold.elapsed() > BOUND {
                    return self.report_violation(format!("{} is {BOUND:?} overdue", fault.text));
                }
                *lock(&self.zero) = Instant::now() - at;
                thread::sleep(TICK);
            }
        }
        let held = hold.elapsed();
        if held > POLL_INTERVAL {
            println!("{:>6.1} s  held the clock for {held:.1?}", self.seconds());
        }
    }

    /// Polls a check until it holds or times out.
    pub fn look(&self, check: &Check) {
        self.wait_until(check.at);
        let (label, deadline) = (&check.label, check.deadline.unwrap_or(check.at));
        if matches!(check.expected, Expected::Agreement {}) {
            self.wait_for_overdue_faults(check.at);
            return self.agree(deadline - check.at);
        }
        while !self.is_over() {
            let result = self.holds(check);
            let waited = self.elapsed().saturating_sub(check.at);
            let Err(shown) = result else {
                return println!("{:>6.1} s  {label} {waited:.1?}", self.seconds());
            };
            if self.elapsed() > deadline {
                return self.report_violation(format!("{}{label}: {shown}", check.location));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Evaluates a `status` or `shows` check. The error describes the actual state.
    fn holds(&self, check: &Check) -> Result<(), String> {
        let mut observers = check.observers.iter().map(|&member| &self.nodes[member]);
        match &check.expected {
            Expected::Status { status } => {
                let running = Vec::from_iter(observers.filter(|node| node.is_member()));
                if running.is_empty() {
                    return Err("no observer is running".to_owned());
                }
                for node in running {
                    let table = node.json("/v1/members").ok_or("no answer")?;
                    let members = check.members.iter().map(|&member| &self.nodes[member]);
                    for member in members.filter(|it| it.is_member() || !check.running_only) {
                        let shown = netns::status(&table, &member.name);
                        if shown != status.as_str() {
                            return Err(format!("{} shows {} {shown}", node.name, member.name));
                        }
                    }
                }
                Ok(())
            }
            Expected::Shows { path, text } => observers.try_for_each(|node| {
                let answer = node.inside(|| api::client().get(path)).ok_or("no answer")?;
                match answer.body.contains(text.as_str()) {
                    true => Ok(()),
                    false => Err(answer.body),
                }
            }),
            _ => unreachable!("only the simulator accepts the other checks"),
        }
    }

    /// Waits for convergence, and records a violation if that takes longer than `within`.
    pub fn agree(&self, within: Duration) {
        let begun = Instant::now();
        loop {
            let wrong = match self.all_agree() {
                Ok(()) => break,
                Err(wrong) => wrong,
            };
            if begun.elapsed() > within {
                return self.report_violation(format!("no agreement within {within:?}: {wrong}"));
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

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
