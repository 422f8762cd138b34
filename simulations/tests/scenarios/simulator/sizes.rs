//! Every command succeeds with its defaults, and with small and large clusters.

use super::workspace::Workspace;

/// The commands that take any size.
const SIZED: [&str; 13] = [
    "report",
    "converge",
    "textbook",
    "events",
    "services",
    "detect",
    "tune",
    "interval",
    "compare",
    "scale",
    "exchange",
    "scenario crash",
    "scenario partition",
];

fn run_all(options: &str) {
    let space = Workspace::new("sizes");
    for command in SIZED {
        space.run(&format!("{command} {options}"));
    }
    space.run(&format!("sweep --shard 0/1 events --out parts {options}"));
    space.run("merge parts");
}

#[test]
fn every_command_succeeds_with_five_members() {
    run_all("--nodes 5");
}

#[test]
#[ignore = "takes many minutes; tests/run-slow --long runs it"]
fn every_command_succeeds_with_its_defaults_and_in_large_clusters() {
    ["", "--nodes 50", "--nodes 500"]
        .into_iter()
        .for_each(run_all);
    let space = Workspace::new("defaults");
    for command in [
        "scenario",
        "swarm",
        "replay --seed 1",
        "check",
        "check --nodes 5",
    ] {
        space.run(command);
    }
}
