//! Deduplicates and orders at-most-once events.
//!
//! An early event waits briefly for its predecessors. Those that arrive only after it was delivered are dropped.
//!
//! A *series* is the events that one member, their *origin*, sent in one generation. Each has its own
//! reorder window.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use super::{Offered, Series};
use crate::member::{Delivery, EventRef, NameHash, UserEvent};
use crate::time::Instant;
use crate::util::sorted::SortedMap;

/// Maximum series tracked per origin and in total.
const SERIES_PER_ORIGIN_MAX: usize = 4;
const SERIES_MAX: usize = 8192;
/// Maximum buffered events per series.
const BUFFERED_MAX: usize = 64;
/// A larger jump in sequence numbers is believed only when a second event confirms it.
const JUMP_MAX: u64 = 1 << 16;
/// The number of events that the bitmap [`Window::seen`] covers.
const SEEN_BITS: u64 = u64::BITS as u64;

/// The reorder windows of all origins.
#[derive(Clone, Debug)]
pub struct AtMostOnce {
    windows: BTreeMap<Series, Window>,
    /// The series with buffered events, and when those are released.
    waiting: SortedMap<Series, Instant>,
    /// How long an event waits for its predecessors.
    max_wait: Duration,
}

impl AtMostOnce {
    /// Creates windows in which an event waits up to `max_wait` for its predecessors.
    pub fn new(max_wait: Duration) -> Self {
        AtMostOnce {
            windows: BTreeMap::new(),
            waiting: SortedMap::new(),
            max_wait,
        }
    }

    /// Offers a received event. `is_superseded` says whether its origin has restarted since.
    pub fn offer(&mut self, event: &Arc<UserEvent>, is_superseded: bool, now: Instant) -> Offered {
        let reference = event.event_ref();
        let series = Series::of(&reference);
        let max_wait = self.max_wait;

        // Delivering this event after those of the origin's next generation would break their order.
        let has_later_series = self.windows.range(series.later()).next().is_some();
        if is_superseded && has_later_series && !self.has(&reference) {
            return Offered::Late;
        }

        let Some(window) = self.track(series) else {
            return Offered::Obsolete;
        };
        let offered = window.offer(event, now, max_wait);
        match window.due {
            Some(due) => self.waiting.insert(series, due),
            None => self.waiting.remove(&series),
        };

        let Offered::New(ready) = offered else {
            return offered;
        };
        // Events that are buffered in earlier series go first, to keep the origin's order.
        let mut released = self.release(|waiting, _| series.earlier().contains(&waiting));
        released.extend(ready);
        Offered::New(released)
    }

    /// The window of `series`, which is created if necessary. At a limit, the window with the oldest generation is
    /// evicted. Returns `None` if that is the new one itself.
    fn track(&mut self, series: Series) -> Option<&mut Window> {
        if let Entry::Vacant(entry) = self.windows.entry(series) {
            entry.insert(Window::default());
            let mut of_origin = self.windows.range(Series::all_of(series.origin));
            let evicted = match of_origin.nth_back(SERIES_PER_ORIGIN_MAX) {
                Some((oldest, _)) => Some(oldest),
                None if self.windows.len() > SERIES_MAX => {
                    self.windows.keys().min_by_key(|series| series.generation)
                }
                None => None,
            };
            if let Some(&evicted) = evicted {
                self.windows.remove(&evicted);
            }
        }
        self.windows.get_mut(&series)
    }

    /// Treats the events of `series` up to `upto` as seen.
    pub fn start_after(&mut self, series: Series, upto: u64) {
        if let Some(window) = self.track(series).filter(|window| window.next <= upto) {
            *window = Window::after(upto);
        }
    }

    /// Whether `event` was delivered, skipped or buffered.
    pub fn has(&self, event: &EventRef) -> bool {
        let window = self.windows.get(&Series::of(event));
        window.is_some_and(|window| {
            event.sequence < window.next || window.buffered.contains_key(&event.sequence)
        })
    }

    /// Releases the events that have waited long enough.
    pub fn release_due(&mut self, now: Instant) -> Vec<Arc<UserEvent>> {
        self.release(|_, due| due <= now)
    }

    /// Ends the wait of each series that `selected` accepts, given its deadline, and returns the buffered events.
    fn release(&mut self, selected: impl Fn(Series, Instant) -> bool) -> Vec<Arc<UserEvent>> {
        let mut released = Vec::new();
        self.waiting.retain(|&series, due| {
            let release = selected(series, *due);
            if release && let Some(window) = self.windows.get_mut(&series) {
                released.extend(window.release_all());
            }
            !release
        });
        released
    }

    /// Drops the buffered events of `origin`.
    pub fn clear_pending(&mut self, origin: NameHash) {
        self.release(|series, _| series.origin == origin);
    }

    pub fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub fn next_release(&self) -> Option<Instant> {
        self.waiting.values().copied().min()
    }

    /// The number of buffered events.
    pub fn buffered(&self) -> usize {
        let windows = self
            .waiting
            .keys()
            .filter_map(|series| self.windows.get(series));
        windows.map(|window| window.buffered.len()).sum()
    }

    /// The last delivered or skipped event of every series.
    pub fn marks(&self) -> impl Iterator<Item = EventRef> {
        let started = self.windows.iter().filter(|(_, window)| window.next > 1);
        started.map(|(series, window)| EventRef {
            delivery: Delivery::AtMostOnce,
            ..series.event(window.next - 1)
        })
    }
}

/// The reorder window of one series.
#[derive(Clone, Debug, Default)]
struct Window {
    /// The next sequence number to deliver, or 0 before the first event.
    next: u64,
    /// A bitmap of the 64 events before `next` that arrived, newest in the lowest bit. It only tells a duplicate from a
    /// late event. Both are dropped.
    seen: u64,
    buffered: BTreeMap<u64, Arc<UserEvent>>,
    /// When the buffer is released regardless of missing events.
    due: Option<Instant>,
    /// The last sequence number that was too far ahead.
    unconfirmed_jump: Option<u64>,
}

impl Window {
    /// A window in which the events up to `sequence` count as seen.
    fn after(sequence: u64) -> Self {
        Window {
            next: sequence + 1,
            seen: u64::MAX,
            ..Window::default()
        }
    }

    fn offer(&mut self, event: &Arc<UserEvent>, now: Instant, max_wait: Duration) -> Offered {
        let sequence = event.sequence;
        let is_first = self.next == 0;
        if is_first {
            self.next = 1;
        }

        if sequence < self.next {
            return self.note_late(sequence);
        }
        if self.buffered.contains_key(&sequence) {
            return Offered::Duplicate;
        }

        // The first event may have any number, because this node may have joined in the middle of the series.
        if !is_first && sequence - self.next > JUMP_MAX {
            // If this node believed one bogus high number, it would drop all of the origin's real
            // events as late. After a long absence a jump is real, though, so a second event with a
            // nearby number confirms it.
            let is_confirmed = self.unconfirmed_jump.is_some_and(|before| {
                before != sequence && before.abs_diff(sequence) < BUFFERED_MAX as u64
            });
            self.unconfirmed_jump = Some(sequence);
            if !is_confirmed {
                return Offered::Refused;
            }
        }

        self.buffered.insert(sequence, Arc::clone(event));
        let mut released = self.release_next();
        // A full buffer cuts the wait for the oldest missing events short.
        while self.buffered.len() > BUFFERED_MAX {
            self.skip_missing();
            released.extend(self.release_next());
        }

        // The wait begins with the first buffered event, and later ones do not extend it.
        self.due = match self.due {
            _ if self.buffered.is_empty() => None,
            None => Some(now + max_wait),
            due => due,
        };
        Offered::New(released)
    }

    /// Classifies an event that precedes `next`. One that `seen` no longer covers counts as a duplicate.
    fn note_late(&mut self, sequence: u64) -> Offered {
        let behind = self.next - 1 - sequence;
        if behind >= SEEN_BITS {
            return Offered::Duplicate;
        }
        let bit = 1 << behind;
        let was_seen = self.seen & bit != 0;
        self.seen |= bit;
        if was_seen {
            Offered::Duplicate
        } else {
            Offered::Late
        }
    }

    /// Releases the buffered events that are next in order.
    fn release_next(&mut self) -> Vec<Arc<UserEvent>> {
        let mut released = Vec::new();
        while let Some(event) = self.buffered.remove(&self.next) {
            self.next += 1;
            self.seen = self.seen << 1 | 1;
            released.push(event);
        }
        released
    }

    /// Skips to the first buffered event.
    fn skip_missing(&mut self) {
        if let Some(&first) = self.buffered.keys().next() {
            let missing = first - self.next;
            self.seen = if missing < SEEN_BITS {
                self.seen << missing
            } else {
                0
            };
            self.next = first;
        }
    }

    fn release_all(&mut self) -> Vec<Arc<UserEvent>> {
        let mut released = Vec::new();
        while !self.buffered.is_empty() {
            self.skip_missing();
            released.extend(self.release_next());
        }
        self.due = None;
        released
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::events::tests::{event, numbers};

    const MS: Duration = Duration::from_millis(1);
    const NOW: Instant = Instant::ORIGIN;

    fn in_generation(generation: u64, sequence: u64) -> Arc<UserEvent> {
        Arc::new(UserEvent {
            delivery: Delivery::AtMostOnce,
            ..UserEvent::clone(&event(generation, sequence))
        })
    }

    fn numbered(sequence: u64) -> Arc<UserEvent> {
        in_generation(1, sequence)
    }

    fn offer(state: &mut AtMostOnce, event: &Arc<UserEvent>) -> Result<Vec<u64>, Offered> {
        match state.offer(event, true, NOW) {
            Offered::New(released) => Ok(numbers(&released)),
            other => Err(other),
        }
    }

    #[test]
    fn order_holds_across_generations_in_bounded_memory() {
        let mut state = AtMostOnce::new(50 * MS);
        state.start_after(Series::of(&numbered(1).event_ref()), 3);
        assert_eq!(offer(&mut state, &numbered(2)), Err(Offered::Duplicate));
        assert_eq!(offer(&mut state, &numbered(5)), Ok(vec![]));
        assert_eq!(offer(&mut state, &in_generation(2, 1)), Ok(vec![5, 1]));
        assert_eq!(offer(&mut state, &numbered(6)), Err(Offered::Late));
        for generation in 3..20 {
            assert_eq!(
                offer(&mut state, &in_generation(generation, 1)),
                Ok(vec![1])
            );
        }
        assert_eq!(state.marks().count(), SERIES_PER_ORIGIN_MAX);
    }

    #[test]
    fn small_reorderings_are_corrected() {
        let mut state = AtMostOnce::new(50 * MS);
        assert_eq!(offer(&mut state, &numbered(1)), Ok(vec![1]));
        assert_eq!(offer(&mut state, &numbered(3)), Ok(vec![]));
        assert_eq!(offer(&mut state, &numbered(2)), Ok(vec![2, 3]));
        assert_eq!(state.next_release(), None);
        assert_eq!(offer(&mut state, &numbered(6)), Ok(vec![]));
        assert_eq!(state.next_release(), Some(NOW + 50 * MS));
        assert!(state.release_due(NOW + 49 * MS).is_empty());
        assert_eq!(numbers(&state.release_due(NOW + 50 * MS)), [6]);
        assert_eq!(offer(&mut state, &numbered(4)), Err(Offered::Late));
        assert_eq!(offer(&mut state, &numbered(4)), Err(Offered::Duplicate));
        assert_eq!(offer(&mut state, &numbered(6)), Err(Offered::Duplicate));
        assert_eq!(offer(&mut state, &numbered(7)), Ok(vec![7]));
    }

    #[test]
    fn a_large_jump_needs_confirmation() {
        let mut state = AtMostOnce::new(50 * MS);
        assert_eq!(offer(&mut state, &numbered(1)), Ok(vec![1]));
        let far = 10 * JUMP_MAX;
        assert_eq!(offer(&mut state, &numbered(far)), Err(Offered::Refused));
        assert_eq!(
            offer(&mut state, &numbered(far)),
            Err(Offered::Refused),
            "a repeat confirms nothing"
        );
        assert_eq!(offer(&mut state, &numbered(2)), Ok(vec![2]));
        assert_eq!(offer(&mut state, &numbered(far + 1)), Ok(vec![]));
        assert_eq!(numbers(&state.release_due(NOW + 50 * MS)), [far + 1]);
    }

    proptest::proptest! {
        #[test]
        fn events_never_repeat_or_go_back(
            order in proptest::collection::vec((1..200u64, 0..20u32), 1..200),
        ) {
            let mut state = AtMostOnce::new(50 * MS);
            let mut now = NOW;
            let mut released = Vec::new();
            for (number, elapsed_ms) in order {
                now = now + elapsed_ms * MS;
                released.extend(numbers(&state.release_due(now)));
                if let Offered::New(ready) = state.offer(&numbered(number), false, now) {
                    released.extend(numbers(&ready));
                }
                assert!(state.buffered() <= BUFFERED_MAX);
            }
            assert!(released.windows(2).all(|pair| pair[0] < pair[1]), "{released:?}");
        }
    }
}
