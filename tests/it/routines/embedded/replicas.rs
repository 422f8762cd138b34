//! The steps of the embedded nodes' routines.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use rumord::{Node, TestNetwork};
use tokio::time::Instant;

use super::sampler;
use crate::routines::observer::{Exception, Excuse, Limits, Observer, Phase, Step};
use crate::routines::virtual_time::VirtualTime;

const SEEDS: u64 = 4;
const LIMITS: Limits = Limits {
    brief: Duration::from_secs(2),
    pause_tolerance: Duration::from_secs(5),
    overload: Duration::ZERO,
};

/// How a program ends its node.
#[derive(Clone, Copy, Debug)]
enum Ending {
    Leave,
    Exit,
}

/// The replicas of a program without a disk, which offer the service `web`. A new replica has the
/// addresses of all current ones as its join list, as with a headless service in Kubernetes.
pub struct Replicas<'a> {
    observer: Observer,
    time: &'a VirtualTime,
    network: TestNetwork,
    seed: u64,
    ending: Ending,
    /// The host of each replica.
    hosts: BTreeMap<String, String>,
    nodes: BTreeMap<String, Node>,
    starts: u16,
}

/// Runs a routine over several seeds, alternately with replicas that leave and with replicas that just exit.
/// It fails if the observer finds a fault.
pub fn routine(steps: impl Fn(&mut Replicas)) {
    support::cpu::background();
    let seeds = std::env::var("RUMORD_ROUTINE_SEEDS").map_or(SEEDS, |it| it.parse().unwrap());
    let runs = (1..=seeds).zip([Ending::Leave, Ending::Exit].into_iter().cycle());
    let failed = Vec::from_iter(runs.filter(|&(seed, ending)| !passes(seed, ending, &steps)));
    assert!(
        failed.is_empty(),
        "clients noticed the routine in {failed:?}"
    );
}

fn passes(seed: u64, ending: Ending, steps: impl Fn(&mut Replicas)) -> bool {
    VirtualTime::run(|time| {
        let mut replicas = Replicas {
            observer: Observer::new(LIMITS),
            time,
            network: TestNetwork::new(seed),
            seed,
            ending,
            hosts: BTreeMap::new(),
            nodes: BTreeMap::new(),
            starts: 0,
        };
        steps(&mut replicas);
        replicas.settle();
        for name in replicas.observer.running() {
            replicas.publish(&name);
        }
        // A false death would take this long to appear.
        replicas.idle(2 * LIMITS.pause_tolerance);
        replicas.observer.expect_no_problems();
        replicas.settle();
        replicas.observer.report().faults.is_empty()
    })
}

impl Replicas<'_> {
    /// Starts replicas at once, each at a new address, and waits until they are ready.
    pub fn start(&mut self, names: &[&str]) {
        for &name in names {
            self.hosts
                .insert(name.into(), format!("{name}-{}", self.starts));
        }
        self.start_in_place(names);
    }

    /// Like [`start`](Self::start), at the replicas' former addresses.
    pub fn start_in_place(&mut self, names: &[&str]) {
        let started = Instant::now();
        for &name in names {
            // The port tells this run's instance from that of an earlier run.
            self.starts += 1;
            let port = 8000 + self.starts;
            for step in [
                Step::Install,
                Step::Register("web", port),
                Step::Enter(Phase::Running),
            ] {
                self.observer.record(name, step);
            }
            let builder = self.network.node(&self.hosts[name]).name(name);
            let builder = builder.service("web", port).join(self.hosts.values());
            let node = self.time.complete(builder.spawn()).unwrap();
            tokio::spawn(sampler::run(
                self.observer.clone(),
                name.into(),
                node.clone(),
            ));
            self.nodes.insert(name.into(), node);
        }
        for &name in names {
            self.time.complete(self.nodes[name].wait_ready()).unwrap();
        }
        self.observer
            .record_command(format!("start {}", names.join(" ")), started);
    }

    /// Ends the processes of replicas at once. Their hosts stay in the join list.
    pub fn stop(&mut self, names: &[&str]) {
        let started = Instant::now();
        let tasks = Vec::from_iter(names.iter().map(|&name| {
            let node = self.nodes.remove(name).unwrap();
            tokio::spawn(self.ending.apply(self.observer.clone(), name.into(), node))
        }));
        for task in tasks {
            self.time.complete(task).unwrap();
        }
        self.observer
            .record_command(format!("stop {}", names.join(" ")), started);
    }

    /// Stops replicas for good.
    pub fn remove(&mut self, names: &[&str]) {
        self.stop(names);
        self.hosts.retain(|name, _| !names.contains(&name.as_str()));
    }

    /// Cuts the power of the replicas' hosts.
    pub fn switch_off(&mut self, names: &[&str]) {
        let started = Instant::now();
        for &name in names {
            let node = self.nodes.remove(name).unwrap();
            self.time.complete(self.network.crash(&node));
            self.observer.record(name, Step::Enter(Phase::Crashed));
        }
        self.observer
            .record_command(format!("switch off {}", names.join(" ")), started);
    }

    pub fn publish(&self, name: &str) {
        let (started, event) = (Instant::now(), self.observer.record_event(name));
        self.time
            .complete(self.nodes[name].send_event(&event, ""))
            .unwrap();
        self.observer
            .record_command(format!("{name}: publish {event}"), started);
    }

    /// Waits until every step so far has taken effect on every running replica.
    #[track_caller]
    pub fn settle(&self) {
        assert!(
            self.observer.settle(|time| self.idle(time)),
            "the cluster does not settle"
        );
    }

    pub fn idle(&self, time: Duration) {
        self.time.sleep(time);
    }

    pub fn excuse(&self, exception: Exception) -> Excuse {
        self.observer.excuse(exception)
    }
}

impl Ending {
    async fn apply(self, observer: Observer, name: String, node: Node) {
        match self {
            Ending::Leave => {
                observer.record(&name, Step::Enter(Phase::Leaving));
                node.leave().await.unwrap();
                observer.record(&name, Step::Enter(Phase::Stopped));
            }
            Ending::Exit => {
                // This takes no virtual time, so no peer can notice it before it is recorded.
                node.stop().await;
                observer.record(&name, Step::Enter(Phase::Crashed));
            }
        }
    }
}

/// Prints the first report of each ending, and that of every run that fails.
impl Drop for Replicas<'_> {
    fn drop(&mut self) {
        let report = self.observer.report();
        if self.seed <= 2 || thread::panicking() || !report.faults.is_empty() {
            println!("seed {}, {:?}:\n{report}", self.seed, self.ending);
        }
    }
}
