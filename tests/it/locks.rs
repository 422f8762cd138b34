//! Locks with real agents, and `rumord lock` with a mock agent. The namespace tests add partitions.

mod api;
#[cfg(target_os = "linux")]
mod command;
mod election;
mod faults;
#[cfg(target_os = "linux")]
mod mock;
#[cfg(target_os = "linux")]
mod processes;
#[cfg(target_os = "linux")]
mod service;
#[cfg(target_os = "linux")]
mod terminal;
#[cfg(target_os = "linux")]
mod waiting;

use std::sync::LazyLock;
use std::thread::available_parallelism;

use support::cpu::{Slot, Slots};
use support::locks::voters;
use support::{Agent, Cluster};

/// Limits the groups that run at once. Starved voters miss their timeouts, and then repeat their
/// elections without end.
static GROUPS: LazyLock<Slots> =
    LazyLock::new(|| Slots::new(3 * available_parallelism().map_or(1, usize::from)));

/// The slot must outlive the agents.
type Group<const N: usize> = (Slot<'static>, Cluster, [Agent; N]);

/// Starts the voters `n1` to `n3` and the ordinary agent `n4`, with encryption.
fn start_group() -> Group<4> {
    start()
}

/// Like [`start_group`], without `n4`.
fn start_voters() -> Group<3> {
    start()
}

fn start<const N: usize>() -> Group<N> {
    let slot = GROUPS.acquire();
    // This profile has the longest Raft timeouts, and half the heartbeats.
    let flags = ["--profile=wan", "--pause-tolerance=5m"];
    let cluster = Cluster::new(&flags).voters(3).encrypted();
    let agents = cluster.start();
    voters(&agents[N - 1], &["init", "n1", "n2", "n3"]);
    (slot, cluster, agents)
}

#[test]
#[cfg(not(target_os = "linux"))]
fn the_lock_command_refuses_to_run() {
    let output = support::binary::run(&["lock", "job", "--", "true"], &[]);
    assert!(support::tools::failed(&output, 1).contains("needs Linux"));
}
