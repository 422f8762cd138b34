//! The user events in the data directory of a simulated process.
//!
//! The store also checks the delivery guarantees for each event and gap that it records.
//!
//! The origin of an event is the member that published it. A gap is a range of events that the node
//! has reported as missed. Among events with one idempotency key and different content, the one
//! accepted first is the winner, and the others are rejected. A revert resumes a host from a
//! snapshot, which discards the run that followed the snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rumord::internals::member::{
    Delivery, EventKey, EventRange, EventRef, Generation, KeyContest, NameHash, NodeName,
    Precedence, UserEvent,
};
use rumord::internals::protocol::{Event, Renumbering};
use rumord::internals::situation;

use crate::engine::process_id::ProcessId;

/// Maximum events restored into the cache after a restart. It is tiny so that ordinary runs exercise
/// reads from the store.
const RESTORED_MAX: usize = 4;
/// Maximum events read per range.
const READ_MAX: usize = 4096;

/// One event sequence of one generation of a member.
pub type Sequence = (NameHash, Generation, Delivery);

/// Every published event.
pub type Published = BTreeMap<EventRef, Arc<UserEvent>>;

/// The name of a violated invariant, and the details.
type StoreViolation = (&'static str, String);

/// The events delivered to a node, including in earlier runs with the same data directory.
#[derive(Clone, Debug, Default)]
pub struct EventStore {
    /// All events in arrival order, including the process's own.
    events: Vec<Arc<UserEvent>>,
    /// The index of each event in `events`.
    indices: BTreeMap<EventRef, usize>,
    /// The number of the last event of each sequence.
    last_numbers: BTreeMap<Sequence, u64>,
    /// The generation and send time of the last event from each origin.
    newest: BTreeMap<(NameHash, Delivery), (Generation, u64)>,
    /// The ranges reported as lost.
    gaps: Vec<EventRange>,
    /// The winner of each idempotency key, and the earliest precedence under that key.
    pub(crate) winners: BTreeMap<EventKey, (Arc<UserEvent>, Precedence)>,
    /// The events that were stored for peers but not delivered, because another event won their key.
    pub(crate) rejected: BTreeSet<EventRef>,
    /// Lost events that no member alive in this node's table retained when it gave up.
    pub(crate) unobtainable: BTreeSet<EventRef>,
    /// The start of the first of its processes that knew another member, in milliseconds.
    pub(crate) first_start_ms: u64,
    /// Whether a reboot or a revert has made the member's age unknown to it.
    pub(crate) has_lost_age: bool,
    /// The time that reverts have hidden from its monotonic clock.
    pub(crate) hidden_time: Duration,
    /// The latest time at which each event may have been stored, in milliseconds.
    pub(crate) stored_ms: BTreeMap<EventRef, u64>,
    /// The number of local events that the last departure reported as not handed over.
    pub(crate) not_handed_over: usize,
    /// The number that it reported as partly handed over.
    pub(crate) partly_handed_over: usize,
    /// The member's name, once it has published.
    local: Option<NameHash>,
    /// The processes that have used this store, oldest first.
    lineage: Vec<ProcessId>,
}

impl EventStore {
    /// Hands the store to a new `process`.
    pub(crate) fn inherited_by(mut self, process: ProcessId) -> Self {
        self.lineage.push(process);
        self.not_handed_over = 0;
        self.partly_handed_over = 0;
        self
    }

    /// Stores an event that the process itself has published.
    pub(crate) fn put_own(&mut self, event: &Arc<UserEvent>, now_ms: u64) {
        self.local = Some(event.origin.hash());
        self.stored_ms.insert(event.event_ref(), now_ms);
        self.put(event);
    }

    /// Gives local events new identities. Returns each with its old one.
    pub(crate) fn renumber(
        &mut self,
        renumbering: &Renumbering,
    ) -> Vec<(EventRef, Arc<UserEvent>)> {
        let first = renumbering.first;
        let mut renumbered = Vec::new();
        for (index, event) in self.events.iter_mut().enumerate() {
            let old = event.event_ref();
            let Some(new) = renumbering.apply(&old) else {
                continue;
            };

            let copy = Arc::make_mut(event);
            copy.generation = new.generation;
            copy.sequence = new.sequence;

            self.indices.remove(&old);
            self.indices.insert(new, index);
            self.last_numbers
                .insert(sequence(&first), first.sequence - 1);
            self.last_numbers.insert(sequence(&new), new.sequence);
            let stored = self.stored_ms.remove(&old);
            self.stored_ms.extend(stored.map(|at| (new, at)));
            renumbered.push((old, Arc::clone(event)));
        }

        self.has_lost_age = true;
        renumbered
    }

    /// The ages of the stored events.
    pub(crate) fn ages(&self, now_ms: u64) -> Vec<(EventRef, Duration)> {
        let age = |(&event, &at): (_, &u64)| (event, Duration::from_millis(now_ms - at));
        self.stored_ms.iter().map(age).collect()
    }

    fn put(&mut self, event: &Arc<UserEvent>) {
        let reference = event.event_ref();
        self.newest.insert(
            (reference.origin, event.delivery),
            (event.generation, event.unix_ms),
        );

        if let Some(key) = event.key {
            let first = (Arc::clone(event), event.precedence());
            let (winner, earliest) = self.winners.entry(key).or_insert(first);
            match KeyContest::judge(earliest, event, winner.says_the_same(event)) {
                KeyContest::Duplicate => {}
                KeyContest::Wins => *winner = Arc::clone(event),
                KeyContest::Loses => _ = self.rejected.insert(reference),
            }
        }

        self.indices.insert(reference, self.events.len());
        self.events.push(Arc::clone(event));
        self.last_numbers
            .insert(sequence(&reference), reference.sequence);
    }

    /// Records that the node's table shows the origin of `event` as running in the generation `listed`.
    ///
    /// If events of a higher generation were delivered before, the origin was either reverted or had
    /// its clock corrected. The node cannot tell which and must deliver, so the next event is exempt
    /// from the check that generations come in order.
    pub(crate) fn note_running_origin(&mut self, event: &UserEvent, listed: Generation) {
        let key = (event.origin.hash(), event.delivery);
        if self
            .newest
            .get(&key)
            .is_some_and(|&(generation, _)| generation > listed)
        {
            situation::note("origin-is-listed-below-its-events");
            self.newest.remove(&key);
        }
    }

    /// Records an emitted event and checks it against `published`.
    ///
    /// Events must arrive at most once, in order per origin, and unmodified. An at-least-once event
    /// may be skipped only with a notification.
    ///
    /// # Errors
    /// The invariant that does not hold, and what was found.
    pub(crate) fn record(
        &mut self,
        event: &Event,
        published: &Published,
    ) -> Result<(), StoreViolation> {
        match event {
            Event::User(event) => self.record_event(event, published),
            Event::UserMissed { first, last } => self.record_gap(first, *last, published),
            _ => Ok(()),
        }
    }

    fn record_event(
        &mut self,
        event: &Arc<UserEvent>,
        published: &Published,
    ) -> Result<(), StoreViolation> {
        let reference = event.event_ref();
        let last = self.last_numbers.get(&sequence(&reference)).copied();
        let is_duplicate = self.indices.contains_key(&reference);
        let newest = self
            .newest
            .get(&(reference.origin, event.delivery))
            .copied();
        self.put(event);

        if is_duplicate {
            return Err(("an-event-comes-once", format!("{reference:?}")));
        }
        if last.is_some_and(|last| last >= reference.sequence) {
            let detail = format!("{reference:?} after {last:?}");
            return Err(("events-come-in-order", detail));
        }

        // A lower generation may follow a higher one in two cases: it was sent later, after a clock
        // correction, or its origin is fetching the events of its own discarded run.
        let is_own = self.local == Some(reference.origin);
        let is_overtaken = newest.is_some_and(|(generation, sent_ms)| {
            generation > event.generation && sent_ms >= event.unix_ms
        });
        if is_overtaken && !is_own {
            let detail = format!("{reference:?} after {newest:?}");
            return Err(("generations-come-in-order", detail));
        }

        let skips_events = last.is_some_and(|last| last + 1 < reference.sequence);
        if skips_events && reference.delivery == Delivery::AtLeastOnce {
            let detail = format!("{reference:?} after {last:?}");
            return Err(("no-event-is-left-out-silently", detail));
        }

        if published.get(&reference) != Some(event) {
            return Err(("only-what-was-sent-comes", format!("{reference:?}")));
        }
        Ok(())
    }

    /// Records that the events from `first` to the sequence number `last` were reported as lost.
    fn record_gap(
        &mut self,
        first: &EventRef,
        last: u64,
        published: &Published,
    ) -> Result<(), StoreViolation> {
        let before = self
            .last_numbers
            .insert(sequence(first), last)
            .unwrap_or_default();

        let last_ref = EventRef {
            sequence: last,
            ..*first
        };
        let Some(last_event) = published.get(&last_ref) else {
            return Err(("only-what-was-sent-is-lost", format!("{first:?} to {last}")));
        };
        self.gaps.push(EventRange::new(
            last_event.origin.clone(),
            first.generation,
            first.sequence..=last,
        ));

        if before >= first.sequence {
            let detail = format!("{first:?} missed after {before}");
            return Err(("events-come-in-order", detail));
        }
        Ok(())
    }

    pub(crate) fn has_published(&self) -> bool {
        self.local.is_some()
    }

    /// Whether `event` is stored.
    #[must_use]
    pub fn has(&self, event: &EventRef) -> bool {
        self.indices.contains_key(event)
    }

    /// All events in arrival order.
    #[must_use]
    pub fn events(&self) -> &[Arc<UserEvent>] {
        &self.events
    }

    /// The number of events reported as missed.
    #[must_use]
    pub fn missed(&self) -> u64 {
        self.gaps.iter().map(|gap| gap.last - gap.first + 1).sum()
    }

    pub(crate) fn gaps(&self) -> &[EventRange] {
        &self.gaps
    }

    /// Whether a reported gap covers `event`.
    #[must_use]
    pub fn has_lost(&self, event: &EventRef) -> bool {
        self.gaps.iter().any(|gap| gap.contains(event))
    }

    /// The ranges that were lost or rejected.
    pub(crate) fn undelivered(&self) -> Vec<EventRange> {
        let rejected = self
            .rejected
            .iter()
            .filter_map(|event| self.indices.get(event));
        let rejected = rejected
            .map(|&index| &self.events[index])
            .filter(|event| event.delivery == Delivery::AtLeastOnce)
            .map(|event| {
                EventRange::new(
                    event.origin.clone(),
                    event.generation,
                    event.sequence..=event.sequence,
                )
            });
        self.gaps.iter().cloned().chain(rejected).collect()
    }

    /// The origins of the at-least-once events that were sent at or after `cutoff_ms`.
    pub(crate) fn origins(&self, cutoff_ms: u64) -> Vec<NodeName> {
        let events = self.events.iter();
        let retained = events
            .filter(|event| event.delivery == Delivery::AtLeastOnce && event.unix_ms >= cutoff_ms);
        retained.map(|event| event.origin.clone()).collect()
    }

    /// The events of `range` that were sent at or after `cutoff_ms`.
    pub(crate) fn read(&self, range: &EventRange, cutoff_ms: u64) -> Vec<Arc<UserEvent>> {
        let last = range.last_event();
        let first = EventRef {
            sequence: range.first,
            ..last
        };
        let stored = self.indices.range(first..=last);
        let events = stored.map(|(_, &index)| &self.events[index]);
        situation::note_if("stored-event-has-expired", || {
            events.clone().any(|event| event.unix_ms < cutoff_ms)
        });
        events
            .filter(|event| event.unix_ms >= cutoff_ms)
            .take(READ_MAX)
            .cloned()
            .collect()
    }

    /// Whether this store was written by `process` or inherited from it.
    #[must_use]
    pub fn continues(&self, process: ProcessId) -> bool {
        self.lineage.contains(&process)
    }

    /// The events restored after a restart, sorted by origin and sequence number.
    pub(crate) fn restored(&self) -> Vec<Arc<UserEvent>> {
        let durable = |event: &&Arc<UserEvent>| event.delivery == Delivery::AtLeastOnce;
        let newest = self.events.iter().rev().filter(durable).take(RESTORED_MAX);
        let mut events: Vec<_> = newest.cloned().collect();
        events.sort_by_key(|event| event.event_ref());
        events
    }
}

/// The sequence to which `event` belongs.
pub(crate) fn sequence(event: &EventRef) -> Sequence {
    (event.origin, event.generation, event.delivery)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rumord::member::EventName;

    fn event(sequence: u64, delivery: Delivery) -> Arc<UserEvent> {
        UserEvent {
            origin: "n1".parse().expect("valid"),
            generation: Generation(1),
            delivery,
            sequence,
            key: None,
            unix_ms: 0,
            name: EventName::new("e").expect("valid"),
            payload: Vec::new(),
        }
        .into()
    }

    fn record_all(numbers: &[u64], delivery: Delivery) -> Result<(), &'static str> {
        let all = (1..=9).map(|number| event(number, delivery));
        let published: Published = all.map(|event| (event.event_ref(), event)).collect();
        let mut store = EventStore::default();
        numbers.iter().try_for_each(|&number| {
            let result = store.record(&Event::User(event(number, delivery)), &published);
            result.map_err(|(invariant, _)| invariant)
        })
    }

    #[test]
    fn an_event_after_a_later_generation_is_noticed() {
        let old = event(1, Delivery::AtLeastOnce);
        let new = Arc::new(UserEvent {
            generation: Generation(2),
            ..UserEvent::clone(&old)
        });
        let published = [&old, &new]
            .map(|event| (event.event_ref(), event.clone()))
            .into();
        let mut store = EventStore::default();
        assert_eq!(store.record(&Event::User(new), &published), Ok(()));
        let late = store.record(&Event::User(old), &published);
        assert_eq!(
            late.map_err(|error| error.0),
            Err("generations-come-in-order")
        );
    }

    #[test]
    fn every_kind_of_violation_is_detected() {
        let durable = Delivery::AtLeastOnce;
        assert_eq!(record_all(&[4, 5, 6], durable), Ok(()), "after a join");
        assert_eq!(record_all(&[4, 5, 5], durable), Err("an-event-comes-once"));
        assert_eq!(record_all(&[5, 4], durable), Err("events-come-in-order"));
        assert_eq!(
            record_all(&[5, 7], durable),
            Err("no-event-is-left-out-silently")
        );
        assert_eq!(record_all(&[10], durable), Err("only-what-was-sent-comes"));
        assert_eq!(record_all(&[5, 7], Delivery::AtMostOnce), Ok(()));
    }

    #[test]
    fn reported_gaps_are_allowed() {
        let durable = Delivery::AtLeastOnce;
        let mut store = EventStore::default();
        let all = [1, 2, 5, 4].map(|number| event(number, durable));
        let published: Published = all.iter().map(|e| (e.event_ref(), e.clone())).collect();
        let missed = Event::UserMissed {
            first: event(3, durable).event_ref(),
            last: 4,
        };
        for event in [
            Event::User(all[0].clone()),
            Event::User(all[1].clone()),
            missed.clone(),
        ] {
            assert_eq!(store.record(&event, &published), Ok(()));
        }
        assert_eq!(
            store.record(&Event::User(all[2].clone()), &published),
            Ok(())
        );
        assert_eq!(store.missed(), 2);
        assert!(store.record(&missed, &published).is_err(), "it has come");
    }
}
