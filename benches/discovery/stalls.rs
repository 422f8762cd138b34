//! How often healthy hosts leave discovery because their agents stall, and how soon a frozen host
//! leaves it afterwards. Each program has a cluster for each kind of stall, and all run at once.
//!
//! Both a *stall* and a *freeze* stop an agent with SIGSTOP. A stall is brief, so its host counts as
//! healthy. A freeze lasts until the host has left discovery. A *steady* host never stalls.

use std::collections::BTreeSet;
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;
use serde_json::{Value, json};
use support::flags::Flags;
use support::{BOUND, poll};

use crate::clients::Http;
use crate::cluster::Cluster;
use crate::program::Program;
use crate::verdicts::Verdicts;

const AGENTS: usize = 8;
/// The agent that answers the queries. It is never stopped, and neither is Consul's server, agent 0.
const READER: usize = 1;
/// The agents that never stall, and those that do.
const STEADY: Range<usize> = 2..4;
const STALLING: Range<usize> = 4..AGENTS;

/// Time for gossip to settle before the stalls.
const SETTLING: Duration = Duration::from_secs(10);
/// The shortest freeze. rumord would take a shorter one for a stall, and no longer treat the host as
/// steady.
const FREEZE_MIN: Duration = Duration::from_secs(4);
/// The shortest time from the return of one frozen host to the next freeze.
const FREEZE_GAP_SECONDS: f64 = 2.0;
/// The probe period of the `lan` profile.
const PROBE_PERIOD_SECONDS: f64 = 1.0;

/// One stall of an agent, which begins `gap` after the previous one has ended.
struct Stall {
    gap: Duration,
    length: Duration,
}

/// How long and how frequent the stalls in one cluster are.
struct StallKind {
    length_ms: Range<u64>,
    mean_gap: Duration,
}

const KINDS: [StallKind; 2] = [
    StallKind {
        length_ms: 100..400,
        mean_gap: Duration::from_secs(5),
    },
    StallKind {
        length_ms: 800..1500,
        mean_gap: Duration::from_secs(15),
    },
];

const ROWS: [&str; 5] = [
    "Stalls",
    "Healthy hosts removed in the first half",
    "Healthy hosts removed in the second half",
    "A steady host freezes: out of discovery, median (worst), s",
    "A host that stalled freezes: out of discovery, median (worst), s",
];

/// The figures of one cluster.
type Column = [String; ROWS.len()];

/// Gives each program the same stalls, and prints a Markdown table for each kind.
pub fn compare(programs: &[Program], flags: &Flags) {
    let length = Duration::from_secs(flags.number("--stall-seconds", 180));
    let trials = flags.number("--stall-trials", 7).max(1);

    let mut clusters = Vec::new();
    for kind in &KINDS {
        for program in programs {
            clusters.push((kind, start_cluster(program, clusters.len() * AGENTS)));
        }
    }
    thread::sleep(SETTLING);

    eprintln!("stalling agents for {length:?}, and then freezing them");
    let columns: Vec<Column> = thread::scope(|scope| {
        let threads: Vec<_> = clusters
            .iter()
            .map(|(kind, cluster)| scope.spawn(move || measure(cluster, kind, length, trials)))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("the measurement succeeds"))
            .collect()
    });

    let titles: Vec<_> = programs.iter().map(Program::to_string).collect();
    for (kind, columns) in KINDS.iter().zip(columns.chunks(programs.len())) {
        let Range { start, end } = kind.length_ms;
        let gap = kind.mean_gap.as_secs();
        println!(
            "\n| {start} to {end} ms, about every {gap} s | {} |",
            titles.join(" | ")
        );
        println!("|---|{}", "--:|".repeat(titles.len()));
        for (row, label) in ROWS.iter().enumerate() {
            let cells: Vec<_> = columns.iter().map(|column| column[row].as_str()).collect();
            println!("| {label} | {} |", cells.join(" | "));
        }
    }
}

/// Starts agents that each offer an instance of one service, with their index as its ID.
fn start_cluster(program: &Program, offset: usize) -> Cluster {
    let (_, log) = Verdicts::listen();
    let mut cluster = Cluster::production(program, log);
    cluster.offset = offset;
    cluster.grow(AGENTS);

    for agent in 0..AGENTS {
        let definition = json!({"Name": "web", "ID": agent.to_string(), "Port": 80});
        cluster
            .http(agent)
            .put("/v1/agent/service/register", &definition.to_string());
    }
    Watcher::wait_for_all_hosts(&cluster);
    cluster
}

fn measure(cluster: &Cluster, kind: &StallKind, length: Duration, trials: usize) -> Column {
    let mut watcher = Watcher::wait_for_all_hosts(cluster);
    let mut stalls = 0;
    let mut removals_per_half = [0; 2];
    thread::scope(|scope| {
        let start = Instant::now();
        for agent in STALLING {
            let schedule = draw_schedule(kind, agent, length);
            stalls += schedule.len();
            scope.spawn(move || stall(cluster, agent, &schedule));
        }

        // The extra second catches a removal for the last stall.
        while start.elapsed() < length + Duration::from_secs(1) {
            let removed = watcher.await_change();
            let half = usize::from(start.elapsed() > length / 2);
            removals_per_half[half] += removed;
        }
    });

    // The hosts that stalled come first, while their stalls are recent.
    let stalled = time_freezes(cluster, STALLING, trials);
    let steady = time_freezes(cluster, STEADY, trials);
    let [first_half, second_half] = removals_per_half.map(|count| count.to_string());
    [stalls.to_string(), first_half, second_half, steady, stalled]
}

/// Draws an agent's stalls for the `total` time. They depend only on the arguments.
fn draw_schedule(kind: &StallKind, agent: usize, total: Duration) -> Vec<Stall> {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(agent as u64);
    let mut schedule = Vec::new();
    let mut elapsed = Duration::ZERO;
    loop {
        let gap = kind.mean_gap.mul_f64(rng.random_range(0.2..1.8));
        let length = Duration::from_millis(rng.random_range(kind.length_ms.clone()));
        elapsed += gap + length;
        if elapsed > total {
            return schedule;
        }
        schedule.push(Stall { gap, length });
    }
}

fn stall(cluster: &Cluster, agent: usize, schedule: &[Stall]) {
    for &Stall { gap, length } in schedule {
        thread::sleep(gap);
        cluster.signal(agent, Signal::STOP);
        thread::sleep(length);
        cluster.signal(agent, Signal::CONT);
    }
}

/// Freezes `agents` in turn, and formats the median and the worst time until one left discovery.
fn time_freezes(cluster: &Cluster, agents: Range<usize>, trials: usize) -> String {
    let origin = Instant::now();
    let mut times = Vec::new();
    for (trial, agent) in agents.cycle().take(trials).enumerate() {
        // Wait until the previous host is back. The offset then spreads the trials over the probe period.
        Watcher::wait_for_all_hosts(cluster);
        let wanted_phase = trial as f64 / trials as f64;
        let offset =
            (wanted_phase - origin.elapsed().as_secs_f64()).rem_euclid(PROBE_PERIOD_SECONDS);
        thread::sleep(Duration::from_secs_f64(FREEZE_GAP_SECONDS + offset));
        let mut watcher = Watcher::wait_for_all_hosts(cluster);

        let start = Instant::now();
        cluster.signal(agent, Signal::STOP);
        watcher.wait_until("the frozen host's removal", |offered| {
            !offered.contains(&agent)
        });
        times.push(start.elapsed().as_secs_f64());

        thread::sleep(FREEZE_MIN.saturating_sub(start.elapsed()));
        cluster.signal(agent, Signal::CONT);
    }

    times.sort_by(f64::total_cmp);
    format!("{:.2} ({:.2})", times[trials / 2], times[trials - 1])
}

/// Follows the service's healthy instances with blocking queries, as a proxy does.
struct Watcher {
    http: Http,
    /// The agents whose instances were in the latest response.
    offered: BTreeSet<usize>,
}

impl Watcher {
    /// Starts watching, and waits until all hosts are in discovery.
    fn wait_for_all_hosts(cluster: &Cluster) -> Self {
        let mut watcher = Watcher {
            http: cluster.http(READER),
            offered: BTreeSet::new(),
        };
        watcher.wait_until("all hosts", |offered| offered.len() == AGENTS);
        watcher
    }

    /// Waits up to a second for a change, and returns the number of hosts that it removed.
    fn await_change(&mut self) -> usize {
        let entries: Vec<Value> = poll("the healthy instances", || {
            let body = self
                .http
                .get_next("/v1/health/service/web?passing", Duration::from_secs(1))?;
            serde_json::from_slice(body).ok()
        });
        let owner = |entry: &Value| entry["Service"]["ID"].as_str()?.parse().ok();
        let latest: BTreeSet<usize> = entries.iter().filter_map(owner).collect();

        let removed = self.offered.difference(&latest).count();
        self.offered = latest;
        removed
    }

    fn wait_until(&mut self, what: &str, condition: impl Fn(&BTreeSet<usize>) -> bool) {
        let start = Instant::now();
        while !condition(&self.offered) {
            assert!(start.elapsed() < BOUND, "timed out waiting for {what}");
            self.await_change();
        }
    }
}
