//! One real agent in a very large cluster, whose other members are scripted.
//!
//! The scripted members replay recorded messages instead of running the protocol. This measures what
//! membership costs one host, not how fast gossip spreads. The agent is a leaf of the broadcast tree,
//! and gossip is not encrypted.

mod members;
mod script;

use std::time::{Duration, Instant};
use std::{fs, thread};

use support::flags::{Flags, number};
use support::usage::field;
use support::{Agent, Dir, poll};

use crate::clients::{HTTP_PORT, Http, address};
use crate::instance::health_path;
use crate::{IDLE, SETTLING};
use members::Members;
use script::{CLUSTER, Change, Script};

/// The number of failed checks that the members announce.
const CHANGES: usize = 300;
const CHANGE_INTERVAL: Duration = Duration::from_millis(50);
/// The routes that list the whole cluster.
const LISTINGS: [&str; 4] = [
    "/v1/members",
    "/v1/services",
    "/v1/catalog/services",
    "/v1/health/state/critical",
];

/// Prints a Markdown table with a column for each cluster size.
pub fn run(flags: &Flags) {
    let sizes: Vec<_> = flags
        .value("--giant-members")
        .unwrap_or("100,10000")
        .split(',')
        .collect();
    let instances = flags.number("--giant-instances", 17).max(1);
    let column = |size: &&str| {
        eprintln!("measuring an agent among {size} members");
        measure(Script::new(
            number::<usize>("--giant-members", size).max(1),
            instances,
            CHANGES,
        ))
    };

    let columns: Vec<_> = sizes.iter().map(column).collect();

    println!(
        "| Members, with {instances} instances each | {} |",
        sizes.join(" | ")
    );
    println!("|---|{}", "--:|".repeat(columns.len()));
    for (row, (label, _)) in columns[0].iter().enumerate() {
        let cells: Vec<_> = columns
            .iter()
            .map(|column| format!("{:.2}", column[row].1))
            .collect();
        println!("| {label} | {} |", cells.join(" | "));
    }
}

/// Returns the label and the value of each row.
fn measure(Script { records, changes }: Script) -> Vec<(&'static str, f64)> {
    let members = Members::start(records);
    let dir = Dir::within(env!("CARGO_TARGET_TMPDIR"));
    let (agent, join_seconds) = join(0, &script::address(0).to_string(), &dir, &changes[0]);

    thread::sleep(SETTLING);
    let idle = cpu_ms(&agent, || thread::sleep(IDLE)) / IDLE.as_secs_f64();

    // The cost of a change is the CPU time beyond what the agent uses when idle.
    let start = Instant::now();
    let busy = cpu_ms(&agent, || {
        for change in &changes {
            members.send(change, &agent.gossip);
            thread::sleep(CHANGE_INTERVAL);
        }
    });
    let per_change = (busy - idle * start.elapsed().as_secs_f64()) / changes.len() as f64;

    // List the whole cluster, and compare the memory before and after.
    let before_listing = private_mib(&agent);
    let mut http = Http::new(0);
    let start = Instant::now();
    for path in LISTINGS {
        http.get(path).expect(path);
    }
    let listing_seconds = start.elapsed().as_secs_f64();
    let after_listing = private_mib(&agent);
    assert_eq!(http.count("/v1/health/state/critical"), Some(changes.len()));

    // A second agent joins with the first as its seed.
    let (_, seed_seconds) = join(1, &agent.gossip, &dir, &changes[0]);
    vec![
        ("Start to first lookup, s", join_seconds),
        (
            "The same for an agent that joins through it, s",
            seed_seconds,
        ),
        ("Idle CPU, ms/s", idle),
        ("CPU per change, ms", per_change),
        ("Private memory, MiB", before_listing),
        (
            "Listing members, services and failed checks, s",
            listing_seconds,
        ),
        ("Private memory afterwards, MiB", after_listing),
        ("Data directory, MiB", directory_mib(&dir.path("n0"))),
    ]
}

/// Starts an agent, and returns the seconds until it finds the service of `sample`.
fn join(index: usize, seed: &str, dir: &Dir, sample: &Change) -> (Agent, f64) {
    let name = format!("n{index}");
    let http = address(HTTP_PORT + index);
    let data = dir.path(&name);
    let start = Instant::now();
    let agent = Agent::start(
        &name,
        &[
            "--cluster",
            CLUSTER,
            "--http",
            &http,
            "--join",
            seed,
            "--data-dir",
            &data,
        ],
    );

    let path = health_path(sample.instance.service);
    poll("the first lookup", || {
        Http::new(index).count(&path).filter(|&count| count > 0)
    });
    (agent, start.elapsed().as_secs_f64())
}

/// The agent's CPU time during `work`. The scheduler's statistics are finer than `/proc/PID/stat`.
fn cpu_ms(agent: &Agent, work: impl FnOnce()) -> f64 {
    let tasks = fs::read_dir(format!("/proc/{}/task", agent.pid())).expect("the agent runs");
    let read_cpu_ns = |task: &fs::DirEntry| -> Option<f64> {
        let statistics = fs::read_to_string(task.path().join("schedstat")).ok()?;
        statistics.split(' ').next()?.parse().ok()
    };

    let before: Vec<_> = tasks
        .flatten()
        .map(|task| (read_cpu_ns(&task), task))
        .collect();
    work();
    before
        .iter()
        .filter_map(|(earlier, task)| Some(read_cpu_ns(task)? - (*earlier)?))
        .sum::<f64>()
        / 1e6
}

fn private_mib(agent: &Agent) -> f64 {
    field(&format!("/proc/{}/status", agent.pid()), "RssAnon:", 0) / 1024.0
}

fn directory_mib(path: &str) -> f64 {
    let files = fs::read_dir(path).expect("the directory exists");
    let sizes = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len()));
    sizes.sum::<u64>() as f64 / f64::from(1 << 20)
}
