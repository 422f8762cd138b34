//! Congestion control: detects from late acks that hosts or links are overloaded.
//!
//! A lost ack calls for another probe, but a late one calls for fewer. Each back-off level doubles
//! the probe timeouts, what a probe costs against the limit on probe traffic, and the time over which updates are
//! batched. Packet loss, dead members, paused members and a few slow ones do not raise the level.
//!
//! Under congestion most suspicions are false, and pushing them would add to it. A node that backs off therefore
//! only piggybacks them on its probes, except for those that report the exit of a process.

use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::config::Config;
use crate::time::Instant;

/// The number of different members whose late acks raise the level. One or two may simply be slow themselves.
const LATE_MEMBERS: usize = 3;
/// The number of consecutive timely acks that cancel earlier late ones and may lower the level.
const TIMELY_ACKS: u32 = 4;
/// A round trip of up to this many ack timeouts is a long path with jitter, and no sign of congestion.
const PATH_TIMEOUTS: f64 = 1.5;
/// The highest level, at which the node is 64 times slower.
const LEVEL_MAX: u32 = 6;

/// Exponential back-off, driven by the round-trip times of direct probes.
#[derive(Clone, Debug)]
pub struct Backoff {
    ack_timeout: Duration,
    /// The limit of the scaled timeout. It leaves room for several probes within the *pause tolerance*, the time for
    /// which a member may be silent without being declared dead.
    timeout_max: Duration,
    level: u32,
    raised_at: Instant,
    /// The members whose acks were late since the samples were last cleared.
    late_members: Vec<NameHash>,
    /// The send time of the latest probe that was answered in time.
    timely_sent_at: Instant,
    /// The number of consecutive timely acks, and the longest round trip among them.
    timely_acks: u32,
    slowest: Duration,
}

impl Backoff {
    /// Creates the state of an uncongested node.
    #[must_use]
    pub fn new(config: &Config) -> Self {
        Backoff {
            ack_timeout: config.ack_timeout,
            timeout_max: config.pause_tolerance / 2,
            level: 0,
            raised_at: Instant::ORIGIN,
            late_members: Vec::new(),
            timely_sent_at: Instant::ORIGIN,
            timely_acks: 0,
            slowest: Duration::ZERO,
        }
    }

    /// Records the ack of `member` to a probe sent at `sent_at`.
    pub fn record(&mut self, member: NameHash, sent_at: Instant, now: Instant) {
        // As in TCP, one burst of delayed acks raises the level only once.
        if sent_at < self.raised_at {
            return;
        }
        let round_trip = now.since(sent_at);
        if round_trip <= self.timeout().max(self.path_max()) {
            self.timely_sent_at = self.timely_sent_at.max(sent_at);
            self.record_timely(round_trip);
        } else if sent_at >= self.timely_sent_at {
            // A late ack counts only if no later probe was answered in time. Otherwise the delay arose at that one
            // target, and not in a queue that all probes share.
            self.record_late(member, now);
        }
    }

    fn record_late(&mut self, member: NameHash, now: Instant) {
        if self.late_members.contains(&member) {
            return;
        }
        self.timely_acks = 0;
        self.late_members.push(member);
        if self.late_members.len() == LATE_MEMBERS {
            if self.level < LEVEL_MAX && 2 * self.timeout() <= self.timeout_max {
                self.level += 1;
                self.raised_at = now;
            }
            self.clear_samples();
        }
    }

    fn record_timely(&mut self, round_trip: Duration) {
        self.timely_acks += 1;
        self.slowest = self.slowest.max(round_trip);
        if self.timely_acks == TIMELY_ACKS {
            // The level falls only if these acks would also have been timely at the lower level.
            if self.slowest <= (self.timeout() / 2).max(self.path_max()) {
                self.level = self.level.saturating_sub(1);
            }
            self.clear_samples();
        }
    }

    fn clear_samples(&mut self) {
        self.late_members.clear();
        self.timely_acks = 0;
        self.slowest = Duration::ZERO;
    }

    /// The factor by which this node slows down: a power of two, and 1 without congestion.
    #[must_use]
    pub fn factor(&self) -> u32 {
        1 << self.level
    }

    /// The estimated queueing delay of a round trip. It is zero without congestion.
    #[must_use]
    pub fn delay(&self) -> Duration {
        self.timeout() - self.ack_timeout
    }

    /// The longest round trip that never causes a back-off.
    #[must_use]
    pub fn path_max(&self) -> Duration {
        self.ack_timeout.mul_f64(PATH_TIMEOUTS)
    }

    fn timeout(&self) -> Duration {
        self.ack_timeout * self.factor()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(n: u8) -> NameHash {
        NameHash::from_wire([n; 8])
    }

    #[test]
    fn the_factor_follows_the_delay_of_many_members() {
        let (mut backoff, mut now) = (Backoff::new(&Config::lan()), Instant::ORIGIN);
        for (members, delay_ms, factor) in [
            (2, 900, 1),
            (8, 100, 8),
            (8, 9000, 64),
            (8, 35, 2),
            (8, 25, 1),
            (1, 1, 1),
        ] {
            for n in 0..40 {
                let sent_at = now;
                now = now + Duration::from_millis(delay_ms);
                backoff.record(member(n % members), sent_at, now);
            }
            assert_eq!(backoff.factor(), factor, "{members} at {delay_ms} ms");
        }
    }

    #[test]
    fn members_that_resume_together_are_not_congestion() {
        let mut backoff = Backoff::new(&Config::lan());
        let at = |ms| Instant::ORIGIN + Duration::from_millis(ms);
        backoff.record(member(0), at(1500), at(1501));
        (1..10).for_each(|n| backoff.record(member(n), at(100 * u64::from(n)), at(2000)));
        assert_eq!(backoff.factor(), 1);
    }

    #[test]
    fn one_burst_of_late_acks_counts_once() {
        let mut backoff = Backoff::new(&Config::lan());
        let now = Instant::ORIGIN + Duration::from_secs(4);
        (0..100).for_each(|n| backoff.record(member(n), Instant::ORIGIN, now));
        assert_eq!(backoff.factor(), 2);
    }
}
