//! Outages that leave a node without peers: firewalls, and shutdowns of the whole cluster.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;

use super::fault::{Fault, Slot};
use super::script::{FirewallPolicy, Script, Step};
use crate::engine::world::Restart;
use crate::rng::{Consumer, fork};

/// The share of runs with a firewall.
const FIREWALL_SHARE: f64 = 0.2;
/// The share of runs with a shutdown.
const SHUTDOWN_SHARE: f64 = 0.2;
/// The share of firewalls behind which the node restarts.
const RESTART_SHARE: f64 = 0.3;
/// The share of firewalls that reject packets. The others drop them silently.
const REJECT_SHARE: f64 = 0.7;
/// The share of nodes in a shutdown that are told to expect scale-downs. Such a node assumes that a
/// member which announces a restart, and does not return within some minutes, has left for good.
const SCALE_DOWN_SHARE: f64 = 0.3;
/// The share of nodes that start late after a shutdown.
const LATE_SHARE: f64 = 0.2;
/// Rotating the run's seed by this many bits gives the seed of the outages' draws.
const SEED_ROTATION: u32 = 24;

/// The longest interval between two stops is a power of two from 1 ms to about 2 s. This is the
/// number of those powers.
const STOP_INTERVAL_SCALES: i32 = 12;
/// The shortest time from the last stop to the first restart.
const DOWNTIME_MIN: Duration = Duration::from_secs(2);
/// The most that is added to [`DOWNTIME_MIN`].
const EXTRA_DOWNTIME_MS_MAX: u64 = 10_000;
/// After the downtime, a node restarts within this time, unless it is late.
const RESTART_DELAY_MS_MAX: u64 = 2000;
/// A late node restarts within this time.
const LATE_RESTART_DELAY_MS_MAX: u64 = 40_000;
/// The longest time behind a firewall.
const FIREWALL_MS_MAX: u64 = 50_000;

/// The ways in which a node can stop. A shutdown uses only the first, the first two, or all three.
const WAYS_TO_STOP: [fn(Slot) -> Step; 3] = [
    |node| Step::Fault(Fault::Leave(node)),
    |node| Step::Fault(Fault::Crash(node)),
    Step::AnnounceRestart,
];

/// Appends outages to a script.
struct Outages<'a> {
    script: &'a mut Script,
    rng: Xoshiro256PlusPlus,
}

/// Adds outages to the end of `script`.
pub(crate) fn append(script: &mut Script) {
    let rng = fork(script.seed.rotate_left(SEED_ROTATION), Consumer::Scenario);
    let mut outages = Outages { script, rng };
    if outages.rng.random_bool(FIREWALL_SHARE) {
        outages.firewall();
    }
    if outages.rng.random_bool(SHUTDOWN_SHARE) {
        outages.shutdown();
    }
}

impl Outages<'_> {
    /// One node is cut off, and may restart meanwhile.
    fn firewall(&mut self) {
        let at = self.script.ends;
        let node = self.rng.random_range(0..self.script.nodes);
        let length = self.cut_off(at, node);
        if self.rng.random_bool(RESTART_SHARE) {
            let at = at + length.mul_f64(self.rng.random());
            self.restart(at, node);
        }
    }

    /// All nodes stop in any order and manner, and start again. Some are late, and one may be cut
    /// off.
    fn shutdown(&mut self) {
        let mut nodes = Vec::from_iter(0..self.script.nodes);
        nodes.shuffle(&mut self.rng);
        let mut at = self.script.ends;
        let stop_interval_ms_max = 1 << self.rng.random_range(0..STOP_INTERVAL_SCALES);
        let way_count = self.rng.random_range(1..=WAYS_TO_STOP.len() as i32);

        for &node in &nodes {
            if self.rng.random_bool(SCALE_DOWN_SHARE) {
                // The step must precede the node's first start.
                self.script
                    .steps
                    .insert(0, (Duration::ZERO, Step::ExpectScaleDowns(node)));
            }
            at += self.draw_delay(stop_interval_ms_max);
            let way = self.rng.random_range(0..way_count);
            self.script.add(at, WAYS_TO_STOP[way as usize](node));
        }

        at += DOWNTIME_MIN + self.draw_delay(EXTRA_DOWNTIME_MS_MAX);
        nodes.shuffle(&mut self.rng);
        if self.rng.random() {
            self.cut_off(at, nodes[0]);
        }
        for node in nodes {
            let is_late = self.rng.random_bool(LATE_SHARE);
            let delay_ms_max = if is_late {
                LATE_RESTART_DELAY_MS_MAX
            } else {
                RESTART_DELAY_MS_MAX
            };
            let at = at + self.draw_delay(delay_ms_max);
            self.restart(at, node);
        }
    }

    /// Puts `node` behind a firewall, and returns for how long.
    fn cut_off(&mut self, at: Duration, node: Slot) -> Duration {
        let length = self.draw_delay(FIREWALL_MS_MAX);
        let policy = if self.rng.random_bool(REJECT_SHARE) {
            FirewallPolicy::Reject
        } else {
            FirewallPolicy::Drop
        };
        self.script.add(at, Step::Firewall(node, policy, length));
        self.script.ends = self.script.ends.max(at + length);
        length
    }

    fn restart(&mut self, at: Duration, node: Slot) {
        self.script
            .add_fault(at, Fault::Restart(node, Restart::default()));
        self.script.ends = self.script.ends.max(at);
    }

    fn draw_delay(&mut self, ms_max: u64) -> Duration {
        Duration::from_millis(self.rng.random_range(1..=ms_max))
    }
}
