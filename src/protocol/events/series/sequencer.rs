//! Deduplicates at-least-once events and releases them in each origin's order.
//!
//! A *series* is the events that one member, their *origin*, sent in one generation. A node's *head*
//! in a series is the last sequence number that it has delivered or skipped.
//!
//! An event beyond the next sequence number is buffered until its predecessors arrive or are skipped.
//! A series does not start while an earlier series of the same origin is known to be incomplete. It is then
//! *blocked*. To *skip* events is to move the head past them without a delivery, because they are lost or precede this
//! member's first start.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use super::ages::Ages;
use super::{Offered, Series};
use crate::member::{EventRef, Generation, NameHash, UserEvent};
use crate::time::Instant;
use crate::util::situation;
use crate::wire::EventHead;

/// Maximum series tracked, over all origins.
pub const SERIES_MAX: usize = 32_768;
/// The number of series above which [`Sequencer::make_room`] evicts.
const SERIES_NEARLY_FULL: usize = SERIES_MAX - SERIES_MAX / 64;
/// Series evicted at a time.
const EVICTION_BATCH: usize = SERIES_MAX / 16;
/// How far beyond the head an event may be buffered.
const WINDOW: u64 = 4096;
/// Maximum buffered events, over all origins, and their payload bytes.
const BUFFERED_MAX: usize = 8192;
const BUFFERED_BYTES_MAX: usize = 16 << 20;
/// The number of each origin's newest series that every `Horizon` includes, whatever their age.
const NEWEST_SERIES: usize = 4;
/// How far back an origin's series are compared. Generations are Unix times in seconds, so this is a week.
const HISTORY_GENERATIONS: u64 = 7 * 24 * 3600;

/// Selects the series whose heads two nodes compare to find missing events. It depends only on generation numbers,
/// so nodes with the same events select the same series. Fetches are not limited by it, because each series names
/// the one before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Horizon {
    /// Each origin's newest four series.
    Narrow,
    /// Those, and all that ended within a week before the newest began.
    Full,
}

impl Horizon {
    /// Whether a series is included, given the origin's `later` generations in ascending order.
    fn includes(self, mut later: impl DoubleEndedIterator<Item = Generation>) -> bool {
        // With fewer than two later generations, the series is among the newest four.
        let (Some(next), Some(newest)) = (later.next(), later.next_back()) else {
            return true;
        };

        // `next` and `newest` have been taken from the iterator, so they are added to its count.
        let later_count = later.take(NEWEST_SERIES).count() + 2;
        later_count < NEWEST_SERIES
            || (self == Horizon::Full && newest.0 - next.0 <= HISTORY_GENERATIONS)
    }
}

/// The result of giving up on some events.
#[derive(Debug)]
pub struct Skipped {
    /// The skipped sequence numbers.
    pub gap: RangeInclusive<u64>,
    /// The buffered events that were waiting for them.
    pub released: Vec<Arc<UserEvent>>,
}

/// The order in which series are evicted at the limit.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum EvictionOrder {
    /// A later series of the same origin has started.
    Superseded,
    /// The newest series of an origin that has gone from the table.
    NewestOfDeparted,
    NewestOfMember,
}

/// The delivery position in one series.
#[derive(Clone, Debug, Default)]
struct Progress {
    /// Events up to here were delivered or skipped.
    head: u64,
    /// The last event that was delivered rather than skipped.
    delivered: u64,
    /// Events up to here are durable or were skipped.
    stored: u64,
    buffered: BTreeMap<u64, Arc<UserEvent>>,
    /// Whether the origin has renumbered the last events, after its host was reverted to a snapshot. Copies with
    /// the old numbers may still be in transit, so nothing is buffered.
    is_renumbered: bool,
    /// Whether an event whose age a peer had stated has arrived too late for delivery. Its age, rather than its lower
    /// generation, then decides whether the series precedes this member's first start or is reported as lost.
    arrived_with_ages: bool,
    ages: Ages,
}

impl Progress {
    /// Records that the events up to `upto` are durable. Skipped events need no write, so the head is durable once the
    /// last delivered event is.
    fn confirm(&mut self, upto: u64) {
        self.stored = self.stored.max(upto);
        if self.stored >= self.delivered {
            self.stored = self.head;
        }
    }
}

/// The delivery position in every known series.
#[derive(Clone, Debug)]
pub struct Sequencer {
    series: BTreeMap<Series, Progress>,
    /// Series known to extend beyond their head, with the highest known sequence number.
    incomplete: BTreeMap<Series, u64>,
    /// Series whose events are available, in the buffer or at a peer, but wait for earlier ones.
    waiting: BTreeSet<Series>,
    buffered: usize,
    buffered_bytes: usize,
    /// The newest generation, of any origin, that was evicted for lack of room.
    evicted: Option<Generation>,
    revision: u64,
    changed_at: Instant,
}

impl Sequencer {
    pub fn new() -> Self {
        Sequencer {
            series: BTreeMap::new(),
            incomplete: BTreeMap::new(),
            waiting: BTreeSet::new(),
            buffered: 0,
            buffered_bytes: 0,
            evicted: None,
            revision: 0,
            changed_at: Instant::ORIGIN,
        }
    }

    /// Offers a received event.
    pub fn offer(&mut self, event: &Arc<UserEvent>, now: Instant) -> Offered {
        let reference = event.event_ref();
        let series = Series::of(&reference);
        let sequence = event.sequence;
        if self.has(&reference) {
            return Offered::Duplicate;
        }

        let distance = sequence - self.head(series);
        // The next event in order is delivered at once. Any other is buffered if possible.
        if distance == 1 && !self.is_blocked(series) {
            let progress = self.track(series);
            progress.head = sequence;
            progress.delivered = sequence;
            // An age of zero records that the event exists by now, which bounds its age from here on.
            progress.ages.note(sequence, Duration::ZERO, now);
            let mut released = vec![Arc::clone(event)];
            self.release(series, &mut released, now);
            return Offered::New(released);
        }

        let bytes = event.payload.len();
        let is_full =
            self.buffered >= BUFFERED_MAX || self.buffered_bytes + bytes > BUFFERED_BYTES_MAX;
        if is_full || distance > WINDOW || self.track(series).is_renumbered {
            situation::note_if("copy-of-a-renumbered-series", || {
                !is_full && distance <= WINDOW
            });
            return Offered::Refused;
        }

        self.note_waiting(series, sequence);
        self.note_age(&reference, Duration::ZERO, now);
        self.track(series)
            .buffered
            .insert(sequence, Arc::clone(event));
        self.buffered += 1;
        self.buffered_bytes += bytes;
        Offered::New(Vec::new())
    }

    /// Records that `series` has events up to `upto`. Later series wait for them.
    pub fn expect(&mut self, series: Series, upto: u64) {
        if upto > self.head(series) {
            self.track(series);
            let known = self.incomplete.entry(series).or_default();
            *known = upto.max(*known);
        }
    }

    /// Records that event `sequence` of `series` is available, and waits only for earlier ones.
    pub fn note_waiting(&mut self, series: Series, sequence: u64) {
        self.expect(series, sequence);
        self.waiting.insert(series);
    }

    /// Moves the head to `upto`, discarding buffered events on the way. Returns `None` if the head
    /// is already there.
    pub fn skip_to(&mut self, series: Series, upto: u64, now: Instant) -> Option<Skipped> {
        let head = self.head(series);
        if upto <= head {
            return None;
        }

        let progress = self.track(series);
        progress.head = upto;
        // Nothing new is durable, but `stored` follows the head unless a write is outstanding.
        progress.confirm(0);
        progress.ages.note(upto, Duration::ZERO, now);

        let mut released = Vec::new();
        self.release(series, &mut released, now);
        Some(Skipped {
            gap: head + 1..=upto,
            released,
        })
    }

    /// Moves the head of a local series back to `upto`, because the later events are being renumbered.
    pub fn rewind(&mut self, series: Series, upto: u64) {
        if let Some(progress) = self.series.get_mut(&series) {
            progress.head = progress.head.min(upto);
            progress.stored = progress.stored.min(upto);
            progress.ages.truncate(upto);
            self.revision += 1;
        }
    }

    /// Records that the origin of `series` has renumbered its last events. The buffered events
    /// could not be checked for reused numbers, so they are dropped. The valid ones are fetched again.
    pub fn note_renumbering(&mut self, series: Series) {
        if let Some(progress) = self.series.get_mut(&series) {
            progress.is_renumbered = true;
            if !progress.buffered.is_empty() {
                self.clear_pending(series.origin);
            }
        }
    }

    /// Records that `event` and its predecessors are at least `age` old.
    pub fn note_age(&mut self, event: &EventRef, age: Duration, now: Instant) {
        let ages = &mut self.track(Series::of(event)).ages;
        ages.note(event.sequence, age, now);
    }

    /// Records that `event` has arrived after a later series of its origin started.
    pub fn note_late(&mut self, event: &EventRef) {
        if let Some(progress) = self.series.get_mut(&Series::of(event))
            && progress.ages.covers(event.sequence)
        {
            situation::note("late-event-has-an-age");
            progress.arrived_with_ages = true;
        }
    }

    /// Whether a [late](Self::note_late) event of `series` had a stated age.
    pub fn arrived_with_ages(&self, series: Series) -> bool {
        self.series
            .get(&series)
            .is_some_and(|progress| progress.arrived_with_ages)
    }

    /// The known ages of the events of `series`.
    pub fn ages(&self, series: Series) -> Option<&Ages> {
        self.series.get(&series).map(|progress| &progress.ages)
    }

    /// Releases the events that follow the head of `series`, continuing into the origin's later
    /// series as each one completes.
    fn release(&mut self, mut series: Series, released: &mut Vec<Arc<UserEvent>>, now: Instant) {
        self.revision += 1;
        self.changed_at = now;

        while let (Some(&last_known), Some(progress)) =
            (self.incomplete.get(&series), self.series.get_mut(&series))
        {
            // Take the buffered events up to the one after the head. Those that a skip has passed are
            // discarded.
            while let Some(entry) = progress.buffered.first_entry()
                && *entry.key() - 1 <= progress.head
            {
                let event = entry.remove();
                self.buffered -= 1;
                self.buffered_bytes -= event.payload.len();
                if event.sequence > progress.head {
                    progress.head = event.sequence;
                    progress.delivered = event.sequence;
                    released.push(event);
                }
            }

            if progress.buffered.is_empty() {
                self.waiting.remove(&series);
            }
            if progress.head < last_known {
                return;
            }

            self.incomplete.remove(&series);
            match self.first_incomplete(series.origin) {
                Some((next, _)) => series = next,
                None => return,
            }
        }
    }

    /// The progress of `series`, which is created if necessary.
    fn track(&mut self, series: Series) -> &mut Progress {
        if self.series.len() >= SERIES_MAX && !self.series.contains_key(&series) {
            // The member table is not at hand here, so no origin counts as a member; see `make_room`.
            self.evict(|_| false);
        }
        self.series.entry(series).or_default()
    }

    /// Evicts series shortly before the limit is reached. Unlike the eviction at the limit, this one
    /// knows which origins are members, and spares their newest series.
    pub fn make_room(&mut self, is_member: impl Fn(NameHash) -> bool) {
        if self.series.len() > SERIES_NEARLY_FULL {
            self.evict(is_member);
        }
    }

    /// Evicts a batch of series, by [`EvictionOrder`] and then oldest first.
    fn evict(&mut self, is_member: impl Fn(NameHash) -> bool) {
        // The map is in ascending order, so the last insertion leaves each origin's newest started generation.
        let mut newest = BTreeMap::new();
        for (series, _) in self.series.iter().filter(|(_, progress)| progress.head > 0) {
            newest.insert(series.origin, series.generation);
        }

        let order = |series: &Series| {
            let newest = newest.get(&series.origin);
            if newest.is_some_and(|&newest| newest > series.generation) {
                EvictionOrder::Superseded
            } else if is_member(series.origin) {
                EvictionOrder::NewestOfMember
            } else {
                EvictionOrder::NewestOfDeparted
            }
        };
        let mut all: Vec<Series> = self.series.keys().copied().collect();
        all.sort_by_cached_key(|series| (order(series), series.generation));

        for series in all.into_iter().take(EVICTION_BATCH) {
            self.clear_pending(series.origin);
            self.series.remove(&series);
            self.evicted = self.evicted.max(Some(series.generation));
        }
        self.revision += 1;
    }

    /// Drops the buffered events and expectations of `origin`. Its heads remain.
    pub fn clear_pending(&mut self, origin: NameHash) {
        while let Some((series, _)) = self.first_incomplete(origin) {
            self.incomplete.remove(&series);
            self.waiting.remove(&series);
            let progress = self.series.get_mut(&series);
            let dropped = progress.map(|progress| std::mem::take(&mut progress.buffered));
            for event in dropped.unwrap_or_default().values() {
                self.buffered -= 1;
                self.buffered_bytes -= event.payload.len();
            }
        }
    }

    /// Records that `series` is durable up to `upto`.
    pub fn confirm(&mut self, series: Series, upto: u64) {
        if let Some(progress) = self.series.get_mut(&series) {
            progress.confirm(upto);
        }
    }

    /// The sequence number up to which `series` was delivered or skipped.
    pub fn head(&self, series: Series) -> u64 {
        self.series.get(&series).map_or(0, |progress| progress.head)
    }

    /// The sequence number up to which `series` may be acknowledged.
    pub fn stored(&self, series: Series) -> u64 {
        self.series
            .get(&series)
            .map_or(0, |progress| progress.stored)
    }

    /// The highest sequence number known to exist in `series`.
    pub fn known(&self, series: Series) -> u64 {
        let known = self.incomplete.get(&series).copied();
        known.unwrap_or_else(|| self.head(series))
    }

    /// Whether `event` was delivered, skipped or buffered.
    pub fn has(&self, event: &EventRef) -> bool {
        let progress = self.series.get(&Series::of(event));
        progress.is_some_and(|progress| {
            event.sequence <= progress.head || progress.buffered.contains_key(&event.sequence)
        })
    }

    /// The link of `series`: the last known event that its origin sent before it.
    pub fn link(&self, series: Series) -> Option<EventRef> {
        let earlier = self.series.range(series.earlier()).rev();
        let mut last = earlier.map(|(&earlier, _)| earlier.event(self.known(earlier)));
        last.find(|event| event.sequence > 0)
    }

    /// Whether `series` cannot start because an earlier one is incomplete. A series that has started is never blocked.
    pub fn is_blocked(&self, series: Series) -> bool {
        self.incomplete.range(series.earlier()).next().is_some() && self.head(series) == 0
    }

    /// Whether events that are available, in `series` or a later one, wait for the missing events of `series`.
    pub fn is_blocking(&self, series: Series) -> bool {
        self.waiting.contains(&series) || self.waiting.range(series.later()).next().is_some()
    }

    /// The sequence number of the first buffered event of `series`.
    pub fn first_buffered(&self, series: Series) -> Option<u64> {
        self.series.get(&series)?.buffered.keys().next().copied()
    }

    /// The oldest incomplete series of `origin` and its highest known sequence number.
    pub fn first_incomplete(&self, origin: NameHash) -> Option<(Series, u64)> {
        let (&series, &known) = self.incomplete.range(Series::all_of(origin)).next()?;
        Some((series, known))
    }

    pub fn incomplete_origins(&self) -> BTreeSet<NameHash> {
        self.incomplete.keys().map(|series| series.origin).collect()
    }

    /// The generations after `series` in which delivery has started, in ascending order.
    pub fn started_after(&self, series: Series) -> impl DoubleEndedIterator<Item = Generation> {
        let later = self.series.range(series.later());
        later
            .filter(|(_, progress)| progress.head > 0)
            .map(|(series, _)| series.generation)
    }

    /// Whether `series` is untracked and so old that it must count as complete.
    pub fn is_obsolete(&self, series: Series) -> bool {
        if self.series.contains_key(&series) {
            return false;
        }

        // If this series was evicted, its head is forgotten. Accepting its events again could then
        // deliver them a second time.
        let may_be_evicted = self
            .evicted
            .is_some_and(|newest| series.generation <= newest)
            && self.started_after(series).next().is_some();
        may_be_evicted || !Horizon::Full.includes(self.started_after(series))
    }

    /// The heads of the started series within `horizon`, of the origins that `selects` accepts.
    pub fn heads(
        &self,
        horizon: Horizon,
        selects: impl Fn(NameHash) -> bool,
    ) -> impl Iterator<Item = EventHead> {
        let started = self
            .series
            .iter()
            .filter(move |(series, progress)| progress.head > 0 && selects(series.origin));
        started
            .filter(move |&(&series, _)| horizon.includes(self.started_after(series)))
            .map(|(series, progress)| series.head(progress.head))
    }

    /// The last durable or skipped event of every series.
    pub fn marks(&self) -> impl Iterator<Item = EventRef> {
        let stored = self
            .series
            .iter()
            .filter(|(_, progress)| progress.stored > 0);
        stored.map(|(series, progress)| series.event(progress.stored))
    }

    pub fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    /// The number of buffered events.
    pub fn buffered(&self) -> usize {
        self.buffered
    }

    /// A counter that changes whenever a head does.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The time at which a head last advanced.
    pub fn changed_at(&self) -> Instant {
        self.changed_at
    }
}

#[cfg(test)]
mod tests;
