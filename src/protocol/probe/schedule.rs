//! Decides whom to probe and when, by the round-robin or the slotted schedule.
//!
//! The default, [`slots`], assigns each member a few *observers*, which probe it in turn at fixed times, their *slots*.
//! [`round_robin`] is SWIM's original schedule, in which each node goes through all members in random order.

pub(super) mod round_robin;
pub(super) mod slots;

use std::cmp::Reverse;
use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;

use self::slots::RINGS;
use super::Prober;
use super::deadlines::period_ping_timeout;
use super::pending::Purpose;
use crate::member::{NameHash, Status, StatusClaim};
use crate::protocol::common::favour_latest;
use crate::protocol::config::Schedule;
use crate::protocol::context::{Contacts, Context, PeriodStart, RunState, Timer};
use crate::protocol::gossip::Piggyback;
use crate::protocol::table::Change;
use crate::time::{Instant, nanos};
use crate::wire::PeriodPhase;

/// The number of nodes per period that probe dead members, in the whole cluster: enough to heal a partition
/// within a second.
const CONTACTS_PER_PERIOD: f64 = 6.0;
/// The slotted schedule adds one random ping in this many periods, in case differing member tables leave a member
/// without observers.
const RANDOM_PING_PERIODS: u64 = 8;
/// The delay before slots are recomputed, which batches membership changes.
const SETTLE: Duration = Duration::from_millis(20);
/// The number of periods for which others cover a former suspect's slots: one full cycle.
const DISTRUST_PERIODS: u32 = RINGS as u32;

impl Prober {
    /// Sends the probe of this period, if the schedule has one. Slots rely on other observers, so an
    /// isolated node, which has lost contact with all members, goes round all of them itself.
    pub fn on_period(&mut self, cx: &mut Context, piggyback: &mut Piggyback, is_isolated: bool) {
        let schedule = if is_isolated {
            Schedule::RoundRobin
        } else {
            cx.config.schedule
        };
        let chosen = match schedule {
            Schedule::RoundRobin => self
                .round_robin
                .next(cx.table.active(), &mut cx.rngs.schedule),
            Schedule::Slots if cx.local.periods.is_multiple_of(RANDOM_PING_PERIODS) => {
                cx.table.active().choose(&mut cx.rngs.schedule).copied()
            }
            Schedule::Slots => None,
        };

        if let Some(member) = chosen {
            let purpose = Purpose::Scheduled;
            let timeout = period_ping_timeout(cx, member);
            self.ping_within(cx, piggyback, member, purpose, purpose.priority(), timeout);
        }
    }

    /// Probes dead members at a small constant rate while they are listed, so that a healed
    /// partition merges by itself (caio/foca#15, uber-node/ringpop-node#42).
    pub fn probe_dead(&mut self, cx: &mut Context, piggyback: &mut Piggyback) {
        if cx.table.dead().is_empty() {
            return;
        }

        // Every node draws with this probability, so the rate does not grow with the cluster.
        let share = CONTACTS_PER_PERIOD / cx.table.size() as f64;
        if cx.rngs.contact.random::<f64>() < share {
            // The members that died last are the most likely to be running. `favour_latest` therefore draws one from
            // the whole list, and one more from each of a few prefixes that hold only the latest.
            let mut dead = cx.table.dead().to_vec();
            dead.sort_by_cached_key(|&member| {
                Reverse(cx.table.get(member).map(|entry| entry.since))
            });
            for member in favour_latest(&dead, 1, &mut cx.rngs.contact) {
                self.ping(cx, piggyback, member, Purpose::Contact);
            }
        }
    }

    /// Whether the rate limit allows probing `member` out of turn. If so, the probe is counted.
    pub fn allow_early_probe(&mut self, cx: &Context, member: NameHash) -> bool {
        self.early_probes.admit(member, cx.now, &cx.config)
    }

    /// Adapts the schedule to a changed record.
    pub fn on_member_change(&mut self, cx: &mut Context, member: NameHash, change: &Change) {
        let new_process = change.is_new_process();
        let is_active = change.after.status.is_active();
        let was_active = change
            .before
            .is_some_and(|before| before.status.is_active());

        // A new process has its own timing, which is not known yet.
        if new_process {
            self.slots.heard(member, None);
        }
        if is_active && (new_process || !was_active) {
            self.round_robin.insert(member, &mut cx.rngs.schedule);
        }
        if was_active != is_active {
            self.invalidate_slots(cx);
        }
        self.distrust_suspect(cx, member, change);
    }

    /// Schedules a recomputation of the slots.
    pub(super) fn invalidate_slots(&mut self, cx: &mut Context) {
        if cx.config.schedule == Schedule::Slots {
            self.slots.members_changed();
            cx.timers.set(Timer::Slot, cx.now, SETTLE);
        }
    }

    /// Stops relying on a current or recent suspect as an observer. A member refutes a suspicion by raising its
    /// incarnation number. Often only that refutation arrives here, so a higher number also marks a recent suspect.
    fn distrust_suspect(&mut self, cx: &mut Context, member: NameHash, change: &Change) {
        let after = change.after;
        let was_suspect = |before: StatusClaim| {
            let refuted = before.incarnation < after.incarnation;
            before.process() == after.process() && (refuted || before.status == Status::Suspect)
        };
        let until = if after.status == Status::Suspect {
            // The change that ends the suspicion replaces this time, in the next branch.
            Instant::FAR_FUTURE
        } else if change.before.is_some_and(was_suspect) {
            cx.now + DISTRUST_PERIODS * cx.config.probe_period
        } else {
            return;
        };

        if cx.config.schedule == Schedule::Slots && self.slots.distrust(member, until) {
            cx.timers.set(Timer::Slot, cx.now, SETTLE);
        }
    }

    /// Sends the slotted probes that are due.
    pub fn on_slot(&mut self, cx: &mut Context, piggyback: &mut Piggyback) {
        while let Some(member) = self.take_due_slot(cx) {
            // A node that is not ready to probe still takes its slots, so that they do not stay due.
            if cx.run_state == RunState::Ready {
                self.ping(cx, piggyback, member, Purpose::Scheduled);
            }
        }
        self.arm_slot(cx);
    }

    fn take_due_slot(&mut self, cx: &Context) -> Option<NameHash> {
        let start = period_start(&cx.contacts);
        self.slots.take_due(cx.now, cx.table.active(), start)
    }

    fn arm_slot(&mut self, cx: &mut Context) {
        let start = period_start(&cx.contacts);
        if let Some(at) = self.slots.next_due(cx.table.active(), start) {
            cx.timers.set(Timer::Slot, cx.now, at.since(cx.now));
        }
    }

    /// Records where `member` is within its probe periods, as stated in a message that was `under_way` for this long.
    /// Its slots are timed from that.
    pub fn record_phase(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        place: PeriodPhase,
        under_way: Duration,
    ) {
        let period = nanos(cx.config.probe_period);
        // The phase counts 65,536ths of a period.
        let passed = ((period * u64::from(place.phase)) >> 16) + nanos(under_way);
        let start = PeriodStart {
            at: Instant::from_nanos(cx.now.as_nanos().saturating_sub(passed)),
            number: place.period,
        };

        if let Some(contact) = cx.contact_mut(member) {
            contact.period_start = Some(start);
            self.slots.heard(member, Some(start));
        }
    }

    /// Initialises the schedule from the members' period starts, for a simulated node that begins with a full table.
    pub fn preload_schedule(
        &mut self,
        cx: &mut Context,
        start: impl Fn(NameHash) -> Option<PeriodStart>,
    ) {
        self.invalidate_slots(cx);
        for member in self.slots.observed(cx.table.active(), &start) {
            let period_start = start(member);
            if let Some(contact) = cx.contact_mut(member) {
                contact.period_start = period_start;
            }
        }
    }
}

/// Looks up the known period start of a member.
fn period_start(contacts: &Contacts) -> impl Fn(NameHash) -> Option<PeriodStart> + '_ {
    |member| contacts.get(member)?.period_start
}
