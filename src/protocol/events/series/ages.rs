//! Lower bounds on the ages of the events in a *series*: those that one member, their *origin*, sent
//! in one generation.
//!
//! An origin knows when it published an event. A receiver knows that it existed on arrival, and
//! learns more from the ages in fetch replies and retries. An age may be too low but never too high,
//! so a new member that skips the events from before its first start skips no later one by mistake.
//!
//! Ages are too low for three reasons:
//!
//! - They leave out the time in transit.
//! - A series keeps only a few checkpoints, so the ages of a busy origin's events can be up to a fifth too low.
//! - A peer that has restarted counts an event's age from when it stored the event. It counts from the restart
//!   instead if its host has rebooted, and for events beyond its newest 16,384.

use std::time::Duration;

use crate::time::Instant;
use crate::wire::EVENT_AGES_MAX;

/// A reading of the monotonic clock in milliseconds. Unlike an [`Instant`], it can precede the
/// clock's origin.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Moment(i64);

impl Moment {
    /// The moment `age` before `now`.
    pub fn before(now: Instant, age: Duration) -> Self {
        let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        Moment((now.as_nanos() / 1_000_000).cast_signed() - age)
    }

    /// The milliseconds that have passed since.
    pub fn age_ms(self, now: Instant) -> u64 {
        let now = Moment::before(now, Duration::ZERO);
        now.0.saturating_sub(self.0).max(0).cast_unsigned()
    }
}

/// States that the events up to `upto` existed at the moment `at`.
#[derive(Clone, Copy, Debug)]
struct Checkpoint {
    upto: u64,
    at: Moment,
}

/// What is known about the ages of one series' events.
#[derive(Clone, Debug, Default)]
pub struct Ages {
    /// Ascending both in sequence number and in time.
    checkpoints: Vec<Checkpoint>,
}

impl Ages {
    /// Records that the events up to `upto` are at least `age` old.
    pub fn note(&mut self, upto: u64, age: Duration, now: Instant) {
        let at = Moment::before(now, age);
        let points = &mut self.checkpoints;

        // Nothing is learnt if this or a later event is already known to be at least as old.
        let next = points.partition_point(|point| point.upto < upto);
        let is_implied = points.get(next).is_some_and(|point| point.at <= at);
        if is_implied {
            return;
        }

        // The new checkpoint replaces those that cover no more events and are no older.
        let start = points.partition_point(|point| point.at < at);
        let end = points.partition_point(|point| point.upto <= upto);
        points.splice(start..end, [Checkpoint { upto, at }]);

        if points.len() > EVENT_AGES_MAX {
            self.thin_out(now);
        }
    }

    /// Drops the checkpoint whose events lose the smallest share of their age.
    fn thin_out(&mut self, now: Instant) {
        const FIXED_POINT_ONE: u64 = 1 << 16;

        // Without a checkpoint, its events get the age of the next one, although they may be nearly
        // as old as the previous one. So the checkpoint whose two neighbours are closest in age, as a ratio, is the
        // cheapest to drop. The first and the last have only one neighbour, and stay.
        let age = |index: usize| self.checkpoints[index].at.age_ms(now);
        let age_ratio =
            |&index: &usize| age(index - 1).saturating_mul(FIXED_POINT_ONE) / age(index + 1).max(1);
        if let Some(index) = (1..self.checkpoints.len() - 1).min_by_key(age_ratio) {
            self.checkpoints.remove(index);
        }
    }

    /// The checkpoints that cover the events from `first` to `last`, as they are sent to peers: a
    /// sequence number and an age in milliseconds.
    pub fn covering(&self, first: u64, last: u64, now: Instant) -> Vec<(u64, u64)> {
        let start = self.checkpoints.partition_point(|point| point.upto < first);
        // The first checkpoint at or after `last` is included, because it gives the age of `last`.
        let end = self.checkpoints.partition_point(|point| point.upto < last) + 1;
        let covering = self.checkpoints.iter().take(end).skip(start);
        covering
            .map(|point| (point.upto, point.at.age_ms(now)))
            .collect()
    }

    /// Whether the event `sequence` has an age.
    pub fn covers(&self, sequence: u64) -> bool {
        self.checkpoints
            .last()
            .is_some_and(|point| sequence <= point.upto)
    }

    /// The last event that is known to precede `moment`.
    pub fn last_before(&self, moment: Moment) -> Option<u64> {
        let older = self
            .checkpoints
            .iter()
            .take_while(|point| point.at < moment);
        older.last().map(|point| point.upto)
    }

    /// Drops what is known about the events after `upto`.
    pub fn truncate(&mut self, upto: u64) {
        self.checkpoints.retain(|point| point.upto <= upto);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    #[test]
    fn the_greatest_known_age_applies_and_keeps_running() {
        let mut ages = Ages::default();
        let now = Instant::ORIGIN + seconds(1);
        for (upto, age) in [(9, 0), (2, 50), (5, 20), (4, 10), (7, 30), (9, 0)] {
            ages.note(upto, seconds(age), now);
        }

        let later = now + seconds(1);
        let all = [(2, 51_000), (7, 31_000), (9, 1000)];
        assert_eq!(ages.covering(1, 20, later), all);
        assert_eq!(ages.covering(3, 5, later), all[1..2]);
        let last_older_than = |age| ages.last_before(Moment::before(now, seconds(age)));
        assert_eq!([60, 40, 5].map(last_older_than), [None, Some(2), Some(7)]);
    }

    #[test]
    fn a_long_series_understates_ages_by_less_than_a_fifth() {
        const DAY: u64 = 86_400;
        let mut ages = Ages::default();
        for second in 1..=DAY {
            ages.note(second, Duration::ZERO, Instant::ORIGIN + seconds(second));
        }
        assert_eq!(ages.checkpoints.len(), EVENT_AGES_MAX);
        for event in 1..=DAY {
            let stated = ages.covering(event, event, Instant::ORIGIN + seconds(DAY))[0].1;
            let age = 1000 * (DAY - event);
            assert!((age * 4 / 5..=age).contains(&stated), "{stated} of {age}");
        }
    }
}
