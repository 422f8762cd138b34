//! The simulation speed of an idle cluster, in node-periods per second of wall time. A node-period
//! is one member simulated for one probe period.
//!
//! The result depends on the machine. The protocols alternate on one thread, so that load affects
//! both equally.

use std::time::{Duration, Instant as WallInstant};

use super::implementation::{Implementation, Setting};
use super::{FocaWorld, RumordWorld};

/// The probe interval of both protocols.
const PROBE_PERIOD: Duration = Duration::from_secs(1);
/// Untimed warm-up, during which timers and buffers are allocated.
const WARM_UP: Duration = Duration::from_secs(5);
/// The approximate number of node-periods in one measurement.
const NODE_PERIODS: usize = 200_000;
/// The minimum number of periods in one measurement.
const PERIODS_MIN: usize = 30;
const NO_LOSS: f64 = 0.0;

/// The node-periods per second of wall time in each turn.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Speeds {
    /// rumord's speeds.
    pub rumord: Vec<f64>,
    /// foca's speeds.
    pub foca: Vec<f64>,
}

/// Simulates an idle cluster of `nodes` with rumord and with foca, `turns` times each.
#[must_use]
pub fn speeds(nodes: usize, turns: usize, seed: u64) -> Speeds {
    let mut speeds = Speeds::default();
    for turn in 0..turns as u64 {
        let setting = Setting {
            recording: false,
            ..Setting::lan(nodes, NO_LOSS, seed + turn)
        };
        speeds.rumord.push(speed::<RumordWorld>(&setting));
        speeds.foca.push(speed::<FocaWorld>(&setting));
    }
    speeds
}

fn speed<I: Implementation>(setting: &Setting) -> f64 {
    let mut implementation = I::empty(setting);
    implementation.start_full(setting.nodes);
    implementation.run_for(WARM_UP);

    let periods = (NODE_PERIODS / setting.nodes.max(1)).max(PERIODS_MIN);
    let started = WallInstant::now();
    implementation.run_for(PROBE_PERIOD * periods as u32);
    let wall = started.elapsed().as_secs_f64();
    (periods * setting.nodes) as f64 / wall.max(f64::MIN_POSITIVE)
}
