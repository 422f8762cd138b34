//! Leaves gracefully: notifies every member and waits for its ack.

use std::time::Duration;

use super::Lifecycle;
use crate::member::{NameHash, Status};
use crate::protocol::context::{Context, Exchange, Life, Timer};
use crate::protocol::gossip::{Form, Piggyback, Urgency};
use crate::protocol::membership;
use crate::protocol::outbox::Event;
use crate::protocol::probe::{Prober, Purpose};
use crate::sorted::SortedSet;
use crate::time::Instant;

/// The interval between retries to members that have not acknowledged.
const ROUND: Duration = Duration::from_millis(100);
/// The time to wait for a pending join, whose answer names the members to notify.
const ADMISSION_WAIT: Duration = Duration::from_secs(1);
/// The maximum number of members contacted per round.
const ROUND_MEMBERS_MAX: usize = 200;

/// The state of leaving.
#[derive(Clone, Debug)]
pub(super) struct Leaving {
    /// The members to notify.
    expected: SortedSet<NameHash>,
    /// The members that have not acknowledged.
    unconfirmed: SortedSet<NameHash>,
    acknowledged: usize,
    /// Whether to notify nobody, because another process holds the name.
    silent: bool,
    since: Instant,
    until: Instant,
    completed: bool,
}

impl Lifecycle {
    /// Sets the local status to left, which is never refuted, and starts notifying members.
    pub fn leave(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        timeout: Duration,
    ) {
        if self.leaving.is_some() {
            return;
        }
        // A silent node must not announce a leave on behalf of the name's holder.
        let silent = std::mem::replace(&mut cx.life, Life::Leaving) == Life::Silent;
        if !silent {
            let standing = cx.own_standing().with_status(Status::Left);
            membership::set_own_standing(cx, &mut piggyback.gossip, standing, Form::Status);
        }
        self.leaving = Some(Leaving {
            expected: SortedSet::new(),
            unconfirmed: SortedSet::new(),
            acknowledged: 0,
            silent,
            since: cx.now,
            until: cx.now + timeout,
            completed: false,
        });
        self.on_leave_round(cx, piggyback, prober);
    }

    /// Pings the members that have not acknowledged. The ping carries the local status, so its ack
    /// proves the merge.
    pub fn on_leave_round(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
    ) {
        let joining = is_being_admitted(cx);
        let Some(leaving) = &mut self.leaving else {
            return;
        };
        let active = cx.table.active().iter().copied();
        for member in active.filter(|_| !leaving.silent) {
            if leaving.expected.insert(member) {
                leaving.unconfirmed.insert(member);
            }
        }
        leaving
            .unconfirmed
            .retain(|&member| cx.table.is_active(member));
        let waits = joining && cx.now.since(leaving.since) < ADMISSION_WAIT;
        if (leaving.unconfirmed.is_empty() && !waits) || cx.now >= leaving.until {
            self.complete_leave(cx);
            return;
        }
        let round: Vec<NameHash> = leaving
            .unconfirmed
            .iter()
            .copied()
            .take(ROUND_MEMBERS_MAX)
            .collect();
        let left = leaving.until.since(cx.now);
        for member in round {
            send_leave(cx, piggyback, prober, member);
        }
        cx.timers.set(Timer::Leave, cx.now, left.min(ROUND));
    }

    /// Continues a leave that was waiting for a join to end.
    pub(super) fn continue_leave(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
    ) {
        if self.leaving.as_ref().is_some_and(|it| !it.completed) {
            self.on_leave_round(cx, piggyback, prober);
        }
    }

    /// Records that `member` has acknowledged the leave.
    pub fn on_leave_ack(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        let Some(leaving) = &mut self.leaving else {
            return;
        };
        if leaving.unconfirmed.remove(&member) {
            leaving.acknowledged += 1;
        }
        if leaving.unconfirmed.is_empty() {
            self.on_leave_round(cx, piggyback, prober);
        }
    }

    fn complete_leave(&mut self, cx: &mut Context) {
        cx.timers.cancel(Timer::Leave);
        if let Some(leaving) = &mut self.leaving
            && !leaving.completed
        {
            leaving.completed = true;
            let (acknowledged, expected) = (leaving.acknowledged, leaving.expected.len());
            cx.emit(Event::LeaveCompleted {
                acknowledged,
                expected,
            });
        }
    }
}

/// Whether a join is in flight, whose answer may name more members to notify.
fn is_being_admitted(cx: &Context) -> bool {
    let asks = |exchange: &Exchange| matches!(exchange, Exchange::Join { .. });
    cx.open_exchanges().any(asks)
}

fn send_leave(cx: &mut Context, piggyback: &mut Piggyback, prober: &mut Prober, member: NameHash) {
    // Queue the update again, so that every ping carries it.
    let due = cx.now + cx.config.push_gap;
    let urgency = Urgency::First;
    piggyback
        .gossip
        .publish_at(cx.local.hash, Form::Status, urgency, due);
    prober.ping(cx, piggyback, member, Purpose::Leave);
}
