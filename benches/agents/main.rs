//! Compares clusters of real rumord and Serf agents on loopback, and prints a Markdown table.
//!
//! ```text
//! cargo bench --bench agents -- --nodes 20,50
//! cargo bench --bench agents -- --crowd --nodes 500 --program rumord
//! cargo bench --bench agents -- --query --nodes 100
//! cargo bench --bench agents -- --sites --nodes 30 --profile wan
//! ```
//!
//! Both programs go through the same code: they are controlled by signals and observed through
//! their logs, member lists and `/proc`. `docs/internals/benchmarks.md` describes the method.
//!
//! | Flag | Default | Meaning |
//! |---|---|---|
//! | `--kills`, `--host-failures`, `--changes`, `--pauses` | 5, 3, 9, 1 | Trials of each kind |
//! | `--restarts` | 3 | Restarts, and also leaves |
//! | `--idle` | 15 | Seconds of the idle measurement |
//! | `--timeout` | 20 | Seconds after which a trial shows as `>20.0`; the `wan` profile needs more |
//! | `--profile` | `lan` | The profile of both programs |
//! | `--gap` | 20 | Milliseconds between the starts of a crowd |
//!
//! The benchmark needs root or unprivileged user namespaces. `--sites` needs root and nftables.

mod cluster;
mod crowd;
mod links;
mod program;
mod query;
mod report;
mod sites;

use std::process::{self, Command};
use std::time::Duration;

use rumord::protocol::Config;
use support::flags::{Flags, number};
use support::namespace;

use cluster::Cluster;
use crowd::Scenario;
use program::Program;
use report::Results;

/// Benchmark parameters.
struct Plan {
    /// The cluster sizes to measure.
    sizes: Vec<usize>,
    profile: String,
    /// This and the next four fields are numbers of trials. `restarts` is also the number of leaves.
    kills: usize,
    host_failures: usize,
    restarts: usize,
    changes: usize,
    pauses: usize,
    /// The length of a pause, which is just under rumord's pause tolerance.
    pause: Duration,
    /// The length of the idle measurement.
    idle: Duration,
    /// The limit for one trial. A missed update can otherwise wait minutes for anti-entropy.
    timeout: Duration,
}

impl Plan {
    fn from_flags(flags: &Flags) -> Self {
        let sizes = flags.value("--nodes").unwrap_or("20").split(',');
        let size = |text| number::<usize>("--nodes", text).max(3);
        let profile = flags.value("--profile").unwrap_or("lan");
        let config = match profile {
            "local" => Config::local(),
            "lan" => Config::lan(),
            "wan" => Config::wan(),
            _ => fail("--profile must be local, lan or wan"),
        };

        Plan {
            sizes: sizes.map(size).collect(),
            profile: profile.to_owned(),
            kills: flags.number("--kills", 5).max(1),
            host_failures: flags.number("--host-failures", 3).max(1),
            restarts: flags.number("--restarts", 3).max(1),
            changes: flags.number("--changes", 9).max(1),
            pauses: flags.number("--pauses", 1).max(1),
            pause: config.pause_tolerance - Duration::from_millis(500),
            idle: Duration::from_secs(flags.number("--idle", 15).max(1)),
            timeout: Duration::from_secs(flags.number("--timeout", 20).max(1)),
        }
    }

    fn measure(&self, program: Program, nodes: usize) -> Results {
        let title = format!("{program}, {nodes} agents");
        eprintln!("measuring {title}");

        let site_size = None;
        let (mut cluster, join) =
            Cluster::start(program, nodes, site_size, &self.profile, self.timeout);
        Results {
            title,
            join,
            tags: (0..self.changes).map(|_| cluster.change_tag()).collect(),
            restarts: (0..self.restarts).map(|_| cluster.restart()).collect(),
            leaves: (0..self.restarts).map(|_| cluster.leave()).collect(),
            kills: (0..self.kills).map(|_| cluster.kill()).collect(),
            host_failures: (0..self.host_failures)
                .map(|_| cluster.fail_host())
                .collect(),
            false_deaths: (0..self.pauses).map(|_| cluster.pause(self.pause)).sum(),
            // Last, so that the gossip of startup has ended and all periodic timers are running.
            idle: cluster.idle(self.idle),
        }
    }
}

fn main() {
    let flags = Flags::given();
    let plan = Plan::from_flags(&flags);
    namespace::enter(&flags);

    let programs = programs(&flags);
    let sizes = plan.sizes.iter();
    let runs = sizes.flat_map(|&nodes| programs.iter().map(move |&program| (program, nodes)));

    if flags.has("--query") {
        let queries = flags.number("--queries", 9).max(1);
        let results =
            runs.map(|(program, nodes)| query::measure(program, nodes, &plan.profile, queries));
        report::print_queries(&results.collect::<Vec<_>>());
    } else if flags.has("--sites") {
        let site_size = match plan.sizes[..] {
            [nodes] if nodes >= 6 && nodes.is_multiple_of(3) => nodes / 3,
            _ => fail("--sites needs one size for three equal sites, such as --nodes 30"),
        };
        links::delay(site_size);
        let results = runs.map(|(program, _)| sites::measure(&plan, program, site_size));
        report::print_sites(&results.collect::<Vec<_>>(), plan.timeout);
    } else if flags.has("--crowd") {
        let scenario = Scenario {
            gap: Duration::from_millis(flags.number("--gap", 20)),
            idle: plan.idle,
            starvation: Duration::from_secs(flags.number("--starve", 0)),
            idle_only: flags.has("--idle-only"),
        };
        let results = runs.map(|(program, nodes)| scenario.measure(program, nodes, &plan.profile));
        report::print_crowds(&results.collect::<Vec<_>>());
    } else {
        let results = runs.map(|(program, nodes)| plan.measure(program, nodes));
        report::print(&results.collect::<Vec<_>>(), plan.pause, plan.timeout);
    }
}

/// The program named by `--program`, or all that are installed.
fn programs(flags: &Flags) -> Vec<Program> {
    const NO_SERF: &str = "serf is not installed (apt-get install serf)";
    let has_serf = Command::new("serf").arg("version").output().is_ok();
    match flags.value("--program") {
        Some("rumord") => vec![Program::Rumord],
        Some("serf") if has_serf => vec![Program::Serf],
        Some("serf") => fail(NO_SERF),
        Some(_) => fail("--program must be rumord or serf"),
        None if has_serf => vec![Program::Rumord, Program::Serf],
        None => {
            eprintln!("{NO_SERF}; measuring only rumord");
            vec![Program::Rumord]
        }
    }
}

fn fail(message: &str) -> ! {
    eprintln!("{message}");
    process::exit(2)
}
