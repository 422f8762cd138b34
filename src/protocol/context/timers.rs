//! The core's deadlines. Each [`Timer`] value has at most one.
//!
//! The variants from `Push` on have a fixed slot in an array, which is fastest. All others share a sorted list.

use std::time::Duration;

use crate::member::NameHash;
use crate::time::Instant;
use crate::wire::ProbeSeq;

use crate::protocol::interface::effects::StreamId;

/// The purpose of a timer. The variant order breaks ties between equal deadlines.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Timer {
    /// The timeout of a ping or ping-req.
    Probe(ProbeSeq),
    /// The next probe round of a suspicion.
    Suspicion(NameHash),
    /// The end of the silence that a member's known stalls could explain, or the last ping before that.
    Allowance(NameHash),
    /// The next round of a packet-loss test.
    LossTest(NameHash),
    /// The next round of the test of this node's link.
    LinkTest,
    /// A suspicion raised by another member is overdue.
    ForeignSuspicion(NameHash),
    /// The next connection attempt of a watch, or the timeout of its handshake.
    Watch(NameHash),
    /// The next probe of the holder of a contested name.
    Admission(StreamId),
    /// The end of this node's wait for its own seeds, after which it admits the joiners that it has kept waiting.
    Founding,
    /// The next probe of a member that is to be forgotten.
    Forget(NameHash),
    /// The next round of pings that carry tombstones.
    Tombstones,
    /// The end of a dead or left ephemeral member's retention.
    Retention(NameHash),
    /// Extra probes of the peers of an earlier run, when the search for them begins and ends.
    Return,
    /// The next retry or timeout of a query.
    Queries,
    /// The next batch of coordinate requests.
    Coordinates,
    /// The next release, forward or repeat of a metadata broadcast.
    Broadcast,
    /// The next push of membership updates.
    Push,
    /// The next work on user events.
    Events,
    /// The next exchange of the sets of members that are known to have the same table.
    Convergence,
    /// A join address is due to be tried.
    Join,
    /// The next round of announcing a leave.
    Leave,
    /// The next deferred verdict to send or apply.
    DeferredVerdicts,
    /// The next probe of the default schedule, in which members take turns to probe each other.
    Slot,
    /// The timeout of the running sync.
    Exchange,
    /// The follow-up to a large sync.
    FollowUp,
    /// The next round of a keyring poll.
    Keys,
    /// The next round of a path diagnosis.
    Diagnosis,
    /// The check that a batch of changes has spread.
    BatchCheck,
    /// The start of the next probe period.
    Period,
}

/// The number of timers with a fixed slot.
const SINGLES: usize = 13;

/// The set of armed timers. Setting a timer replaces its deadline, so none is ever stale.
#[derive(Clone, Default, Debug)]
pub struct Timers {
    /// The deadlines of the timers with a fixed slot, in variant order.
    singles: [Instant; SINGLES],
    /// Bit `i` says whether `singles[i]` is armed.
    set: u16,
    /// The other timers, sorted. There are usually so few that a list is fastest.
    keyed: Vec<(Instant, Timer)>,
    /// The earliest timer, cached because it is read far more often than it changes.
    first: Option<(Instant, Timer)>,
}

impl Timer {
    const SINGLE: [Timer; SINGLES] = [
        Timer::Push,
        Timer::Events,
        Timer::Convergence,
        Timer::Join,
        Timer::Leave,
        Timer::DeferredVerdicts,
        Timer::Slot,
        Timer::Exchange,
        Timer::FollowUp,
        Timer::Keys,
        Timer::Diagnosis,
        Timer::BatchCheck,
        Timer::Period,
    ];

    /// The index of a timer with a fixed slot.
    const fn single(self) -> Option<usize> {
        match self {
            Timer::Push => Some(0),
            Timer::Events => Some(1),
            Timer::Convergence => Some(2),
            Timer::Join => Some(3),
            Timer::Leave => Some(4),
            Timer::DeferredVerdicts => Some(5),
            Timer::Slot => Some(6),
            Timer::Exchange => Some(7),
            Timer::FollowUp => Some(8),
            Timer::Keys => Some(9),
            Timer::Diagnosis => Some(10),
            Timer::BatchCheck => Some(11),
            Timer::Period => Some(12),
            _ => None,
        }
    }
}

impl Timers {
    /// Creates a set that contains only `timer`.
    #[must_use]
    pub fn with_timer(timer: Timer, now: Instant, after: Duration) -> Self {
        let mut timers = Timers::default();
        timers.set(timer, now, after);
        timers
    }

    /// Arms `timer` to fire `length` after `now`, but at least one microsecond later. A timer that sets itself again
    /// could otherwise be due at once, and keep firing for ever.
    pub fn set(&mut self, timer: Timer, now: Instant, length: Duration) {
        let deadline = now + length.max(Duration::from_micros(1));
        if let Some(index) = timer.single() {
            self.singles[index] = deadline;
            self.set |= 1 << index;
        } else {
            self.remove_keyed(timer);
            let entry = (deadline, timer);
            let index = self.keyed.partition_point(|&before| before < entry);
            self.keyed.insert(index, entry);
        }
        // Update the cache. If the earliest timer itself has moved, any other may now be first.
        match self.first {
            Some((_, first)) if first == timer => self.first = self.earliest(),
            Some(first) if first < (deadline, timer) => {}
            _ => self.first = Some((deadline, timer)),
        }
    }

    /// Sets or cancels `timer` for a deadline that is recomputed after every input. A timer that is already due is
    /// left alone: `set` would move it just past `now`, so a steady stream of input would postpone it for ever.
    #[inline]
    pub fn arm(&mut self, timer: Timer, now: Instant, deadline: Option<Instant>) {
        let Some(at) = deadline else {
            return self.cancel(timer);
        };
        // The timer stays if its deadline is unchanged, or if both the old and the new deadline are due.
        let may_stay = |armed: Instant| armed == at || armed.max(at) <= now;
        if !self.deadline(timer).is_some_and(may_stay) {
            self.set(timer, now, at.since(now));
        }
    }

    /// Removes `timer`, if set.
    #[inline]
    pub fn cancel(&mut self, timer: Timer) {
        // Fast path: most cancellations concern a timer that is not armed.
        if timer.single().is_none_or(|index| self.is_set(index)) {
            self.remove(timer);
        }
    }

    fn is_set(&self, index: usize) -> bool {
        self.set >> index & 1 == 1
    }

    fn remove(&mut self, timer: Timer) {
        if let Some(index) = timer.single() {
            self.singles[index] = Instant::ORIGIN;
            self.set &= !(1 << index);
        } else {
            self.remove_keyed(timer);
        }
        if self.first.is_some_and(|(_, first)| first == timer) {
            self.first = self.earliest();
        }
    }

    fn remove_keyed(&mut self, timer: Timer) {
        if let Some(index) = self.index(timer) {
            self.keyed.remove(index);
        }
    }

    fn index(&self, timer: Timer) -> Option<usize> {
        self.keyed.iter().position(|&(_, held)| held == timer)
    }

    /// When `timer` is due, if set.
    #[must_use]
    pub fn deadline(&self, timer: Timer) -> Option<Instant> {
        match timer.single() {
            Some(index) => self.is_set(index).then(|| self.singles[index]),
            None => Some(self.keyed[self.index(timer)?].0),
        }
    }

    /// The earliest deadline.
    #[must_use]
    pub fn next(&self) -> Option<Instant> {
        self.first.map(|(deadline, _)| deadline)
    }

    fn earliest(&self) -> Option<(Instant, Timer)> {
        let mut earliest = self.keyed.first().copied();
        let mut set = self.set;
        // Visit the armed slots, clearing the lowest bit each time. On a tie the timer found first stays, which is
        // the variant order.
        while set != 0 {
            let index = set.trailing_zeros() as usize;
            let deadline = self.singles[index];
            if earliest.is_none_or(|(before, _)| deadline < before) {
                earliest = Some((deadline, Timer::SINGLE[index]));
            }
            set &= set - 1;
        }
        earliest
    }

    /// Takes the earliest timer that is due at `now`, with its deadline.
    pub fn pop_due(&mut self, now: Instant) -> Option<(Instant, Timer)> {
        let (deadline, timer) = self.first?;
        if deadline > now {
            return None;
        }
        self.remove(timer);
        Some((deadline, timer))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn timers_fire_in_order_and_once() {
        let mut timers = Timers::default();
        let now = Instant::ORIGIN;
        timers.set(Timer::Period, now, 5 * MS);
        timers.set(Timer::Push, now, 5 * MS);
        timers.set(Timer::Join, now, 2 * MS);
        timers.set(Timer::Join, now, 9 * MS);
        assert_eq!(timers.next(), Some(now + 5 * MS));
        let due = now + 6 * MS;
        assert_eq!(timers.pop_due(due), Some((now + 5 * MS, Timer::Push)));
        assert_eq!(timers.pop_due(due), Some((now + 5 * MS, Timer::Period)));
        assert_eq!(timers.pop_due(due), None);
        timers.cancel(Timer::Join);
        assert_eq!(timers.next(), None);
    }

    fn timer(n: u8) -> Timer {
        let member = NameHash::from_wire(u64::from(n).to_be_bytes());
        match n {
            0..11 => Timer::SINGLE[usize::from(n)],
            11..13 => Timer::Probe(ProbeSeq(n.into())),
            13..16 => Timer::Suspicion(member),
            16..19 => Timer::ForeignSuspicion(member),
            _ => Timer::Admission(StreamId(n.into())),
        }
    }

    proptest::proptest! {
        #[test]
        fn timers_are_as_in_a_plain_map(
            steps in proptest::collection::vec((0..4u8, 0..20u8, 0..6u64), 1..80),
        ) {
            let (mut timers, mut map) = (Timers::default(), BTreeMap::new());
            let mut now = Instant::ORIGIN;
            for (what, which, length) in steps {
                let (timer, length) = (timer(which), Duration::from_micros(length));
                match what {
                    0 | 1 => {
                        timers.set(timer, now, length);
                        map.insert(timer, now + length.max(Duration::from_micros(1)));
                    }
                    2 => {
                        timers.cancel(timer);
                        map.remove(&timer);
                    }
                    _ => now = now + length,
                }
                let first = map.iter().map(|(&timer, &deadline)| (deadline, timer)).min();
                assert_eq!(timers.next(), first.map(|(deadline, _)| deadline));
                assert_eq!(timers.deadline(timer), map.get(&timer).copied());
                let due = first.filter(|&(deadline, _)| deadline <= now);
                assert_eq!(timers.pop_due(now), due);
                due.map(|(_, timer)| map.remove(&timer));
            }
        }
    }
}
