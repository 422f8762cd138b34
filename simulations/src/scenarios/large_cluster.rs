//! Helpers for scenarios with a thousand members.

use std::collections::BTreeSet;
use std::time::Duration;

use super::stage::Stage;
use crate::engine::process::ProcessId;
use crate::engine::world::{Checking, Options, Recording, World};
use crate::environment::Environment;
use crate::net::link::Link;

/// The cluster size.
pub(super) const MEMBERS: usize = 1000;
/// The polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// An empty world with packet loss. Invariant checks and event recording are off for speed.
pub(super) fn fast_world(seed: u64, loss: f64) -> World {
    Environment::default_world(Options {
        checking: Checking::Nothing,
        recording: Recording::Nothing,
        link: Link::LAN.losing(loss),
        ..Options::seeded(seed)
    })
}

/// Starts [`MEMBERS`] members with preloaded tables in a [`fast_world`], and runs them for 5 s.
pub(super) fn start_large_cluster(stage: &mut Stage, loss: f64) -> Vec<ProcessId> {
    stage.replace_world(fast_world(stage.seed(), loss));
    let nodes = stage.world.start_full(MEMBERS);
    stage.world.run_for(Duration::from_secs(5));
    nodes
}

/// Whether all tables are equal and have at least as many members as there are running processes.
pub(super) fn tables_are_equal(world: &World) -> bool {
    let mut fingerprints = world.up().map(|process| process.node.fingerprint());
    let first = fingerprints.next();
    if !fingerprints.all(|fingerprint| Some(fingerprint) == first) {
        return false;
    }

    let running = world.up().count();
    let mut processes = world.up();
    let listed = processes
        .next()
        .map(|process| process.node.records().count());
    listed.is_some_and(|listed| listed >= running)
}

/// Runs until all tables are equal and returns the time taken; `None` if `bound` passes first.
pub(super) fn run_until_tables_equal(world: &mut World, bound: Duration) -> Option<Duration> {
    let since = world.now();
    loop {
        if tables_are_equal(world) {
            return Some(world.now().since(since));
        }
        if world.now().since(since) >= bound {
            return None;
        }
        world.run_for(POLL_INTERVAL);
    }
}

/// Describes the number of distinct tables and the range of their sizes.
pub(super) fn describe_divergence(world: &World) -> String {
    let fingerprints: BTreeSet<u64> = world
        .up()
        .map(|process| process.node.fingerprint())
        .collect();
    let sizes: BTreeSet<usize> = world
        .up()
        .map(|process| process.node.records().count())
        .collect();
    let smallest = sizes.first().unwrap_or(&0);
    let largest = sizes.last().unwrap_or(&0);
    let ready = world.up().filter(|process| process.node.state().ready);

    format!(
        "{} tables of {smallest} to {largest} members, {} ready",
        fingerprints.len(),
        ready.count()
    )
}

/// Formats a loss rate for a label, such as `loss 10 %`.
pub(super) fn loss_label(loss: f64) -> String {
    format!("loss {:.0} %", loss * 100.0)
}
