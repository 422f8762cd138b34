//! A sender's crash loop during another node's long absence. Independent random faults almost
//! never produce this combination.

use std::time::Duration;

use rand::RngExt;
use rumord::member::Delivery;

use super::events::{PlannedEvents, draw_small_or_large};
use super::fault::{Fault, Planned};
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

/// The faults and events of one crash loop.
pub struct CrashLoop {
    pub faults: Vec<Planned>,
    pub sendings: Vec<PlannedEvents>,
    /// The event retention, if it replaces that of the plan.
    pub retention: Option<Duration>,
    pub ends: Duration,
}

/// Draws a crash loop that starts at `begin`, if this run has one.
pub fn draw(seed: u64, nodes: usize, begin: Duration) -> Option<CrashLoop> {
    // The inverted seed gives a stream that is independent of the event workload's.
    let mut rng = fork(!seed, Consumer::Sendings);
    if !rng.random_bool(SHARE) {
        return None;
    }

    let sender = rng.random_range(0..nodes);
    let absent = (sender + rng.random_range(1..nodes)) % nodes;
    let wipe_chance = if rng.random_bool(WIPING_SHARE) {
        WIPE_CHANCE
    } else {
        0.0
    };
    let mut faults = Vec::new();
    let mut sendings = Vec::new();
    let mut at = begin;

    // The sender restarts again and again, and publishes once in each run.
    for _ in 0..rng.random_range(2..=12) {
        let node_id = if rng.random_bool(wipe_chance) {
            NodeIdChoice::Fresh
        } else {
            NodeIdChoice::Kept
        };
        faults.push(Planned {
            at,
            fault: Fault::Restart(
                sender,
                Restart {
                    node_id,
                    ..Restart::default()
                },
            ),
        });

        at += Duration::from_millis(rng.random_range(500..4000));
        sendings.push(PlannedEvents {
            at,
            slot: sender,
            delivery: Delivery::AtLeastOnce,
            events: rng.random_range(1..=3),
            bytes: draw_small_or_large(&mut rng),
        });
        // The next restart comes anywhere from before the first broadcast to well after it.
        at += Duration::from_micros(1 << rng.random_range(6..20));
    }

    // The other node is absent from the first restart until some time after the last.
    at += Duration::from_secs(rng.random_range(0..80));
    if rng.random_bool(PARTITIONED_SHARE) {
        faults.push(Planned {
            at: begin,
            fault: Fault::Partition([absent].into(), at - begin),
        });
    } else {
        faults.push(Planned {
            at: begin,
            fault: Fault::Crash(absent),
        });
        faults.push(Planned {
            at,
            fault: Fault::Restart(absent, Restart::default()),
        });
    }

    faults.sort_by_key(|planned| planned.at);
    Some(CrashLoop {
        faults,
        sendings,
        retention: rng
            .random_bool(SHORT_RETENTION_SHARE)
            .then_some(SHORT_RETENTION),
        ends: at + Duration::from_secs(1),
    })
}
