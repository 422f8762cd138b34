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
pub(super) fn world(seed: u64, loss: f64) -> World {
    Environment::default_world(Options {
        checking: Checking::Nothing,
        keeping: Recording::Nothing,
        link: Link::LAN.losing(loss),
        ..Options::seeded(seed)
    })
}

/// A thousand that know each other, in such a world, after some quiet time.
pub(super) fn full(stage: &mut Stage, loss: f64) -> Vec<ProcessId> {
    stage.replace_world(world(stage.seed(), loss));
    let nodes = stage.world.start_full(MEMBERS);
    stage.world.run_for(Duration::from_secs(5));
    nodes
}

/// Whether all tables are equal and hold as many members as run.
pub(super) fn equal(world: &World) -> bool {
    let mut tables = world.up().map(|process| process.node.fingerprint());
    let first = tables.next();
    if !tables.all(|table| Some(table) == first) {
        return false;
    }
    let count = world.up().count();
    let mut processes = world.up();
    let listed = processes
        .next()
        .map(|process| process.node.records().count());
    listed.is_some_and(|listed| listed >= count)
}

/// Runs until all tables are equal; how long that took from now on.
pub(super) fn until_equal(world: &mut World, bound: Duration) -> Option<Duration> {
    let since = world.now();
    loop {
        if equal(world) {
            return Some(world.now().since(since));
        }
        if world.now().since(since) >= bound {
            return None;
        }
        world.run_for(POLL_INTERVAL);
    }
}

/// Describes the number of distinct tables and the range of their sizes.
pub(super) fn apart(world: &World) -> String {
    let tables: BTreeSet<u64> = world
        .up()
        .map(|process| process.node.fingerprint())
        .collect();
    let sizes: BTreeSet<usize> = world
        .up()
        .map(|process| process.node.records().count())
        .collect();
    let (least, most) = (sizes.first(), sizes.last());
    let ready = world.up().filter(|process| process.node.state().ready);
    format!(
        "{} tables of {} to {} members, {} ready",
        tables.len(),
        least.unwrap_or(&0),
        most.unwrap_or(&0),
        ready.count()
    )
}

/// Formats a loss rate.
pub(super) fn percent(loss: f64) -> String {
    format!("loss {:.0} %", loss * 100.0)
}
