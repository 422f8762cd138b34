//! Locks with real agents. The namespace tests add partitions.

mod api;
#[cfg(target_os = "linux")]
mod command;
mod election;
mod faults;
#[cfg(target_os = "linux")]
mod processes;
#[cfg(target_os = "linux")]
mod service;
#[cfg(target_os = "linux")]
mod terminal;
mod waiting;

use support::locks::voters;
use support::{Agent, Cluster};

/// Starts the voters `n1` to `n3` and the ordinary agent `n4`, with encryption.
fn start_group() -> (Cluster, [Agent; 4]) {
    let cluster = Cluster::new(&[]).voters(3).encrypted();
    let agents = cluster.start();
    voters(&agents[3], &["init", "n1", "n2", "n3"]);
    (cluster, agents)
}

#[test]
#[cfg(not(target_os = "linux"))]
fn the_lock_command_refuses_to_run() {
    let output = support::binary::run(&["lock", "job", "--", "true"], &[]);
    assert!(support::tools::failed(&output, 1).contains("needs Linux"));
}
