//! The arithmetic of all rate limits. Their rates and bursts are defined where they apply.

use std::time::Duration;

use super::{Instant, nanos};

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// A bucket that drains in real time: the generic cell rate algorithm (ITU-T I.371).
///
/// Levels and costs are drain times. With one event per `interval` in bursts of `n`, an event costs
/// `interval` and the capacity is `n * interval`. The default bucket is empty.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeakyBucket {
    empty_at: Instant,
}

impl LeakyBucket {
    /// The time until the bucket is empty.
    #[must_use]
    pub fn level(self, now: Instant) -> Duration {
        self.empty_at.since(now)
    }

    /// Whether `cost` fits within `capacity`.
    #[must_use]
    pub fn has_room(self, now: Instant, cost: Duration, capacity: Duration) -> bool {
        self.empty_at.max(now) + cost <= now + capacity
    }

    /// Adds `cost` whatever the level.
    pub fn add(&mut self, now: Instant, cost: Duration) {
        self.empty_at = self.empty_at.max(now) + cost;
    }

    /// Adds `cost` if it fits within `capacity`, and returns whether it did.
    pub fn try_add(&mut self, now: Instant, cost: Duration, capacity: Duration) -> bool {
        let fits = self.has_room(now, cost, capacity);
        if fits {
            self.add(now, cost);
        }
        fits
    }

    /// Discards whatever exceeds `capacity`.
    pub fn spill(&mut self, now: Instant, capacity: Duration) {
        self.empty_at = self.empty_at.min(now + capacity);
    }
}

/// A [`LeakyBucket`] counted in tokens, for costs that are known only afterwards. One withdrawal
/// may overdraw the burst; the next has to wait.
#[derive(Clone, Debug)]
pub struct TokenBucket {
    /// The withdrawn tokens, as the time needed to refill them. Each adds `1 / rate` seconds.
    spent: LeakyBucket,
    /// The part of that time below a nanosecond, in units of `1 / rate` ns. Carrying it over keeps the rate exact.
    remainder: u64,
    rate: u64,
    burst: u64,
}

impl TokenBucket {
    /// Creates a full bucket of `burst` tokens that refills at `rate` tokens per second.
    #[must_use]
    pub fn new(rate: u32, burst: u32) -> Self {
        TokenBucket {
            spent: LeakyBucket::default(),
            remainder: 0,
            rate: rate.max(1).into(),
            burst: burst.into(),
        }
    }

    /// Withdraws `tokens`.
    pub fn take(&mut self, now: Instant, tokens: usize) {
        let is_refilled = self.spent.empty_at < now;
        if is_refilled {
            self.remainder = 0;
        }

        // The cost is in units of `1 / rate` ns, in which a token is worth `NANOS_PER_SECOND`.
        let cost = NANOS_PER_SECOND
            .saturating_mul(tokens as u64)
            .saturating_add(self.remainder);
        self.spent.add(now, Duration::from_nanos(cost / self.rate));
        self.remainder = cost % self.rate;
    }

    /// The time until the bucket is no longer overdrawn, to the nearest nanosecond.
    #[must_use]
    pub fn wait(&self, now: Instant) -> Duration {
        let is_refilled = self.spent.empty_at < now;
        if is_refilled {
            return Duration::ZERO;
        }

        // The wait is the part of the level that exceeds the burst. Both are in units of `1 / rate` ns here.
        // Adding `(rate - 1) / 2` makes the final division round to the nearest nanosecond. An exact half rounds
        // down, so that a caller that has waited for the result gets zero next time.
        let level = nanos(self.spent.level(now))
            .saturating_mul(self.rate)
            .saturating_add(self.remainder + (self.rate - 1) / 2);
        Duration::from_nanos(level.saturating_sub(self.burst * NANOS_PER_SECOND) / self.rate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::from_nanos(1 << 40);
    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_leaky_bucket_admits_a_burst_and_then_its_rate() {
        let mut bucket = LeakyBucket::default();
        let mut admitted = |now| (0..99).filter(|_| bucket.try_add(now, MS, 10 * MS)).count();
        assert_eq!(admitted(NOW), 10);
        assert_eq!(admitted(NOW + 3 * MS), 3);
        assert_eq!(admitted(NOW + 1000 * MS), 10);
        bucket.spill(NOW, 4 * MS);
        assert_eq!(bucket.level(NOW), 4 * MS);
    }

    #[test]
    fn a_token_bucket_bounds_bytes_per_second() {
        let mut bucket = TokenBucket::new(1000, 2000);
        bucket.take(NOW, 2500);
        assert_eq!(bucket.wait(NOW), 500 * MS);
        assert_eq!(bucket.wait(NOW + 600 * MS), Duration::ZERO);
    }

    #[test]
    fn rounding_neither_accumulates_nor_outlasts_the_wait() {
        for (rate, burst) in [(3, 0), (1 << 16, 9), (u32::MAX, 1)] {
            let mut bucket = TokenBucket::new(rate, burst);
            for _ in 0..1000 {
                bucket.take(NOW, 1);
                assert_eq!(bucket.wait(NOW + bucket.wait(NOW)), Duration::ZERO);
            }
            let mut at_once = TokenBucket::new(rate, burst);
            at_once.take(NOW, 1000);
            assert_eq!(bucket.wait(NOW), at_once.wait(NOW), "{rate}");
        }
    }
}
