//! A token bucket for rate limits.

use std::time::Duration;

use crate::time::Instant;

/// A budget that refills at a constant rate. One withdrawal may overdraw it; the next has to wait.
#[derive(Clone, Debug)]
pub struct TokenBucket {
    rate: f64,
    burst: f64,
    level: f64,
    filled_at: Instant,
}

impl TokenBucket {
    /// Creates a full bucket of `burst` tokens that refills at `rate` tokens per second.
    #[must_use]
    pub fn new(rate: u32, burst: u32, now: Instant) -> Self {
        let burst = f64::from(burst);
        TokenBucket {
            rate: f64::from(rate),
            burst,
            level: burst,
            filled_at: now,
        }
    }

    /// Withdraws `bytes` tokens.
    pub fn take(&mut self, now: Instant, bytes: usize) {
        self.level = self.level_at(now) - bytes as f64;
        self.filled_at = now;
    }

    /// The time until the bucket is no longer overdrawn.
    #[must_use]
    pub fn wait(&self, now: Instant) -> Duration {
        Duration::from_secs_f64((-self.level_at(now) / self.rate).max(0.0))
    }

    fn level_at(&self, now: Instant) -> f64 {
        (self.level + self.rate * now.since(self.filled_at).as_secs_f64()).min(self.burst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_bucket_bounds_bytes_per_second() {
        let mut bucket = TokenBucket::new(1000, 2000, Instant::ORIGIN);
        bucket.take(Instant::ORIGIN, 2500);
        assert_eq!(bucket.wait(Instant::ORIGIN), 500 * MS);
        assert_eq!(bucket.wait(Instant::ORIGIN + 600 * MS), Duration::ZERO);
    }
}
