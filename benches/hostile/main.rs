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

#[path = "../../tests/support/agent.rs"]
#[allow(dead_code, reason = "shared with the tests, which use more of it")]
mod agent;
#[path = "../../tests/support/captured.rs"]
mod captured;
#[path = "../../fuzz/src/lib.rs"]
#[allow(dead_code, reason = "shared with fuzzing, which uses more of it")]
mod cases;
#[path = "../../tests/support/flags.rs"]
#[allow(dead_code, reason = "each benchmark uses some of it")]
mod flags;
#[path = "../../tests/support/flood.rs"]
mod flood;
mod trial;

use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use rumord::daemon::keyring;
use rumord::member::Keyring;

use agent::{Agent, count};
use captured::Captured;
use flags::Flags;
use flood::{Flood, Payload};
use trial::Trial;

/// Benchmark parameters.
struct Plan {
    packets: u64,
    rate: u64,
    seconds: u64,
    silent: u64,
    seed: u64,
    sealed: bool,
}

impl Plan {
    /// Reads the parameters from the command line.
    fn from(flags: &Flags) -> Self {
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
    let plan = Plan::from(&Flags::given());
    let keys = plan.sealed.then(Keys::new);
    let agents = start(keys.as_ref());
    for agent in &agents {
        agent.wait_for("three alive", |table| count(table, "alive") == 3);
    }
    // Let startup gossip and memory use settle.
    std::thread::sleep(Duration::from_secs(5));
    let failures = run(&plan, &agents, keys.as_ref());
    match failures {
        0 => ExitCode::SUCCESS,
        _ => {
            println!("{failures} checks failed");
            ExitCode::FAILURE
        }
    }
}

/// A key and its temporary key file.
struct Keys {
    ring: Arc<Keyring>,
    file: String,
}

impl Keys {
    fn new() -> Self {
        let key = keyring::new_key().expect("the system has random numbers");
        let ring = Keyring::of_file(std::slice::from_ref(&key)).expect("one key");
        let name = format!("rumord-hostile-{}", std::process::id());
        let path = std::env::temp_dir().join(name);
        let created = fs::OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path);
        let mut file = created.expect("a new file");
        writeln!(file, "{}", *keyring::key_text(&key)).expect("written");
        Keys {
            ring: ring.into(),
            file: path.display().to_string(),
        }
    }
}

impl Drop for Keys {
    fn drop(&mut self) {
        // Cleanup is best effort.
        let _ = fs::remove_file(&self.file);
    }
}

/// Three members.
fn start(keys: Option<&Keys>) -> [Agent; 3] {
    let sealed = keys.map(|keys| ["--key-file", keys.file.as_str()]);
    let sealed = sealed.as_ref().map_or(&[][..], |flags| flags);
    let first = Agent::start("n1", sealed);
    let others = ["n2", "n3"].map(|name| {
        let join = [&["--join", first.gossip.as_str()], sealed].concat();
        Agent::start(name, &join)
    });
    let [second, third] = others;
    [first, second, third]
}

/// Runs all floods and returns the number of failed checks.
fn run(plan: &Plan, agents: &[Agent; 3], keys: Option<&Keys>) -> usize {
    let to = agents[0].gossip.parse().expect("it says where it is");
    let flood = |what, packets, per_second, hosts| Flood {
        to,
        what,
        packets,
        per_second,
        hosts,
        seed: plan.seed,
    };
    let ring = keys.map(|keys| Arc::clone(&keys.ring));
    let mutated = Payload::Mutated(Captured::from(&agents[0], ring));
    let garbage = plan.rate * plan.seconds;
    let mut failures = 0;
    for (what, flood) in [
        (
            "mutated messages from 250 hosts",
            flood(mutated, plan.packets, plan.rate, 250),
        ),
        (
            "garbage from one host",
            flood(Payload::Garbage, garbage, plan.rate, 1),
        ),
        (
            "garbage from 250 hosts",
            flood(Payload::Garbage, garbage, plan.rate, 250),
        ),
    ] {
        failures += Trial::of(what, agents, flood).print();
    }
    lose_members(plan, agents, keys);
    let half = flood(Payload::Garbage, garbage / 2, plan.rate / 2, 250);
    failures + Trial::of("garbage, with dead members", agents, half).print()
}

/// Starts members, kills them, and waits until they are declared dead.
fn lose_members(plan: &Plan, agents: &[Agent; 3], keys: Option<&Keys>) {
    let mut flags = vec!["--join", agents[0].gossip.as_str()];
    flags.extend(keys.iter().flat_map(|keys| ["--key-file", &keys.file]));
    let start = |number: u64| Agent::start(&format!("silent{number}"), &flags);
    let silent: Vec<Agent> = (0..plan.silent).map(start).collect();
    for agent in agents {
        agent.wait_for("all", |table| count(table, "alive") == 3 + plan.silent);
    }
    drop(silent);
    for agent in agents {
        agent.wait_for("the dead", |table| count(table, "dead") == plan.silent);
    }
}
