//! Estimates packet loss from unanswered probes of live members.

/// The initial miss rate.
const PRIOR: f64 = 0.02;
/// The weight of one probe, so the average covers about the last 32.
const WEIGHT: f64 = 1.0 / 32.0;
/// The minimum miss rate. It limits one missing ack to a phi (suspicion level) of 2, even on a perfect network.
const SHARE_MIN: f64 = 0.01;
/// Below this miss rate, gossip sends fewer copies of routine changes.
const LOW_SHARE_MAX: f64 = 0.06;

/// An exponential average of the miss rate. Only misses of members that later prove alive count, so
/// that a dead member does not look like a bad network.
#[derive(Clone, Copy, Debug)]
pub struct LossEstimate {
    share: f64,
}

impl Default for LossEstimate {
    fn default() -> Self {
        LossEstimate { share: PRIOR }
    }
}

impl LossEstimate {
    /// Creates an estimate with the miss rate `share`.
    #[must_use]
    pub fn of(share: f64) -> Self {
        LossEstimate { share }
    }

    /// Records a timely ack.
    pub fn answered(&mut self) {
        self.share -= WEIGHT * self.share;
    }

    /// Records a lost probe.
    pub fn missed(&mut self) {
        self.share += WEIGHT * (1.0 - self.share);
    }

    /// Takes back a recent loss whose ack has arrived after all.
    pub fn retract(&mut self) {
        self.share = ((self.share - WEIGHT) / (1.0 - WEIGHT)).max(0.0);
    }

    /// The miss rate, from 0 to 1.
    #[must_use]
    pub fn share(&self) -> f64 {
        self.share
    }

    /// Whether a few copies of a message are enough to reach a member.
    #[must_use]
    pub fn is_low(&self) -> bool {
        self.share < LOW_SHARE_MAX
    }
}

/// The phi of one missing ack at the miss rate `share`: its -log10, from 0 to 2.
#[must_use]
pub fn miss_phi(share: f64) -> f64 {
    -libm::log10(share.clamp(SHARE_MIN, 1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_miss_weighs_less_at_higher_loss() {
        assert_eq!(miss_phi(0.0), 2.0);
        assert_eq!(miss_phi(0.01), 2.0);
        assert!((miss_phi(0.1) - 1.0).abs() < 1e-12);
        assert_eq!(miss_phi(1.0), 0.0);
    }

    #[test]
    fn the_estimate_follows_the_network() {
        let mut estimate = LossEstimate::default();
        for _ in 0..300 {
            estimate.missed();
            estimate.answered();
        }
        assert!(
            (estimate.share() - 0.5).abs() < 0.05,
            "{}",
            estimate.share()
        );
        for _ in 0..300 {
            estimate.answered();
        }
        assert!(estimate.share() < 0.001);
    }
}
