//! Tracks which members have yet to acknowledge this node's events, and when to retry each.
//!
//! A *series* is the events that this node sent in one generation, and its *head* is the last of
//! them. A *collection* first gathers an event's [acknowledgements](super::acks) along the paths of
//! its broadcast. When it ends, this node still *owes* the events to every member whose
//! acknowledgement is missing, and sends retries to those members. A *run* is one process of a member, and each run
//! has a higher generation than the one before.
//!
//! Unacknowledged events cause *backpressure*: when there are too many, the origin refuses new ones. A receiver
//! that acknowledges nothing for about 40 s no longer counts, so that it cannot block publishers for good.

use std::time::Duration;

use crate::member::{Generation, NameHash};
use crate::time::{Instant, doubled};
use crate::util::sorted::SortedMap;

/// Generations tracked individually, as many as one retry can name. A receiver still finds older
/// ones, because the first event of each series travels with a reference to the last event of the
/// series before.
pub const GENERATIONS_MAX: usize = 4;
/// Maximum interval between retries.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Retries before the backoff begins. Under packet loss, quick retries succeed soonest. They must outlast the
/// fetch of a large event, which takes seconds then, because the member cannot acknowledge it earlier.
const FAST_RETRIES: u32 = 32;
/// Unanswered retries, about 40 s of them, after which a member no longer causes backpressure.
const BACKPRESSURE_RETRIES: u32 = FAST_RETRIES + 10;

/// One run of a member. Its acknowledgements do not count for its later runs.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    member: NameHash,
    generation: Generation,
}

impl Peer {
    pub fn new(member: NameHash, generation: Generation) -> Self {
        Peer { member, generation }
    }
}

/// The result of recording an acknowledgement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AckOutcome {
    /// It covers events that the peer had not acknowledged before.
    New,
    /// It adds nothing, or comes from an earlier run of the member.
    Stale,
    /// It covers events that this node never sent, or a generation that is not tracked.
    NeverSent,
}

/// One member's acknowledgement of one series.
#[derive(Clone, Copy, Debug)]
struct Acked {
    /// The member's generation. A restart invalidates the acknowledgement.
    generation: Generation,
    upto: u64,
}

/// The state of one local series.
#[derive(Clone, Debug, Default)]
struct LocalSeries {
    /// The last sequence number sent.
    head: u64,
    /// Retries ask members to acknowledge the events up to here. It advances when a collection
    /// ends, so it lags behind `head` while acknowledgements may still be on their way.
    asked_upto: u64,
    /// The value of `asked_upto` before the last collection ended. If collections have ended at
    /// events 5 and 8, this is 5 and `asked_upto` is 8.
    asked_before: u64,
    acked: SortedMap<NameHash, Acked>,
    /// The highest acknowledgement ever received.
    acked_by_any: u64,
}

/// A running collection of acknowledgements.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Collecting {
    /// The generation of the event being acknowledged.
    pub generation: Generation,
    /// Its sequence number.
    pub upto: u64,
    /// The deadline, after which retries begin.
    pub until: Instant,
}

/// The retry schedule of one member.
#[derive(Clone, Copy, Debug)]
struct Retry {
    attempts: u32,
    due: Instant,
    /// The first retry since the member last made progress.
    since: Instant,
}

/// The part of one series that a member has not acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unacked {
    /// The generation of the series.
    pub generation: Generation,
    /// The member has acknowledged the events up to here.
    pub acked: u64,
    /// The events up to here were already due for retries before the last collection ended, so the
    /// member probably has them. A retry carries only the later events, and the member fetches any
    /// earlier ones that it lacks.
    pub probably_has: u64,
    /// The member must acknowledge the events up to here.
    pub upto: u64,
}

/// The acknowledgements received and the retries scheduled.
#[derive(Clone, Debug, Default)]
pub struct PendingAcks {
    generations: SortedMap<Generation, LocalSeries>,
    retries: SortedMap<NameHash, Retry>,
    /// The running collection.
    pub collecting: Option<Collecting>,
}

impl PendingAcks {
    /// Records a published event.
    pub fn sent(&mut self, generation: Generation, sequence: u64) {
        let series = self
            .generations
            .get_or_insert_with(generation, Default::default);
        series.head = series.head.max(sequence);
        while self.generations.len() > GENERATIONS_MAX {
            self.generations.pop_first();
        }
    }

    /// Records events of an earlier run, which all members must acknowledge again.
    pub fn restore(&mut self, generation: Generation, sequence: u64) {
        self.sent(generation, sequence);
        self.enable_retries(generation, sequence);
    }

    /// Makes the events of `generation` up to `upto` due for retries.
    fn enable_retries(&mut self, generation: Generation, upto: u64) {
        if let Some(series) = self.generations.get_mut(&generation) {
            series.asked_before = series.asked_upto;
            series.asked_upto = series.asked_upto.max(upto.min(series.head));
        }
    }

    /// Ends the collection and makes its events due for retries.
    pub fn end_collection(&mut self) {
        if let Some(ended) = self.collecting.take() {
            self.enable_retries(ended.generation, ended.upto);
        }
    }

    /// The generation and sequence number of the last event sent.
    #[must_use]
    pub fn newest(&self) -> Option<(Generation, u64)> {
        let (&generation, series) = self.generations.iter().next_back()?;
        Some((generation, series.head))
    }

    /// Whether there are events that need a new collection.
    #[must_use]
    pub fn needs_collection(&self) -> bool {
        let newest = self.generations.iter().next_back();
        self.collecting.is_none()
            && newest.is_some_and(|(_, series)| series.head > series.asked_upto)
    }

    /// Records that a peer has acknowledged the events of `generation` up to `upto`.
    pub fn record_ack(&mut self, generation: Generation, upto: u64, by: Peer) -> AckOutcome {
        let Some(series) = self.generations.get_mut(&generation) else {
            return AckOutcome::NeverSent;
        };
        if upto > series.head {
            return AckOutcome::NeverSent;
        }
        series.acked_by_any = series.acked_by_any.max(upto);

        let nothing_acked = Acked {
            generation: by.generation,
            upto: 0,
        };
        let acked = series.acked.get_or_insert_with(by.member, || nothing_acked);
        // Only the member's latest run counts, and a new run starts with nothing acknowledged.
        if acked.generation > by.generation {
            return AckOutcome::Stale;
        }
        if acked.generation < by.generation {
            *acked = nothing_acked;
        }
        if upto <= acked.upto {
            return AckOutcome::Stale;
        }
        acked.upto = upto;

        if self.owed(by).next().is_none() {
            self.retries.remove(&by.member);
        } else if let Some(retry) = self.retries.get_mut(&by.member) {
            // The member is making progress, so it does not count as unresponsive.
            retry.attempts = 0;
        }
        AckOutcome::New
    }

    /// The sequence number that `peer` has acknowledged in `generation`.
    #[must_use]
    pub fn acked(&self, generation: Generation, peer: Peer) -> u64 {
        self.generations
            .get(&generation)
            .and_then(|series| series.acked.get(&peer.member))
            .filter(|acked| acked.generation == peer.generation)
            .map_or(0, |acked| acked.upto)
    }

    /// The sequence number that a member has last acknowledged in `generation`, in any of its runs.
    #[must_use]
    pub fn last_ack(&self, generation: Generation, member: NameHash) -> u64 {
        let series = self.generations.get(&generation);
        series
            .and_then(|series| series.acked.get(&member))
            .map_or(0, |acked| acked.upto)
    }

    /// The highest sequence number that any member has ever acknowledged in `generation`.
    #[must_use]
    pub fn acked_by_any(&self, generation: Generation) -> u64 {
        let series = self.generations.get(&generation);
        series.map_or(0, |series| series.acked_by_any)
    }

    /// The sequence number that all `members` have acknowledged in `generation`.
    #[must_use]
    pub fn acked_by_all(
        &self,
        generation: Generation,
        mut members: impl Iterator<Item = Peer>,
    ) -> u64 {
        let Some(series) = self.generations.get(&generation) else {
            return 0;
        };
        // The fold stops at the first member that has acknowledged nothing.
        let least = members.try_fold(series.head, |least, member| {
            let upto = self.acked(generation, member).min(least);
            (upto > 0).then_some(upto)
        });
        least.unwrap_or(0)
    }

    /// The ranges for which a member needs retries, oldest first.
    pub fn owed(&self, peer: Peer) -> impl Iterator<Item = Unacked> + '_ {
        self.generations
            .iter()
            .filter_map(move |(&generation, series)| {
                let acked = self.acked(generation, peer);
                (acked < series.asked_upto).then_some(Unacked {
                    generation,
                    acked,
                    probably_has: series.asked_before,
                    upto: series.asked_upto,
                })
            })
    }

    /// Whether the peer `by` has acknowledged the event `sequence` of `generation`. `None` if
    /// neither that generation nor a later one is tracked.
    ///
    /// A member starts a series only after it has finished the earlier ones. So if only generations
    /// 3 to 6 are tracked, an acknowledgement of any event of generation 3 also covers all of
    /// generations 1 and 2.
    pub fn covers(&self, generation: Generation, sequence: u64, by: Peer) -> Option<bool> {
        let tracked = self.generations().find(|&tracked| tracked >= generation)?;
        let needed = if tracked == generation { sequence } else { 1 };
        Some(self.acked(tracked, by) >= needed)
    }

    /// The last sequence number sent in `generation`.
    pub fn head(&self, generation: Generation) -> u64 {
        self.generations
            .get(&generation)
            .map_or(0, |series| series.head)
    }

    /// The tracked generations, oldest first.
    pub fn generations(&self) -> impl Iterator<Item = Generation> + '_ {
        self.generations.keys().copied()
    }

    /// Stops tracking a generation.
    pub fn remove_generation(&mut self, generation: Generation) {
        self.generations.remove(&generation);
    }

    /// Withdraws the events of `generation` after `upto`, when this node's host was reverted to a snapshot. All
    /// members must acknowledge the remaining ones again.
    pub fn rewind(&mut self, generation: Generation, upto: u64) {
        self.collecting.take_if(|own| own.generation == generation);
        self.remove_generation(generation);
        if upto > 0 {
            self.restore(generation, upto);
        }
    }

    /// Makes every scheduled retry due by `due`.
    pub fn hurry(&mut self, due: Instant) {
        let retries = self.retries.values_mut();
        retries.for_each(|retry| retry.due = retry.due.min(due));
    }

    /// Schedules retries from `due` on, unless they are running.
    pub fn schedule_retry(&mut self, member: NameHash, due: Instant) {
        let first = Retry {
            attempts: 0,
            due,
            since: due,
        };
        self.retries.get_or_insert_with(member, || first);
    }

    /// Takes up to `max` due members, most overdue first, and reschedules each after `pause` with
    /// backoff.
    pub fn take_due(&mut self, now: Instant, max: usize, pause: Duration) -> Vec<NameHash> {
        let mut due: Vec<_> = self
            .retries
            .iter()
            .filter(|(_, retry)| retry.due <= now)
            .map(|(&member, retry)| (retry.due, member))
            .collect();
        due.sort_unstable();
        due.truncate(max);

        for (_, member) in &due {
            if let Some(retry) = self.retries.get_mut(member) {
                if retry.attempts == 0 {
                    retry.since = now;
                }
                retry.attempts += 1;
                let doublings = retry.attempts.saturating_sub(FAST_RETRIES);
                retry.due = now + doubled(pause, doublings, PAUSE_MAX);
            }
        }
        due.into_iter().map(|(_, member)| member).collect()
    }

    /// Whether a member has been unresponsive for so long that publishers no longer wait for it.
    #[must_use]
    pub fn is_unresponsive(&self, member: NameHash) -> bool {
        let retry = self.retries.get(&member);
        retry.is_some_and(|retry| retry.attempts >= BACKPRESSURE_RETRIES)
    }

    /// The members with unanswered retries, and the time of the first.
    pub fn waiting_since(&self) -> impl Iterator<Item = (NameHash, Instant)> + '_ {
        let unanswered = self.retries.iter().filter(|(_, retry)| retry.attempts > 0);
        unanswered.map(|(&member, retry)| (member, retry.since))
    }

    /// Cancels a member's retries.
    pub fn cancel_retries(&mut self, member: NameHash) {
        self.retries.remove(&member);
    }

    /// The time of the next retry.
    #[must_use]
    pub fn next_due(&self) -> Option<Instant> {
        self.retries.values().map(|retry| retry.due).min()
    }

    /// The number of members with scheduled retries.
    #[must_use]
    pub fn retries(&self) -> usize {
        self.retries.len()
    }

    /// Drops all state of a member.
    pub fn drop_member(&mut self, member: NameHash) {
        self.retries.remove(&member);
        self.generations.values_mut().for_each(|series| {
            series.acked.remove(&member);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const GENERATION: Generation = Generation(5);
    /// A limit for `take_due` that these tests never reach.
    const BATCH_MAX: usize = 9;

    fn peer(n: u64) -> Peer {
        Peer::new(NameHash::from_wire(n.to_be_bytes()), Generation(1))
    }

    /// The state after the collection for the events up to `upto` has ended without any ack.
    fn collected(upto: u64) -> PendingAcks {
        let mut pending_acks = PendingAcks::default();
        pending_acks.sent(GENERATION, upto);
        pending_acks.collecting = Some(Collecting {
            generation: GENERATION,
            upto,
            until: Instant::ORIGIN,
        });
        assert!(!pending_acks.needs_collection());
        pending_acks.end_collection();
        pending_acks
    }

    #[test]
    fn acknowledgements_are_cumulative_and_reset_by_a_restart() {
        let mut pending_acks = collected(7);
        assert_eq!(pending_acks.owed(peer(2)).count(), 1);
        assert_eq!(
            pending_acks.record_ack(GENERATION, 5, peer(2)),
            AckOutcome::New
        );
        assert_eq!(
            pending_acks.record_ack(GENERATION, 3, peer(2)),
            AckOutcome::Stale
        );
        assert_eq!(pending_acks.acked(GENERATION, peer(2)), 5);

        assert_eq!(
            pending_acks.record_ack(GENERATION, 8, peer(2)),
            AckOutcome::NeverSent,
            "never sent"
        );
        assert_eq!(
            pending_acks.record_ack(Generation(6), 1, peer(2)),
            AckOutcome::NeverSent
        );
        assert_eq!(
            pending_acks.record_ack(GENERATION, 7, peer(2)),
            AckOutcome::New
        );
        assert_eq!(pending_acks.owed(peer(2)).count(), 0);

        let restarted = Peer::new(peer(2).member, Generation(2));
        assert_eq!(pending_acks.acked(GENERATION, restarted), 0);
        assert_eq!(
            pending_acks.record_ack(GENERATION, 2, restarted),
            AckOutcome::New
        );
        assert_eq!(
            pending_acks.record_ack(GENERATION, 7, peer(2)),
            AckOutcome::Stale,
            "an earlier generation"
        );
        assert_eq!(pending_acks.acked(GENERATION, restarted), 2);
        assert_eq!(
            pending_acks.acked_by_all(GENERATION, [restarted].into_iter()),
            2
        );
        assert_eq!(
            pending_acks.acked_by_all(GENERATION, [restarted, peer(3)].into_iter()),
            0
        );
    }

    #[test]
    fn retries_back_off() {
        let mut pending_acks = collected(1);
        let mut now = Instant::ORIGIN;
        let member = peer(2).member;
        pending_acks.schedule_retry(member, now);
        pending_acks.schedule_retry(member, now + MS);
        let mut pauses = Vec::new();
        for _ in 0..40 {
            assert_eq!(pending_acks.take_due(now, BATCH_MAX, 100 * MS), [member]);
            assert_eq!(pending_acks.take_due(now, BATCH_MAX, 100 * MS), []);
            let due = pending_acks.next_due().expect("asked again");
            pauses.push(due.since(now).as_millis());
            now = due;
        }
        assert_eq!(pauses[..32], [100; 32]);
        assert_eq!(
            pauses[32..],
            [200, 400, 800, 1600, 3200, 6400, 10_000, 10_000]
        );
        pending_acks.record_ack(GENERATION, 1, peer(2));
        assert_eq!(pending_acks.next_due(), None);
    }

    /// One member's failing store must not block publishers for ever.
    #[test]
    fn an_unresponsive_member_stops_causing_backpressure() {
        let mut pending_acks = collected(9);
        let mut now = Instant::ORIGIN;
        let member = peer(2).member;
        pending_acks.schedule_retry(member, now);
        while !pending_acks.is_unresponsive(member) {
            now = pending_acks.next_due().expect("asked again");
            pending_acks.take_due(now, BATCH_MAX, 100 * MS);
        }
        let waited = now.since(Instant::ORIGIN).as_secs();
        assert!((30..60).contains(&waited), "{waited} s");
        pending_acks.record_ack(GENERATION, 5, peer(2));
        assert!(
            !pending_acks.is_unresponsive(member),
            "it is making progress"
        );
    }

    #[test]
    fn the_newest_generations_cover_older_ones() {
        let mut pending_acks = PendingAcks::default();
        for generation in 1..=6 {
            pending_acks.restore(Generation(generation), 3);
        }
        assert_eq!(
            pending_acks
                .generations()
                .map(|generation| generation.0)
                .collect::<Vec<_>>(),
            [3, 4, 5, 6]
        );

        assert_eq!(pending_acks.owed(peer(2)).count(), 4);
        assert_eq!(pending_acks.covers(Generation(1), 3, peer(2)), Some(false));
        pending_acks.record_ack(Generation(3), 1, peer(2));
        assert_eq!(pending_acks.covers(Generation(1), 3, peer(2)), Some(true));
        assert_eq!(pending_acks.covers(Generation(3), 2, peer(2)), Some(false));
        pending_acks.remove_generation(Generation(3));
        assert_eq!(pending_acks.owed(peer(2)).count(), 3);
    }
}
