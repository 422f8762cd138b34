//! Round-trip time estimation and the adaptive ack timeout.

use std::time::Duration;

use crate::time::Instant;

/// The weights of one sample as right shifts: 1/8 in the mean and 1/4 in the deviation, as in RFC 6298.
const MEAN_SHIFT: u32 = 3;
const DEVIATION_SHIFT: u32 = 2;

/// A sample below the mean by this factor shows that the hosts were slow during earlier samples, as in a cold
/// start. The estimate then shrinks by this factor at once. A member may be probed only once in eight probe periods,
/// so smoothing alone would take minutes to recover.
const RECOVERY: u32 = 8;

/// The longest sample, in microseconds. Longer ones count as this long.
const SAMPLE_MAX: u32 = 60_000_000;

/// The smoothed round trip to one member. It is kept in microseconds, so that it takes only eight bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoundTrip {
    mean: u32,
    deviation: u32,
}

impl RoundTrip {
    /// Records one round trip. A sample counts as at least 1 us, because a mean of 0 stands for "no sample yet".
    pub fn record(&mut self, sample: Duration) {
        let sample = u32::try_from(sample.as_micros())
            .unwrap_or(u32::MAX)
            .clamp(1, SAMPLE_MAX);
        if self.mean == 0 {
            *self = RoundTrip {
                mean: sample,
                deviation: sample / 2,
            };
            return;
        }
        if sample < self.mean / RECOVERY {
            self.mean /= RECOVERY;
            self.deviation /= RECOVERY;
            return;
        }
        let error = sample.abs_diff(self.mean);
        let smooth = |old: u32, new: u32, shift: u32| {
            (old - (old >> shift)).saturating_add(new >> shift).max(1)
        };
        self.deviation = smooth(self.deviation, error, DEVIATION_SHIFT);
        self.mean = smooth(self.mean, sample, MEAN_SHIFT);
    }

    /// The smoothed round trip; `None` before the first sample.
    #[must_use]
    pub fn mean(&self) -> Option<Duration> {
        (self.mean > 0).then(|| Duration::from_micros(self.mean.into()))
    }

    /// The ack timeout: 1.5 times the 99.9th percentile, estimated as the mean plus four
    /// deviations. It lies between `floor` and `ceiling`, and `floor` wins if they conflict.
    #[must_use]
    pub fn timeout(&self, floor: Duration, ceiling: Duration) -> Duration {
        let tail = u64::from(self.mean) + 4 * u64::from(self.deviation);
        Duration::from_micros(tail + tail / 2).clamp(floor, ceiling.max(floor))
    }
}

/// The part of the round trip that persists: the shorter of the last two independent samples.
///
/// A stall delays the probes that are in flight together, whereas a long path delays every probe.
#[derive(Clone, Copy, Debug, Default)]
pub struct PathDelay {
    /// The shortest sample of the previous and of the latest group of overlapping probes.
    previous: Duration,
    latest: Duration,
    /// The arrival of the first ack of the latest group.
    acked_at: Instant,
}

impl PathDelay {
    /// Records the ack of a probe sent at `sent_at`.
    pub fn record(&mut self, sent_at: Instant, now: Instant) {
        let sample = now.since(sent_at);
        // A probe that was sent before the group's first ack arrived overlaps with it. Any other starts a new group.
        if sent_at < self.acked_at {
            self.latest = self.latest.min(sample);
        } else {
            (self.previous, self.latest, self.acked_at) = (self.latest, sample, now);
        }
    }

    /// The delay, which is zero until there are two independent samples.
    #[must_use]
    pub fn get(&self) -> Duration {
        self.previous.min(self.latest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_timeout_follows_a_slow_member_between_its_bounds() {
        let mut round_trip = RoundTrip::default();
        assert_eq!(round_trip.mean(), None);
        assert_eq!(round_trip.timeout(20 * MS, 500 * MS), 20 * MS);
        for _ in 0..100 {
            round_trip.record(80 * MS);
        }
        let mean = round_trip.mean().expect("measured");
        assert!(mean > 75 * MS && mean < 85 * MS, "{mean:?}");
        let timeout = round_trip.timeout(20 * MS, 500 * MS);
        assert!(timeout >= 115 * MS && timeout < 160 * MS, "{timeout:?}");
        round_trip.record(Duration::MAX);
        assert_eq!(round_trip.timeout(20 * MS, 500 * MS), 500 * MS);
    }

    #[test]
    fn the_path_delay_ignores_a_single_stall() {
        let mut delay = PathDelay::default();
        let mut record = |sent: u32, acked: u32| {
            delay.record(Instant::ORIGIN + sent * MS, Instant::ORIGIN + acked * MS);
            delay.get().as_millis()
        };
        assert_eq!(record(0, 1), 0);
        assert_eq!([1000, 2000, 3000].map(|sent| record(sent, 4000)), [1; 3]);
        assert_eq!(record(5000, 5600), 600);
        assert_eq!(record(6000, 6002), 2);
    }

    #[test]
    fn the_estimate_recovers_after_a_few_fast_acks() {
        let mut round_trip = RoundTrip::default();
        round_trip.record(1500 * MS);
        assert_eq!(round_trip.timeout(20 * MS, 500 * MS), 500 * MS);
        for _ in 0..4 {
            round_trip.record(MS / 2);
        }
        assert_eq!(round_trip.timeout(20 * MS, 500 * MS), 20 * MS);
        assert!(round_trip.mean().is_some_and(|mean| mean < 3 * MS));
    }
}
