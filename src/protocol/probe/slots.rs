//! Whom to probe next, and when: each member is probed once per period, by its observers in turn.
//!
//! A random choice of targets leaves gaps: the time to the first probe of a crashed member is
//! exponential, with a mean of one period and a 99.9th percentile of seven. No schedule of one
//! probe per member and period has a mean below half a period, which evenly spaced probes reach
//! (the mean residual of a renewal process is least for constant spacing).
//!
//! Members are ordered on [`RINGS`] pseudo-random rings. Observer r of a member is its nearest
//! active predecessor on ring r, and probes it at the start of those of the member's *own* periods
//! whose number is r modulo the number of rings. Members tell where they stand in their periods
//! with every ping and ack, so observers agree without a common clock, and views need not be
//! equal: where they differ, a member gets no probe or two in some period.
//!
//! An observer that is dead or stands still would leave a gap: while it is in doubt, and for some
//! periods after, its turns are also done by its own observer on that ring.

use std::iter;
use std::time::Duration;

use crate::member::NameHash;
use crate::sorted::SortedMap;
use crate::time::{Instant, nanos};

/// Rings, and so observers of a member. Fewer leave a member unobserved when observers die.
pub const RINGS: u16 = 8;

/// So many members in a row a node observes on one ring while all but the last are in doubt.
const STAND_IN_MAX: usize = 9;

/// When a member was heard to begin a period of its own, in this node's time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PeriodStart {
    /// When it began.
    pub at: Instant,
    /// Its number, modulo 2^16.
    pub number: u16,
}

/// A member to be observed: it is this node's turn in every `turns`-th of its periods.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Duty {
    member: NameHash,
    /// Which of its periods, and the ring on which this node precedes it.
    turn: u16,
    turns: u16,
}

/// A duty, and when it falls due.
#[derive(Clone, Debug)]
struct Slot {
    duty: Duty,
    /// When the member was last probed as a duty.
    done: Option<Instant>,
    /// When its present period began.
    start: Option<PeriodStart>,
    /// When the duty next falls due.
    next: Instant,
}

/// The members that this node observes.
#[derive(Clone, Debug)]
pub struct Slots {
    local: NameHash,
    /// Length of a period, in nanoseconds: a slot is computed anew with each message of its member.
    period: u64,
    slots: Vec<Slot>,
    /// Members of which it is in doubt whether they observe anybody, and until when.
    doubted: SortedMap<NameHash, Instant>,
    stale: bool,
    done_until: Instant,
}

impl Slots {
    /// Nobody to observe yet.
    #[must_use]
    pub fn new(local: NameHash, period: Duration, now: Instant) -> Self {
        Slots {
            local,
            period: nanos(period).max(1),
            slots: Vec::new(),
            doubted: SortedMap::new(),
            stale: true,
            done_until: now,
        }
    }

    /// Members have come or gone: the duties are worked out anew when they are next asked for.
    pub fn members_changed(&mut self) {
        self.stale = true;
    }

    /// Until `until` it is in doubt whether `member` observes anybody: it may be dead, or stand
    /// still again soon. The node before it on a ring stands in for it. Returns whether that is
    /// this node.
    pub fn doubt(&mut self, member: NameHash, until: Instant) -> bool {
        self.doubted.insert(member, until);
        let observed = self.slots.iter().any(|slot| slot.duty.member == member);
        self.stale |= observed;
        observed
    }

    fn end_doubts(&mut self, now: Instant) {
        let ends = |member| self.doubted.get(&member).is_some_and(|&until| until <= now);
        let ended = self.slots.iter().any(|slot| ends(slot.duty.member));
        self.stale |= ended;
        self.doubted.retain(|_, until| *until > now);
    }

    /// `member` was heard to begin a period; or it is another life of it, not heard yet, and not in
    /// doubt.
    pub fn heard(&mut self, member: NameHash, start: Option<PeriodStart>) {
        if start.is_none() {
            self.stale |= self.doubted.remove(&member).is_some();
        }
        let (period, done_until) = (self.period, self.done_until);
        let slots = self.slots.iter_mut();
        for slot in slots.filter(|slot| slot.duty.member == member) {
            let before = std::mem::replace(&mut slot.start, start);
            let next = slot.next_after(done_until, period);
            // A start that is heard a little earlier than the last time can put the slot just
            // behind what is done: the duty is still to be done, not a whole cycle later.
            let slipped =
                before.is_some() && start.is_some() && next > later(slot.next, period / 2);
            slot.next = if slipped { slot.next } else { next };
        }
    }

    /// The members to be observed.
    pub fn observed(
        &mut self,
        active: &[NameHash],
        start: impl Fn(NameHash) -> Option<PeriodStart>,
    ) -> Vec<NameHash> {
        self.refresh(active, start);
        self.slots.iter().map(|slot| slot.duty.member).collect()
    }

    /// When the next duty falls due; `None` with nobody to observe. `start` says when a member was
    /// heard to begin a period.
    pub fn next_due(
        &mut self,
        active: &[NameHash],
        start: impl Fn(NameHash) -> Option<PeriodStart>,
    ) -> Option<Instant> {
        self.refresh(active, start);
        self.slots.iter().map(|slot| slot.next).min()
    }

    /// The next member whose duty has fallen due, each at most once; to be called until there is
    /// none.
    pub fn take_due(
        &mut self,
        now: Instant,
        active: &[NameHash],
        start: impl Fn(NameHash) -> Option<PeriodStart>,
    ) -> Option<NameHash> {
        self.end_doubts(now);
        self.refresh(active, start);
        let due = self.slots.iter().filter(|slot| slot.next <= now);
        let Some(first) = due.map(|slot| slot.duty.member).min() else {
            self.done_until = now;
            return None;
        };
        for slot in &mut self.slots {
            if slot.duty.member == first {
                slot.done = Some(now);
                slot.next = slot.next_after(now, self.period);
            }
        }
        Some(first)
    }

    fn refresh(&mut self, active: &[NameHash], start: impl Fn(NameHash) -> Option<PeriodStart>) {
        if !std::mem::take(&mut self.stale) {
            return;
        }
        let in_doubt = |member| self.doubted.contains_key(&member);
        let duties = if active.len() <= usize::from(RINGS) {
            everybody(self.local, active, in_doubt)
        } else {
            successors(self.local, active, in_doubt)
        };
        let before = std::mem::take(&mut self.slots);
        let done = |member| before.iter().find(|slot| slot.duty.member == member)?.done;
        let (period, done_until) = (self.period, self.done_until);
        let slot = |duty: Duty| {
            let mut slot = Slot {
                duty,
                done: done(duty.member),
                start: start(duty.member),
                next: done_until,
            };
            slot.next = slot.next_after(done_until, period);
            slot
        };
        self.slots = duties.into_iter().map(slot).collect();
    }
}

impl Slot {
    /// When the duty first falls due after `done_until`, up to where all is done. The start of a
    /// period is heard with some jitter: a slot that has been used does not come again a moment
    /// later. A member that was not heard yet is probed at once, and once a period until its ack
    /// says where it stands.
    fn next_after(&self, done_until: Instant, period: u64) -> Instant {
        let Some(start) = self.start else {
            return self.done.map_or(done_until, |at| later(at, period));
        };
        let spared = self.done.map_or(done_until, |at| later(at, period / 2));
        let after = spared.max(done_until);
        let Duty { turn, turns, .. } = self.duty;
        let wait = (turn + turns - start.number % turns) % turns;
        let first = later(start.at, period.saturating_mul(u64::from(wait)));
        if first > after {
            return first;
        }
        let cycle = period.saturating_mul(u64::from(turns));
        let passed = (after.as_nanos() - first.as_nanos()) / cycle;
        later(first, cycle.saturating_mul(passed.saturating_add(1)))
    }
}

/// In a small cluster every member observes every other: on one ring, observer r of a member is
/// its (r+1)-th predecessor, which also does the turns of those in doubt right after itself.
fn everybody(
    local: NameHash,
    active: &[NameHash],
    in_doubt: impl Fn(NameHash) -> bool,
) -> Vec<Duty> {
    let mut ring = active.to_vec();
    ring.sort_by_key(|&member| distance(local, member, 0));
    let turns = u16::try_from(ring.len()).unwrap_or(RINGS);
    let mut duties = Vec::new();
    for (own, &member) in (0..).zip(&ring) {
        let after = ring.iter().filter(|&&other| other != member);
        let absent = after.take_while(|&&other| in_doubt(other)).count();
        duties.extend((0..turns).take(1 + absent).map(|earlier| Duty {
            member,
            turn: (own + turns - earlier) % turns,
            turns,
        }));
    }
    duties
}

/// On each ring this node observes its nearest successor, and for each that is in doubt the next as
/// well. One pass over the members: in a cluster of thousands this is most of what a change of
/// members costs.
fn successors(
    local: NameHash,
    active: &[NameHash],
    in_doubt: impl Fn(NameHash) -> bool,
) -> Vec<Duty> {
    let own: [u64; RINGS as usize] = std::array::from_fn(|ring| place(local, ring as u16));
    let mut nearest = [(u64::MAX, None); RINGS as usize];
    for &other in active.iter().filter(|&&other| other != local) {
        for (ring, best) in nearest.iter_mut().enumerate() {
            let distance = place(other, ring as u16).wrapping_sub(own[ring]);
            if best.1.is_none() || distance < best.0 {
                *best = (distance, Some(other));
            }
        }
    }
    let mut duties = Vec::new();
    for (turn, (_, first)) in (0..).zip(nearest) {
        let next = |&at: &NameHash| in_doubt(at).then(|| successor(at, active, turn))?;
        let observed = iter::successors(first, next).take(STAND_IN_MAX);
        duties.extend(observed.map(|member| Duty {
            member,
            turn,
            turns: RINGS,
        }));
    }
    duties
}

/// The nearest member after `member` on a ring.
#[must_use]
pub fn successor(member: NameHash, active: &[NameHash], ring: u16) -> Option<NameHash> {
    let others = active.iter().copied().filter(|&other| other != member);
    others.min_by_key(|&other| distance(member, other, ring))
}

/// The observers of `member`: its nearest predecessor on each ring. In a small cluster, everybody.
#[must_use]
pub fn observers(member: NameHash, active: &[NameHash]) -> Vec<NameHash> {
    let others = active.iter().copied().filter(|&other| other != member);
    if active.len() <= usize::from(RINGS) {
        return others.collect();
    }
    let own: [u64; RINGS as usize] = std::array::from_fn(|ring| place(member, ring as u16));
    let mut nearest = [(u64::MAX, member); RINGS as usize];
    for other in others {
        for (ring, best) in nearest.iter_mut().enumerate() {
            let distance = own[ring].wrapping_sub(place(other, ring as u16));
            if distance < best.0 {
                *best = (distance, other);
            }
        }
    }
    let mut observers: Vec<NameHash> = nearest.into_iter().map(|(_, other)| other).collect();
    observers.sort_unstable();
    observers.dedup();
    observers
}

/// How far `to` lies after `from` on a ring.
fn distance(from: NameHash, to: NameHash, ring: u16) -> u64 {
    place(to, ring).wrapping_sub(place(from, ring))
}

/// Where a member stands on a ring: its name hash, read from another byte on. Name hashes are keyed
/// already, so their bytes are independent, and each ring orders the members anew.
fn place(member: NameHash, ring: u16) -> u64 {
    u64::from_be_bytes(member.to_wire()).rotate_left(8 * u32::from(ring))
}

/// `nanos` nanoseconds after `at`.
fn later(at: Instant, nanos: u64) -> Instant {
    Instant::from_nanos(at.as_nanos().saturating_add(nanos))
}

#[cfg(test)]
mod tests;
