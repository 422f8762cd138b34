//! A sender's crash loop during another node's long absence. Independent random faults almost
//! never produce this combination.

use std::time::Duration;

use rand::RngExt;

use super::events::{Batch, draw_small_or_large};
use super::fault::Fault;
use super::script::{Script, Step};
use crate::engine::world::{NodeIdChoice, Restart};
use crate::rng::{Consumer, fork};

/// The share of runs that end with a crash loop.
const SHARE: f64 = 0.3;
/// The share of crash loops in which the sender can lose its data directory, and the chance that it
/// does at each restart.
const WIPING_SHARE: f64 = 0.25;
const WIPE_CHANCE: f64 = 0.3;
/// The share of crash loops in which the absent node is cut off. In the others it is down.
const PARTITIONED_SHARE: f64 = 0.5;
/// A retention short enough for events to expire during the absence, and the share that has it.
const SHORT_RETENTION: Duration = Duration::from_secs(60);
const SHORT_RETENTION_SHARE: f64 = 0.3;

/// Adds a crash loop to the end of some scripts.
pub fn append(script: &mut Script) {
    // The inverted seed gives a stream that is independent of the event workload's.
    let mut rng = fork(!script.seed, Consumer::UserEvents);
    if !rng.random_bool(SHARE) {
        return;
    }

    let sender = rng.random_range(0..script.nodes);
    let absent = (sender + rng.random_range(1..script.nodes)) % script.nodes;
    let wipe_chance = if rng.random_bool(WIPING_SHARE) {
        WIPE_CHANCE
    } else {
        0.0
    };
    let begin = script.ends;
    let mut at = begin;

    // The sender restarts again and again, and publishes once in each run.
    for _ in 0..rng.random_range(2..=12) {
        let mut restart = Restart::default();
        if rng.random_bool(wipe_chance) {
            restart.node_id = NodeIdChoice::Fresh;
        }
        script.add_fault(at, Fault::Restart(sender, restart));

        at += Duration::from_millis(rng.random_range(500..4000));
        let batch = Batch::at_least_once(rng.random_range(1..=3), draw_small_or_large(&mut rng));
        script.add(at, Step::Publish(sender, batch));
        // The next restart comes anywhere from before the first broadcast to well after it.
        at += Duration::from_micros(1 << rng.random_range(6..20));
    }

    // The other node is absent from the first restart until some time after the last.
    at += Duration::from_secs(rng.random_range(0..80));
    if rng.random_bool(PARTITIONED_SHARE) {
        script.add_fault(begin, Fault::Partition([absent].into(), at - begin));
    } else {
        script.add_fault(begin, Fault::Crash(absent));
        script.add_fault(at, Fault::Restart(absent, Restart::default()));
    }

    if rng.random_bool(SHORT_RETENTION_SHARE) {
        script.config.event_retention = SHORT_RETENTION;
    }
    script.ends = at + Duration::from_secs(1);
}
