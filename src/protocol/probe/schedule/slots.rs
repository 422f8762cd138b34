//! The slotted probe schedule: each member is probed once per period, by its observers in turn.
//!
//! With random targets, the time to the first probe of a crashed member is exponential, with a mean
//! of one period and a 99.9th percentile of seven. Evenly spaced probes reach the optimal mean of
//! half a period, because constant spacing minimises the mean residual of a renewal process.
//!
//! Members are ordered on [`RINGS`] pseudo-random rings. Observer r of a member is its nearest active predecessor on
//! ring r. It probes at the start of each of the *member's* periods whose number is r modulo the number of rings. Each
//! such time is a *slot*. Every ping and ack carries its sender's *phase*, the position within its periods, so no
//! common clock is needed. If member tables differ, a member merely gets two probes in some period, or none.
//!
//! While an observer is suspect, and for a few periods afterwards, its predecessor on that ring
//! covers its slots. Such an observer is *distrusted*.
//!
//! Nobody covers for an observer that merely stalls, so each slot that it misses delays detection by up to a
//! period.

use std::iter;
use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::context::PeriodStart;
use crate::time::{Instant, nanos};
use crate::util::sorted::SortedMap;

/// Rings, and so observers of a member. Fewer leave a member unobserved when observers die. Each ring takes one of the
/// eight bytes of the name hash as its most significant.
pub const RINGS: u16 = 8;

/// The maximum number of consecutive members observed on one ring when covering for suspects. It bounds this node's
/// probes when many members are suspect.
const STAND_IN_MAX: usize = 9;

/// An assignment to probe a member in every `turns`-th of its periods.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Duty {
    member: NameHash,
    /// The member is probed in the periods whose number is `turn` modulo `turns`. In a large cluster, this is also the
    /// ring number.
    turn: u16,
    turns: u16,
}

/// An assignment and its timing.
#[derive(Clone, Debug)]
struct Slot {
    duty: Duty,
    /// The time of the latest slotted probe.
    done: Option<Instant>,
    /// The start and number of a period of the member, as it last reported them.
    start: Option<PeriodStart>,
    /// The time of the next probe.
    next: Instant,
}

/// The members that this node observes.
#[derive(Clone, Debug)]
pub struct Slots {
    local: NameHash,
    /// The period in nanoseconds, for speed: every message from a member recomputes its slot.
    period: u64,
    slots: Vec<Slot>,
    /// The members not relied on as observers, and until when.
    distrusted: SortedMap<NameHash, Instant>,
    /// Whether the assignments must be recomputed.
    stale: bool,
    /// The time up to which all due slots have been taken.
    done_until: Instant,
}

impl Slots {
    #[must_use]
    pub fn new(local: NameHash, period: Duration, now: Instant) -> Self {
        Slots {
            local,
            period: nanos(period).max(1),
            slots: Vec::new(),
            distrusted: SortedMap::new(),
            stale: true,
            done_until: now,
        }
    }

    /// Marks the assignments for lazy recomputation.
    pub fn members_changed(&mut self) {
        self.stale = true;
    }

    /// Stops relying on `member` as an observer until `until`. Returns whether this node may have to cover for it. That
    /// falls to the member's predecessors, which are the nodes that observe it.
    pub fn distrust(&mut self, member: NameHash, until: Instant) -> bool {
        self.distrusted.insert(member, until);
        let observed = self.slots.iter().any(|slot| slot.duty.member == member);
        self.stale |= observed;
        observed
    }

    fn expire_distrust(&mut self, now: Instant) {
        let ends = |member| {
            self.distrusted
                .get(&member)
                .is_some_and(|&until| until <= now)
        };
        let ended = self.slots.iter().any(|slot| ends(slot.duty.member));
        self.stale |= ended;
        self.distrusted.retain(|_, until| *until > now);
    }

    /// Updates the period start of `member`. `None` means a new generation, which is relied on
    /// again.
    pub fn heard(&mut self, member: NameHash, start: Option<PeriodStart>) {
        if start.is_none() {
            self.stale |= self.distrusted.remove(&member).is_some();
        }

        let slots = self.slots.iter_mut();
        for slot in slots.filter(|slot| slot.duty.member == member) {
            let before = std::mem::replace(&mut slot.start, start);
            let next = slot.next_after(self.done_until, self.period);

            // Jitter can move a slot that is about to be due to just before `done_until`. `next_after` then skips it,
            // and returns the one a whole cycle later. Such a slot keeps its previous time instead.
            let slipped =
                before.is_some() && start.is_some() && next > later(slot.next, self.period / 2);
            if !slipped {
                slot.next = next;
            }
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

    /// The time of the next probe, if any. `start` looks up a member's period start.
    pub fn next_due(
        &mut self,
        active: &[NameHash],
        start: impl Fn(NameHash) -> Option<PeriodStart>,
    ) -> Option<Instant> {
        self.refresh(active, start);
        self.slots.iter().map(|slot| slot.next).min()
    }

    /// Takes the next member whose slot is due. Call this until it returns `None`.
    pub fn take_due(
        &mut self,
        now: Instant,
        active: &[NameHash],
        start: impl Fn(NameHash) -> Option<PeriodStart>,
    ) -> Option<NameHash> {
        self.expire_distrust(now);
        self.refresh(active, start);

        let due = self.slots.iter().filter(|slot| slot.next <= now);
        let Some(first) = due.map(|slot| slot.duty.member).min() else {
            self.done_until = now;
            return None;
        };

        // A member can have several slots here, and one probe serves all that are due.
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

        let is_distrusted = |member| self.distrusted.contains_key(&member);
        let duties = if active.len() <= usize::from(RINGS) {
            everybody(self.local, active, is_distrusted)
        } else {
            successors(self.local, active, is_distrusted)
        };

        let before = std::mem::take(&mut self.slots);
        let done = |member| before.iter().find(|slot| slot.duty.member == member)?.done;
        let new_slot = |duty: Duty| {
            let mut slot = Slot {
                duty,
                done: done(duty.member),
                start: start(duty.member),
                next: self.done_until,
            };
            slot.next = slot.next_after(self.done_until, self.period);
            slot
        };
        self.slots = duties.into_iter().map(new_slot).collect();
    }
}

impl Slot {
    /// The first slot after `done_until`. Jitter does not repeat a used slot. A member with an
    /// unknown phase is probed at once, and then every period until it answers.
    fn next_after(&self, done_until: Instant, period: u64) -> Instant {
        // With a guessed phase, a member that crashes just after joining could go unprobed for
        // seconds.
        let Some(start) = self.start else {
            return self.done.map_or(done_until, |at| later(at, period));
        };

        // The phase shifts a little with each message, so a slot within half a period of the last probe is the same
        // slot.
        let not_before = self.done.map_or(done_until, |at| later(at, period / 2));
        let after = not_before.max(done_until);

        let Duty { turn, turns, .. } = self.duty;

        // The number of periods from the member's reported one to the next that is this node's turn.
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

/// The assignments in a small cluster, where everybody observes everybody. Observer r is the
/// (r+1)-th predecessor on one ring, and covers for suspects that directly follow it.
fn everybody(
    local: NameHash,
    active: &[NameHash],
    is_distrusted: impl Fn(NameHash) -> bool,
) -> Vec<Duty> {
    let mut ring = active.to_vec();
    ring.sort_by_key(|&member| distance(local, member, 0));
    let turns = u16::try_from(ring.len()).unwrap_or(RINGS);

    // Suppose that A, B and C follow this node on the ring. The observers of C are then B with turn 0, A with turn 1,
    // and this node with turn 2, which is the index of C in `ring`. If A is distrusted, this node also takes turn 1,
    // and if B is distrusted as well, turn 0.
    let mut duties = Vec::new();
    for (own_turn, &member) in (0..).zip(&ring) {
        let after = ring.iter().filter(|&&other| other != member);
        let absent = after.take_while(|&&other| is_distrusted(other)).count();
        duties.extend((0..turns).take(1 + absent).map(|earlier| Duty {
            member,
            turn: (own_turn + turns - earlier) % turns,
            turns,
        }));
    }
    duties
}

/// The assignments in a large cluster: this node's successor on each ring. If that member is distrusted, its own
/// successor is added, and so on. This dominates the cost of a membership change, so one pass serves all rings.
fn successors(
    local: NameHash,
    active: &[NameHash],
    is_distrusted: impl Fn(NameHash) -> bool,
) -> Vec<Duty> {
    let own: [u64; RINGS as usize] = std::array::from_fn(|ring| place(local, ring as u16));
    let mut nearest = [(u64::MAX, None); RINGS as usize];
    for &other in active.iter().filter(|&&other| other != local) {
        for (ring, (shortest, closest)) in nearest.iter_mut().enumerate() {
            let distance = place(other, ring as u16).wrapping_sub(own[ring]);
            if closest.is_none() || distance < *shortest {
                *shortest = distance;
                *closest = Some(other);
            }
        }
    }

    let mut duties = Vec::new();
    for (turn, (_, first)) in (0..).zip(nearest) {
        let next = |&at: &NameHash| is_distrusted(at).then(|| successor(at, active, turn))?;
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
        for (ring, (shortest, closest)) in nearest.iter_mut().enumerate() {
            let distance = own[ring].wrapping_sub(place(other, ring as u16));
            if distance < *shortest {
                *shortest = distance;
                *closest = other;
            }
        }
    }

    let mut observers: Vec<NameHash> = nearest.into_iter().map(|(_, other)| other).collect();
    observers.sort_unstable();
    observers.dedup();
    observers
}

/// The distance from `from` to `to` along a ring.
fn distance(from: NameHash, to: NameHash, ring: u16) -> u64 {
    place(to, ring).wrapping_sub(place(from, ring))
}

/// The position of a member on a ring: its name hash rotated by whole bytes. The bytes of a keyed
/// hash are independent, so each ring has a different order.
fn place(member: NameHash, ring: u16) -> u64 {
    u64::from_be_bytes(member.to_wire()).rotate_left(8 * u32::from(ring))
}

/// `nanos` nanoseconds after `at`.
fn later(at: Instant, nanos: u64) -> Instant {
    Instant::from_nanos(at.as_nanos().saturating_add(nanos))
}

#[cfg(test)]
mod tests;
