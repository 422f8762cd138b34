//! The in-memory cache from which peers fetch events. It holds recent at-least-once events for the
//! retention period, and large at-most-once events briefly. Those do not fit into a datagram, so
//! gossip only announces them and each receiver fetches them.
//!
//! A *series* is the events that one member, their *origin*, sent in one generation.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::Series;
use crate::member::{Delivery, EventRef, UserEvent};
use crate::time::Instant;
use crate::wire::EventSpan;

/// Maximum cached events.
pub const CACHE_MAX: usize = 16_384;
/// Maximum cached bytes.
pub const CACHE_BYTES_MAX: usize = 32 << 20;
/// Unacknowledged local events at which publishers must wait. The remaining quarter leaves room for
/// events in flight.
const UNACKED_MAX: usize = CACHE_MAX / 4 * 3;
const UNACKED_BYTES_MAX: usize = CACHE_BYTES_MAX / 4 * 3;
/// Approximate memory per event besides its payload.
const OVERHEAD_BYTES: usize = 256;
/// Maximum cached at-most-once events.
const TRANSIENT_MAX: usize = 64;
/// How long an at-most-once event is cached. Peers fetch it right after its announcement or not at all.
const TRANSIENT_TIME: Duration = Duration::from_secs(30);

/// A series and a sequence number in it.
type Key = (Series, u64);

#[derive(Clone, Debug)]
struct CachedEvent {
    event: Arc<UserEvent>,
    /// The position in the order of insertion.
    number: u64,
    since: Instant,
}

/// Events indexed by identity and by age.
///
/// An at-least-once event is in one of three states. A full cache evicts them in this order:
///
/// 1. *Settled*: a local event that all alive members have acknowledged.
/// 2. A *copy*: any other event of another member or of an earlier run.
/// 3. *Unacknowledged*: any other event that this run sent.
#[derive(Clone, Debug)]
pub struct EventCache {
    retention: Duration,
    events: BTreeMap<Key, CachedEvent>,
    /// Keys by insertion number.
    order: BTreeMap<u64, Key>,
    /// The insertion numbers of the local events that all alive members have acknowledged.
    settled: BTreeSet<u64>,
    /// The insertion numbers of the events of other members and of earlier runs, unless settled.
    copies: BTreeSet<u64>,
    /// Size of the unacknowledged events, which are those in neither `settled` nor `copies`.
    unacked_bytes: usize,
    next_number: u64,
    /// Size of all at-least-once events.
    bytes: usize,
    /// The at-most-once events with their times of insertion, oldest first.
    transient: VecDeque<(Instant, Arc<UserEvent>)>,
}

impl EventCache {
    /// Creates a cache whose events expire after `retention`.
    #[must_use]
    pub fn new(retention: Duration) -> Self {
        EventCache {
            retention,
            events: BTreeMap::new(),
            order: BTreeMap::new(),
            settled: BTreeSet::new(),
            copies: BTreeSet::new(),
            unacked_bytes: 0,
            next_number: 0,
            bytes: 0,
            transient: VecDeque::new(),
        }
    }

    /// Caches an event.
    pub fn insert(&mut self, event: &Arc<UserEvent>, now: Instant) {
        if event.delivery == Delivery::AtMostOnce {
            self.transient.push_back((now, Arc::clone(event)));
            while self.transient.len() > TRANSIENT_MAX {
                self.transient.pop_front();
            }
            return;
        }

        let key = key_of(event);
        if self.events.contains_key(&key) {
            return;
        }

        let number = self.next_number;
        self.next_number += 1;
        self.bytes += memory_bytes(event);
        self.copies.insert(number);
        self.order.insert(number, key);
        let entry = CachedEvent {
            event: Arc::clone(event),
            number,
            since: now,
        };
        self.events.insert(key, entry);
    }

    /// Caches a newly published local event.
    pub fn insert_local(&mut self, event: &Arc<UserEvent>, now: Instant) {
        self.insert(event, now);
        // `insert` files every event as a copy. Taking it out of the copies makes it unacknowledged.
        if event.delivery == Delivery::AtLeastOnce
            && let Some(entry) = self.events.get(&key_of(event))
            && self.copies.remove(&entry.number)
        {
            self.unacked_bytes += memory_bytes(event);
        }
    }

    /// Evicts expired and excess events and returns their number. Settled events go first and
    /// unacknowledged local ones last.
    pub fn trim(&mut self, now: Instant) -> usize {
        let before = self.events.len();

        while let Some((_, key)) = self.order.first_key_value()
            && let Some(entry) = self.events.get(key)
            && now.since(entry.since) >= self.retention
        {
            self.drop_event(*key);
        }

        while self.events.len() > CACHE_MAX || self.bytes > CACHE_BYTES_MAX {
            let victim = self
                .settled
                .first()
                .or_else(|| self.copies.first())
                .or_else(|| self.order.keys().next());
            let Some(&key) = victim.and_then(|number| self.order.get(number)) else {
                break;
            };
            self.drop_event(key);
        }

        self.transient
            .retain(|&(since, _)| now.since(since) < TRANSIENT_TIME);
        before - self.events.len()
    }

    fn drop_event(&mut self, key: Key) {
        if let Some(entry) = self.events.remove(&key) {
            self.bytes -= memory_bytes(&entry.event);
            self.order.remove(&entry.number);
            let was_settled = self.settled.remove(&entry.number);
            let was_copy = !was_settled && self.copies.remove(&entry.number);
            if !was_settled && !was_copy {
                self.unacked_bytes -= memory_bytes(&entry.event);
            }
        }
    }

    /// Removes and returns the events of `span`.
    pub fn take(&mut self, span: &EventSpan) -> Vec<Arc<UserEvent>> {
        let events: Vec<_> = self.span(span).cloned().collect();
        for event in &events {
            self.drop_event(key_of(event));
        }
        events
    }

    /// Records that all alive members have acknowledged a series up to `upto`.
    pub fn settle(&mut self, series: Series, upto: u64) {
        let range = (series, 0)..=(series, upto);
        let newest_first = self.events.range(range).rev();
        for (_, entry) in newest_first {
            // If this event was settled before, so were all earlier ones.
            let is_newly_settled = self.settled.insert(entry.number);
            if !is_newly_settled {
                break;
            }
            let was_copy = self.copies.remove(&entry.number);
            if !was_copy {
                self.unacked_bytes -= memory_bytes(&entry.event);
            }
        }
    }

    /// The number of unacknowledged events that this run sent.
    fn unacked(&self) -> usize {
        self.events.len() - self.settled.len() - self.copies.len()
    }

    /// Whether unacknowledged events are at half their limit.
    #[must_use]
    pub fn is_half_full(&self) -> bool {
        self.unacked() > UNACKED_MAX / 2 || self.unacked_bytes > UNACKED_BYTES_MAX / 2
    }

    /// Whether unacknowledged events are at their limit.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.unacked() >= UNACKED_MAX || self.unacked_bytes >= UNACKED_BYTES_MAX
    }

    /// Looks up an event.
    #[must_use]
    pub fn get(&self, event: &EventRef) -> Option<&Arc<UserEvent>> {
        match event.delivery {
            Delivery::AtLeastOnce => {
                let key = (Series::of(event), event.sequence);
                self.events.get(&key).map(|entry| &entry.event)
            }
            Delivery::AtMostOnce => {
                let mut transient = self.transient.iter().map(|(_, entry)| entry);
                transient.find(|entry| entry.event_ref() == *event)
            }
        }
    }

    /// The cached events of `span`, in order.
    pub fn span(&self, span: &EventSpan) -> impl Iterator<Item = &Arc<UserEvent>> + use<'_> {
        let key = |sequence: u64| (Series::of_span(span), sequence);
        // `BTreeMap::range` panics if the end precedes the start, as it does when `span.last` is
        // less than `span.first`.
        let range = key(span.first)..=key(span.last.max(span.first));
        self.events.range(range).map(|(_, entry)| &entry.event)
    }

    /// The first cached sequence number of a series.
    #[must_use]
    pub fn first_of(&self, series: Series) -> Option<u64> {
        let of_series = (series, 0)..=(series, u64::MAX);
        self.events
            .range(of_series)
            .next()
            .map(|(&(_, sequence), _)| sequence)
    }

    /// Whether [`Self::len`] is 0. At-most-once events may still be cached; [`Self::holds_nothing`]
    /// checks those too.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Whether the cache holds neither at-least-once nor at-most-once events.
    #[must_use]
    pub fn holds_nothing(&self) -> bool {
        self.events.is_empty() && self.transient.is_empty()
    }

    /// The number of cached at-least-once events.
    #[must_use]
    pub fn len(&self) -> usize {
        self.events.len()
    }
}

fn key_of(event: &UserEvent) -> Key {
    (
        Series::new(event.origin.hash(), event.generation),
        event.sequence,
    )
}

fn memory_bytes(event: &UserEvent) -> usize {
    event.payload.len() + OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{EventName, Generation};

    fn event(origin: &str, sequence: u64, bytes: usize) -> Arc<UserEvent> {
        UserEvent {
            origin: origin.parse().expect("valid"),
            generation: Generation(1),
            delivery: Delivery::AtLeastOnce,
            sequence,
            key: None,
            unix_ms: 0,
            name: EventName::new("e").expect("valid"),
            payload: vec![0; bytes],
        }
        .into()
    }

    fn series(origin: &str) -> Series {
        let name: crate::member::NodeName = origin.parse().expect("valid");
        Series::new(name.hash(), Generation(1))
    }

    #[test]
    fn events_expire_by_age() {
        let mut cache = EventCache::new(Duration::from_secs(10));
        let now = Instant::ORIGIN;
        cache.insert(&event("n1", 1, 5), now);
        cache.insert(&event("n1", 2, 5), now + Duration::from_secs(1));
        assert_eq!(cache.trim(now + Duration::from_secs(10)), 1);
        assert_eq!((cache.len(), cache.first_of(series("n1"))), (1, Some(2)));
        assert_eq!(cache.trim(now + Duration::from_secs(11)), 1);
        assert!(cache.is_empty() && cache.bytes == 0 && cache.order.is_empty());
    }

    #[test]
    fn settled_events_are_evicted_first() {
        let mut cache = EventCache::new(Duration::from_secs(10));
        let now = Instant::ORIGIN;
        let large = CACHE_BYTES_MAX / 4;
        cache.insert(&event("n2", 1, large), now);
        for number in 1..=3 {
            cache.insert(&event("n1", number, large), now);
        }
        cache.settle(series("n1"), 2);
        assert_eq!(cache.trim(now), 1);
        assert_eq!(
            cache.first_of(series("n1")),
            Some(2),
            "a settled event is evicted first"
        );
        cache.insert(&event("n1", 4, 2 * large), now);
        assert_eq!(cache.trim(now), 2);
        assert_eq!(cache.first_of(series("n2")), None);
        assert_eq!(
            cache.first_of(series("n1")),
            Some(3),
            "the other settled event is evicted too"
        );
    }

    #[test]
    fn unacknowledged_events_are_evicted_last_and_cause_backpressure() {
        let mut cache = EventCache::new(Duration::from_secs(10));
        let now = Instant::ORIGIN;
        for number in 1..=UNACKED_MAX as u64 {
            assert!(!cache.is_full(), "{number}");
            cache.insert_local(&event("n1", number, 0), now);
        }
        assert!(cache.is_full());
        for number in 1..=CACHE_MAX as u64 {
            cache.insert(&event("n2", number, 0), now);
        }
        assert_eq!(cache.trim(now), UNACKED_MAX);
        assert_eq!(cache.first_of(series("n1")), Some(1));
        cache.settle(series("n1"), 1);
        assert!(!cache.is_full());
        cache.settle(series("n1"), UNACKED_MAX as u64);
        assert_eq!((cache.unacked(), cache.unacked_bytes), (0, 0));
        cache.trim(now + cache.retention);
        assert_eq!((cache.unacked(), cache.unacked_bytes), (0, 0));
        assert!(cache.settled.is_empty());
    }

    #[test]
    fn the_event_count_is_bounded() {
        let mut cache = EventCache::new(Duration::from_secs(10));
        let now = Instant::ORIGIN;
        for number in 1..=CACHE_MAX as u64 + 7 {
            cache.insert(&event("n1", number, 0), now);
        }
        assert_eq!((cache.trim(now), cache.len()), (7, CACHE_MAX));
        assert_eq!(cache.first_of(series("n1")), Some(8));
        cache.trim(now + cache.retention);
        assert!(cache.is_empty() && cache.bytes == 0);
    }

    #[test]
    fn at_most_once_events_are_cached_briefly() {
        let mut cache = EventCache::new(Duration::from_secs(100));
        let now = Instant::ORIGIN;
        let transient = |sequence| {
            let event = UserEvent::clone(&event("n1", sequence, 9000));
            Arc::new(UserEvent {
                delivery: Delivery::AtMostOnce,
                ..event
            })
        };
        for number in 1..=TRANSIENT_MAX as u64 + 1 {
            cache.insert(&transient(number), now);
        }
        assert!(cache.get(&transient(1).event_ref()).is_none());
        assert!(cache.get(&transient(2).event_ref()).is_some());
        assert!(cache.is_empty(), "at-most-once events do not count");
        cache.trim(now + TRANSIENT_TIME);
        assert!(cache.get(&transient(2).event_ref()).is_none());
    }
}
