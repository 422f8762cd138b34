//! Outages that leave a node without peers: firewalls, and shutdowns of the whole cluster.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;

use super::fault::{Fault, Slot};
use super::script::{FirewallPolicy, Script, Step};
use crate::engine::world::Restart;
use crate::rng::{Consumer, fork};

/// The share of runs with a firewall, and the share with a shutdown.
const SHARE: f64 = 0.2;
/// The share of firewalls behind which the node restarts.
const RESTART_SHARE: f64 = 0.3;
/// The share of firewalls that reject packets. The others drop them silently.
const REJECT_SHARE: f64 = 0.7;
/// The share of nodes in a shutdown that are told to expect scale-downs.
const SCALE_DOWN_SHARE: f64 = 0.3;
/// The share of nodes that start late after a shutdown.
const LATE_SHARE: f64 = 0.2;
/// Rotating the run's seed by this many bits gives the seed of the outages' draws.
const SEED_ROTATION: u32 = 24;

/// Appends outages to a script.
struct Outages<'a> {
    script: &'a mut Script,
    rng: Xoshiro256PlusPlus,
}

/// Adds outages to the end of `script`.
pub(crate) fn append(script: &mut Script) {
    let rng = fork(script.seed.rotate_left(SEED_ROTATION), Consumer::Scenario);
    let mut outages = Outages { script, rng };
    if outages.rng.random_bool(SHARE) {
        outages.firewall();
    }
    if outages.rng.random_bool(SHARE) {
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
        let gap_ms = 1 << self.rng.random_range(0..12);
        // A shutdown has only leaves, or also crashes, or also announced restarts.
        let ways_to_stop = self.rng.random_range(1..=3);

        for &node in &nodes {
            if self.rng.random_bool(SCALE_DOWN_SHARE) {
                self.script.add(at, Step::ExpectScaleDowns(node));
            }
            at += self.draw_delay(gap_ms);
            let step = match self.rng.random_range(0..ways_to_stop) {
                0 => Step::Fault(Fault::Leave(node)),
                1 => Step::Fault(Fault::Crash(node)),
                _ => Step::AnnounceRestart(node),
            };
            self.script.add(at, step);
        }

        at += Duration::from_secs(2) + self.draw_delay(10_000);
        nodes.shuffle(&mut self.rng);
        if self.rng.random() {
            self.cut_off(at, nodes[0]);
        }
        for node in nodes {
            let is_late = self.rng.random_bool(LATE_SHARE);
            let at = at + self.draw_delay(if is_late { 40_000 } else { 2000 });
            self.restart(at, node);
        }
    }

    /// Puts `node` behind a firewall, and returns for how long.
    fn cut_off(&mut self, at: Duration, node: Slot) -> Duration {
        let length = self.draw_delay(50_000);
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
            .add(at, Step::Fault(Fault::Restart(node, Restart::default())));
        self.script.ends = self.script.ends.max(at);
    }

    fn draw_delay(&mut self, ms_max: u64) -> Duration {
        Duration::from_millis(self.rng.random_range(1..=ms_max))
    }
}
