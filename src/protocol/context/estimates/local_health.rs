//! Local health: detects from timer delays that this node itself is slow.

use std::time::Duration;

use crate::time::{Instant, nanos};

/// Delays up to this multiple of the average are normal.
const USUAL_TIMES: u64 = 4;
/// The inverse weight of one sample in the average delay.
const USUAL_WEIGHT: u64 = 32;
/// Worst local health.
const SCORE_MAX: u32 = 8;

/// Whether a timer fired on time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Punctuality {
    /// The timeout is valid evidence.
    OnTime,
    /// This node was stalled, so the timeout proves nothing.
    Late,
}

/// The local health of Dadgar, Phillips and Currey, "Lifeguard", DSN 2018, measured from timer
/// delays instead of missing acks.
///
/// The threshold adapts to the host. On an overloaded machine where every timer is 100 ms late, a
/// fixed threshold would void every timeout and no crash would be detected. Adapting is safe,
/// because received messages are handled before a late timer fires.
#[derive(Clone, Debug)]
pub struct LocalHealth {
    /// The bounds of the *threshold*, the delay above which a timer is late. These two and `usual` are in
    /// nanoseconds, for speed.
    late_threshold: u64,
    threshold_max: u64,
    /// The moving average of the timers' delays.
    usual: u64,
    /// For how long after a late timer the node distrusts its own missed probes.
    discount: Duration,
    /// Rises by one with each late timer, and falls by one with each call of `recover` from `late_until` on.
    score: u32,
    /// The end of the `discount` that followed the latest late timer.
    late_until: Instant,
    /// The total delay of all late timers.
    asleep: Duration,
}

impl LocalHealth {
    /// Creates a healthy state. The threshold adapts between `late_threshold` and a third of the
    /// pause tolerance, or half a period if that is longer. After exceeding it, the node discounts
    /// its own misses for two periods.
    #[must_use]
    pub fn new(
        late_threshold: Duration,
        probe_period: Duration,
        pause_tolerance: Duration,
    ) -> Self {
        let discount = 2 * probe_period;
        LocalHealth {
            late_threshold: nanos(late_threshold),
            threshold_max: nanos(
                (pause_tolerance / 3)
                    .max(probe_period / 2)
                    .max(late_threshold),
            ),
            usual: 0,
            discount,
            score: 0,
            late_until: Instant::ORIGIN,
            asleep: Duration::ZERO,
        }
    }

    /// Records that a deadline was handled `lateness` after it was due.
    pub fn woke(&mut self, now: Instant, lateness: Duration) -> Punctuality {
        let threshold = self.threshold();
        let late_by = nanos(lateness);
        // One long stall must not dominate the average.
        let sample = late_by.min(2 * threshold);
        self.usual = (self.usual * (USUAL_WEIGHT - 1) + sample) / USUAL_WEIGHT;
        if late_by <= threshold {
            return Punctuality::OnTime;
        }
        self.asleep = self.asleep.saturating_add(lateness);
        self.late_until = now + self.discount;
        self.score = (self.score + 1).min(SCORE_MAX);
        Punctuality::Late
    }

    /// The current delay above which a timer is late.
    fn threshold(&self) -> u64 {
        (self.usual * USUAL_TIMES).clamp(self.late_threshold, self.threshold_max)
    }

    /// Improves the score, unless a timer was late recently. Runs once per probe period.
    pub fn recover(&mut self, now: Instant) {
        if now >= self.late_until {
            self.score = self.score.saturating_sub(1);
        }
    }

    /// The awake clock, which excludes the time for which this node was stalled.
    #[must_use]
    pub fn awake(&self, now: Instant) -> Instant {
        now.before(self.asleep)
    }

    /// The minimum rate of unanswered probes to assume for this node. It is one half shortly after a stall, so that
    /// a missing ack then counts for little against its target.
    #[must_use]
    pub fn miss_floor(&self, now: Instant) -> f64 {
        if now < self.late_until { 0.5 } else { 0.0 }
    }

    /// Whether a timer was late recently, or the average delay is so long that a calm host would count it as late.
    #[must_use]
    pub fn is_overloaded(&self) -> bool {
        self.score > 0 || self.usual > self.late_threshold
    }

    /// The local health score, from 0 (healthy) to 8 (timers are always late). It lengthens probe timeouts.
    #[must_use]
    pub fn score(&self) -> u32 {
        self.score
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn lateness_stops_the_awake_clock_and_heals() {
        let mut health = LocalHealth::new(20 * MS, 1000 * MS, 6000 * MS);
        let now = Instant::ORIGIN + 10_000 * MS;
        assert_eq!(health.woke(now, 20 * MS), Punctuality::OnTime);
        assert_eq!(health.awake(now), now);
        assert_eq!(health.woke(now, 3000 * MS), Punctuality::Late);
        assert_eq!(health.awake(now), now.before(3000 * MS));
        assert_eq!((health.score(), health.miss_floor(now)), (1, 0.5));
        let later = now + 2000 * MS;
        assert_eq!(health.miss_floor(later), 0.0);
        health.recover(later);
        assert_eq!(health.score(), 0);
    }

    #[test]
    fn the_score_saturates() {
        let mut health = LocalHealth::new(20 * MS, 1000 * MS, 6000 * MS);
        for _ in 0..20 {
            health.woke(Instant::ORIGIN, 3000 * MS);
        }
        assert_eq!(health.score(), SCORE_MAX);
    }

    #[test]
    fn the_threshold_adapts_up_to_a_third_of_the_pause_tolerance() {
        let mut health = LocalHealth::new(20 * MS, 1000 * MS, 6000 * MS);
        let now = Instant::ORIGIN + 10_000 * MS;
        for _ in 0..500 {
            health.woke(now, 100 * MS);
        }
        assert_eq!(health.woke(now, 390 * MS), Punctuality::OnTime);
        assert_eq!(health.woke(now, 600 * MS), Punctuality::Late);
        for _ in 0..500 {
            health.woke(now, 3000 * MS);
        }
        assert_eq!(health.woke(now, 2000 * MS), Punctuality::OnTime);
        assert_eq!(health.woke(now, 2001 * MS), Punctuality::Late);
        for _ in 0..500 {
            health.woke(now, MS);
        }
        assert_eq!(health.woke(now, 21 * MS), Punctuality::Late);
    }
}
