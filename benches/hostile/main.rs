//! Floods one of three agents with invalid packets and checks that the cluster is unaffected.
//!
//! `cargo bench --bench hostile` starts the agents on loopback and sends `--packets` (1,000,000)
//! mutated messages. It then sends garbage for `--seconds` (20) at `--rate` (100,000) packets a
//! second, from one host and from 250, and again at half the rate with `--silent` (20) dead
//! members. `--sealed` enables encryption. The exit code is 1 unless:
//!
//! - the members in the table stay as they are, and nobody is declared dead;
//! - the resident memory of the flooded agent grows by less than 2 MiB;
//! - at most 5 % of pings are late or unanswered (more suggests CPU starvation or a small
//!   `net.core.rmem_max`);
//! - HTTP p99 latency stays within 200 ms.

#[path = "../../fuzz/src/lib.rs"]
#[allow(dead_code, reason = "the fuzz targets use more of it")]
mod cases;
mod payload;
mod trial;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use rumord::internals::daemon::keyring;
use rumord::internals::member::Keyring;
use support::flags::Flags;
use support::flood::Flood;
use support::{Agent, Cluster, Dir, count, key_file};

use trial::Trial;

/// Benchmark parameters.
struct Plan {
    packets: u64,
    rate: u64,
    seconds: u64,
    /// The number of dead members during the last flood.
    silent: u64,
    seed: u64,
    /// Whether gossip is encrypted.
    sealed: bool,
}

impl Plan {
    /// Reads the parameters from the command line.
    fn from_flags(flags: &Flags) -> Self {
        Plan {
            packets: flags.number("--packets", 1_000_000),
            rate: flags.number("--rate", 100_000).max(1),
            seconds: flags.number("--seconds", 20),
            silent: flags.number("--silent", 20),
            seed: flags.number("--seed", 1),
            sealed: flags.has("--sealed"),
        }
    }
}

fn main() -> ExitCode {
    let plan = Plan::from_flags(&Flags::given());

    let dir = Dir::new();
    let key = keyring::new_key().expect("generate a key");
    let file = key_file(&dir, "keys", &[&keyring::key_text(&key)]);
    let flags = ["--key-file", &file];
    let cluster = Cluster::within(dir, if plan.sealed { &flags } else { &[] });
    let ring = Keyring::of_file(&[key]).expect("one key is a valid keyring");
    let agents = cluster.start();
    // Let startup gossip and memory use settle.
    std::thread::sleep(Duration::from_secs(5));

    let failures = run(&plan, &cluster, &agents, plan.sealed.then(|| ring.into()));
    match failures {
        0 => ExitCode::SUCCESS,
        _ => {
            println!("{failures} checks failed");
            ExitCode::FAILURE
        }
    }
}

/// Runs all floods and returns the number of failed checks.
fn run(plan: &Plan, cluster: &Cluster, agents: &[Agent; 3], ring: Option<Arc<Keyring>>) -> usize {
    let to = agents[0].gossip.parse().expect("parse the gossip address");
    let flood = |payload, packets, per_second, hosts| Flood {
        to,
        payload,
        packets,
        per_second,
        hosts,
    };
    let many_hosts = 250;
    let mutated = payload::mutations(&agents[0], ring, plan.seed);
    let garbage_packets = plan.rate * plan.seconds;

    let mut failures = 0;
    for (what, flood) in [
        (
            "mutated messages from 250 hosts",
            flood(mutated, plan.packets, plan.rate, many_hosts),
        ),
        (
            "garbage from one host",
            flood(payload::garbage(plan.seed), garbage_packets, plan.rate, 1),
        ),
        (
            "garbage from 250 hosts",
            flood(
                payload::garbage(plan.seed),
                garbage_packets,
                plan.rate,
                many_hosts,
            ),
        ),
    ] {
        failures += Trial::run(what, agents, flood).print();
    }

    add_dead_members(plan, cluster, agents);
    let half_rate = flood(
        payload::garbage(plan.seed),
        garbage_packets / 2,
        plan.rate / 2,
        many_hosts,
    );
    failures + Trial::run("garbage, with dead members", agents, half_rate).print()
}

/// Starts members, kills them, and waits until they are declared dead.
fn add_dead_members(plan: &Plan, cluster: &Cluster, agents: &[Agent; 3]) {
    let start = |number| {
        cluster.launch(
            agents.len() + number as usize,
            &["--join", &agents[0].gossip],
        )
    };
    let silent: Vec<Agent> = (0..plan.silent).map(start).collect();
    for agent in agents {
        agent.wait_for("all", |table| count(table, "alive") == 3 + plan.silent);
    }

    drop(silent);
    for agent in agents {
        agent.wait_for("the dead", |table| count(table, "dead") == plan.silent);
    }
}
