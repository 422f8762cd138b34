//! Leaves gracefully or announces a restart: notifies every member and waits for its ack.

use std::time::Duration;

use super::Lifecycle;
use crate::member::{NameHash, Status};
use crate::protocol::context::{Context, Exchange, Life, Timer};
use crate::protocol::gossip::{Form, Piggyback, Urgency, bare_gossip};
use crate::protocol::membership;
use crate::protocol::outbox::Event;
use crate::protocol::probe::{self, Prober, Purpose};
use crate::situation;
use crate::sorted::SortedSet;
use crate::time::Instant;
use crate::wire::Extension;

/// The interval between retries to members that have not acknowledged.
pub(super) const ROUND: Duration = Duration::from_millis(100);
/// The time to wait for the first join, whose answer names the members to notify.
const ADMISSION_WAIT: Duration = Duration::from_secs(1);
/// The maximum number of members contacted per round.
const ROUND_MEMBERS_MAX: usize = 200;

/// The reason why a node is about to stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Departure {
    /// Its status becomes left, which is never refuted.
    Leave,
    /// Its status stays, and members expect its next generation.
    Restart,
}

/// The state of leaving.
#[derive(Clone, Debug)]
pub(super) struct Leaving {
    departure: Departure,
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
    /// Starts notifying members. A leave replaces a restart that is still being announced.
    pub fn depart(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        departure: Departure,
        mut timeout: Duration,
    ) {
        let silent = match &self.leaving {
            // A silent node must not announce anything on behalf of the name's holder.
            None => cx.life == Life::Silent,
            Some(it) if it.completed || it.departure == Departure::Leave => return,
            Some(_) if departure == Departure::Restart => return,
            Some(it) => it.silent,
        };
        cx.life = Life::Leaving;
        if departure == Departure::Restart {
            // An unreachable member must not use up the grace period that the others have granted.
            timeout = timeout.min(cx.restart_grace() / 4);
        } else if !silent {
            let standing = cx.own_standing().with_status(Status::Left);
            membership::set_own_standing(cx, &mut piggyback.gossip, standing, Form::Status);
        }
        self.leaving = Some(Leaving {
            departure,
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

    /// Pings the members that have not acknowledged. The ping carries the announcement, so its ack
    /// proves the delivery.
    pub fn on_leave_round(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
    ) {
        let has_joined = self.admitted || (self.has_table && !cx.is_alone());
        let joining = !has_joined && is_being_admitted(cx);
        let Some(leaving) = &mut self.leaving else {
            return;
        };
        // A restarting member will fetch its table from one that knows of the leave.
        let is_known = leaving.departure == Departure::Leave && leaving.acknowledged > 0;
        let will_learn = |member| is_known && cx.is_restarting(member);
        let can_answer =
            |member| cx.table.is_active(member) && !cx.has_exited(member) && !will_learn(member);
        let unconfirmed = &leaving.unconfirmed;
        leaving
            .expected
            .retain(|it| !(will_learn(*it) && unconfirmed.contains(it)));
        let active = cx.table.active().iter().copied();
        for member in active.filter(|&it| !leaving.silent && can_answer(it)) {
            if leaving.expected.insert(member) {
                leaving.unconfirmed.insert(member);
            }
        }
        leaving.unconfirmed.retain(|&member| can_answer(member));
        let waits = joining && !leaving.silent && cx.now.since(leaving.since) < ADMISSION_WAIT;
        if (leaving.unconfirmed.is_empty() && !waits) || cx.now >= leaving.until {
            self.complete_leave(cx, piggyback);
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
            match leaving.departure {
                Departure::Leave => send_leave(cx, piggyback, prober, member),
                Departure::Restart => send_restart(cx, prober, member),
            }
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

    /// Records that `member` has acknowledged `departure`, unless a leave has replaced that.
    pub fn on_leave_ack(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
        departure: Departure,
    ) {
        let Some(leaving) = self.leaving.as_mut().filter(|it| it.departure == departure) else {
            situation::note("ack-of-a-replaced-restart");
            return;
        };
        if leaving.unconfirmed.remove(&member) {
            leaving.acknowledged += 1;
        }
        if leaving.unconfirmed.is_empty() {
            self.on_leave_round(cx, piggyback, prober);
        }
    }

    fn complete_leave(&mut self, cx: &mut Context, piggyback: &Piggyback) {
        cx.timers.cancel(Timer::Leave);
        if let Some(leaving) = &mut self.leaving
            && !leaving.completed
        {
            leaving.completed = true;
            let (acknowledged, expected) = (leaving.acknowledged, leaving.expected.len());
            self.report_handover(cx, &piggyback.events);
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
    // Queue the update again, so that every ping carries it. A joiner that does not list this node yet
    // would acknowledge a bare status without applying it.
    let due = cx.now + cx.config.push_gap;
    let urgency = Urgency::First;
    piggyback
        .gossip
        .publish_at(cx.local.hash, Form::Record, urgency, due);
    prober.ping(cx, piggyback, member, Purpose::Leave);
}

/// The ping carries the local record too, so that the member keeps the latest health.
fn send_restart(cx: &mut Context, prober: &mut Prober, member: NameHash) {
    let Some(recipient) = cx.address_of(member).zip(cx.target(member)) else {
        return;
    };
    let own = cx.table.get(cx.local.hash);
    let record = own.map(|entry| cx.datagram_update(cx.local.hash, entry));
    let mut gossip = bare_gossip(cx, record.into_iter().collect());
    gossip.extensions.push(Extension::mark(Extension::RESTART));
    let timeout = probe::ack_timeout(cx, member);
    prober.ping_with(cx, recipient, Purpose::Restart, timeout, gossip);
}
