//! Results of a load test.

use std::collections::{BTreeMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

/// Statuses, latencies and body hashes of the responses.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) statuses: BTreeMap<u16, u64>,
    /// Requests without a response.
    pub(super) errors: u64,
    /// The cause of the first error.
    pub(super) reason: Option<String>,
    /// The latency of each response, in microseconds.
    micros: Vec<u32>,
    /// The hashes of the bodies. All responses to one idempotency key should have the same body.
    bodies: HashSet<u64>,
}

impl Tally {
    /// Records a response and its latency.
    pub(super) fn record(&mut self, status: u16, body: &[u8], took: Duration) {
        *self.statuses.entry(status).or_default() += 1;
        self.micros
            .push(u32::try_from(took.as_micros()).unwrap_or(u32::MAX));
        let mut hasher = DefaultHasher::new();
        body.hash(&mut hasher);
        self.bodies.insert(hasher.finish());
    }

    /// Records a request without a response.
    pub(super) fn fail(&mut self, reason: &str) {
        self.errors += 1;
        self.reason.get_or_insert_with(|| reason.to_owned());
    }

    /// Merges the results of another connection.
    pub(super) fn add(&mut self, other: Tally) {
        for (status, count) in other.statuses {
            *self.statuses.entry(status).or_default() += count;
        }
        self.errors += other.errors;
        self.reason = self.reason.take().or(other.reason);
        self.micros.extend(other.micros);
        self.bodies.extend(other.bodies);
    }

    /// The number of responses with `status`.
    pub(super) fn count(&self, status: u16) -> u64 {
        self.statuses.get(&status).copied().unwrap_or(0)
    }

    /// The total number of responses.
    pub(super) fn answers(&self) -> u64 {
        self.statuses.values().sum()
    }

    /// The number of distinct response bodies.
    pub(super) fn distinct_bodies(&self) -> usize {
        self.bodies.len()
    }

    /// The latency in milliseconds at quantile `share`, from 0 to 1.
    pub(super) fn percentile(&mut self, share: f64) -> f64 {
        self.micros.sort_unstable();
        let last = self.micros.len().saturating_sub(1);
        let at = (last as f64 * share).round() as usize;
        self.micros
            .get(at)
            .map_or(0.0, |&micros| f64::from(micros) / 1000.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_add_up_over_connections() {
        let (mut one, mut other) = (Tally::default(), Tally::default());
        one.record(201, b"a", Duration::from_millis(1));
        one.record(200, b"a", Duration::from_millis(2));
        other.record(200, b"b", Duration::from_millis(9));
        other.fail("reset");
        one.add(other);
        assert_eq!((one.answers(), one.count(200), one.count(201)), (3, 2, 1));
        assert_eq!((one.errors, one.distinct_bodies()), (1, 2));
        assert_eq!((one.percentile(0.5), one.percentile(0.99)), (2.0, 9.0));
        assert_eq!(one.reason.as_deref(), Some("reset"));
    }
}
