//! The traffic of a cluster in which nothing changes.

use serde::{Deserialize, Serialize};

use super::settled::Settled;
use super::traffic::Traffic;
use crate::environment::Environment;

/// Probe periods before the measurement.
const WARM_UP_PERIODS: u32 = 30;
/// The measurement covers two cycles of the probe schedule's random ping.
const MEASURED_PERIODS: u32 = 16;

/// The traffic sent per member and second.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Load {
    pub datagrams: f64,
    pub bytes: f64,
    pub encrypted_bytes: f64,
}

/// Measures the traffic of an idle cluster of `nodes`.
pub fn idle(environment: &Environment, nodes: usize, loss: f64, seed: u64) -> Load {
    let period = environment.config.probe_period;
    let mut world = Settled::new(environment, environment.config.clone(), nodes, loss, seed).world;
    world.run_for(period * WARM_UP_PERIODS);

    let before = Traffic::of(&world);
    world.run_for(period * MEASURED_PERIODS);
    let sent = Traffic::of(&world).since(before);

    let rate = |count: u64| count as f64 / nodes as f64 / (period * MEASURED_PERIODS).as_secs_f64();
    Load {
        datagrams: rate(sent.datagrams),
        bytes: rate(sent.bytes),
        encrypted_bytes: rate(sent.encrypted_bytes()),
    }
}
