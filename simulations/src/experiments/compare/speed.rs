//! The simulation speed of an idle cluster, in node-periods per second of wall time.
//!
//! The result depends on the machine. The protocols alternate on one thread, so that load affects
//! both equally.

use std::time::{Duration, Instant as WallInstant};

use super::implementation::{Implementation, Setting};
use super::{FocaWorld, RumordWorld};

/// The probe interval of both protocols.
const PERIOD: Duration = Duration::from_secs(1);
/// Untimed warm-up, during which timers and buffers are allocated.
const WARM_UP: Duration = Duration::from_secs(5);
/// Node-periods in one measurement, about.
const NODE_PERIODS: usize = 200_000;
/// Periods in one measurement, at least.
const PERIODS_MIN: usize = 30;

/// Node-periods per second of wall time, each turn's.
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
            keeping: false,
            ..Setting::lan(nodes, 0.0, seed + turn)
        };
        speeds.rumord.push(speed::<RumordWorld>(&setting));
        speeds.foca.push(speed::<FocaWorld>(&setting));
    }
    speeds
}

fn speed<C: Implementation>(setting: &Setting) -> f64 {
    let mut contender = C::empty(setting);
    contender.start_full(setting.nodes);
    contender.run_for(WARM_UP);
    let periods = (NODE_PERIODS / setting.nodes.max(1)).max(PERIODS_MIN);
    let started = WallInstant::now();
    contender.run_for(PERIOD * periods as u32);
    let wall = started.elapsed().as_secs_f64();
    (periods * setting.nodes) as f64 / wall.max(f64::MIN_POSITIVE)
}
