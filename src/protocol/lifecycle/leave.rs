//! Leaves gracefully or announces a restart: notifies every member and waits for its ack.
//!
//! The node waits for all alive and suspect members, except those that probably cannot answer. A restart skips members
//! that have exited or are down for maintenance. A leave skips those and restarting members too, but only once a member
//! that stays has acknowledged it, and so can tell them later. Members in maintenance may merely be cut off, so the
//! node still offers them its events.
//!
//! A member is *down for maintenance* if it has announced maintenance, and has been suspect for so long that it would
//! otherwise be dead. The waits for convergence and for `forget --wait` skip it too, but changes of the keyring do not.
//!
//! After the announcement of a restart, members keep the node alive for a *grace period*. The node waits up to a
//! quarter of that period for their acks.

pub(super) mod handover;

use std::time::Duration;

use super::join::Joins;
use super::rejoin::Rejoin;
use crate::member::{NameHash, Status};
use crate::protocol::context::{Context, Exchange, RunState, Timer};
use crate::protocol::events::UserEvents;
use crate::protocol::gossip::{Disseminator, Form, Piggyback, Urgency, bare_gossip};
use crate::protocol::interface::effects::Event;
use crate::protocol::probe::{Probe, Prober, Purpose};
use crate::protocol::{membership, probe};
use crate::time::Instant;
use crate::util::situation;
use crate::util::sorted::SortedSet;
use crate::wire::{Extension, Sender, Target};
use handover::Handover;

/// The interval between retries to members that have not acknowledged. It is short, because the shutdown waits for the
/// acks.
const ROUND: Duration = Duration::from_millis(100);
/// The time to wait for the first join, whose answer names the members to notify.
const ADMISSION_WAIT: Duration = Duration::from_secs(1);
/// The maximum number of members contacted per round. This bounds the burst in a large cluster.
const ROUND_MEMBERS_MAX: usize = 200;

/// The reason why a node is about to stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Departure {
    /// Its status becomes left, which is never refuted.
    Leave,
    /// Its status stays, and members expect its next generation.
    Restart,
    /// Members are not notified, and detect a failure.
    Unannounced,
}

/// The announcement of one departure.
#[derive(Clone, Debug)]
struct Leaving {
    departure: Departure,
    /// The members to notify.
    expected: SortedSet<NameHash>,
    /// The members that have not acknowledged.
    unconfirmed: SortedSet<NameHash>,
    acknowledged: SortedSet<NameHash>,
    /// Whether to notify nobody, for example because another process holds the name.
    notifies_nobody: bool,
    since: Instant,
    until: Instant,
    completed: bool,
}

impl Leaving {
    /// Whether `departure` replaces this one. Only a leave does, and only if this one is no leave and is unfinished.
    fn is_replaced_by(&self, departure: Departure) -> bool {
        departure == Departure::Leave && self.departure != Departure::Leave && !self.completed
    }

    /// Ends the announcement and reports its result, once.
    fn complete(
        &mut self,
        cx: &mut Context,
        rejoin: &Rejoin,
        handover: &Handover,
        events: &UserEvents,
    ) {
        cx.timers.cancel(Timer::Leave);
        if !self.completed {
            self.completed = true;
            handover.report(cx, rejoin, events);
            cx.emit(Event::LeaveCompleted {
                acknowledged: self.acknowledged.len(),
                expected: self.expected.len(),
            });
        }
    }

    /// Updates the members whose acks are needed.
    fn update_recipients(&mut self, cx: &Context) {
        // Members that probably cannot answer, such as one that is restarting, are skipped. A leave skips them only
        // once a member that stays has acknowledged it. That member can tell them of the leave when they return, by
        // which time this node has stopped.
        let stays = |&member: &NameHash| cx.table.is_active(member) && !is_between_runs(cx, member);
        let can_learn_later = self.acknowledged.iter().any(stays);
        let is_skipped = |member| {
            let is_in_maintenance = cx.is_off_for_maintenance(member);
            match self.departure {
                Departure::Leave => {
                    can_learn_later && (is_in_maintenance || is_between_runs(cx, member))
                }
                Departure::Restart | Departure::Unannounced => {
                    is_in_maintenance || cx.has_exited(member)
                }
            }
        };
        let is_needed = |member| cx.table.is_active(member) && !is_skipped(member);

        // `expected` is the total that is reported at the end. A member that has died stays in it and shows as a
        // missing ack, whereas a skipped one stays only if it has acknowledged anyway.
        self.expected
            .retain(|member| !is_skipped(*member) || self.acknowledged.contains(member));
        for &member in cx.table.active() {
            if !self.notifies_nobody && is_needed(member) && self.expected.insert(member) {
                self.unconfirmed.insert(member);
            }
        }
        self.unconfirmed.retain(|&member| is_needed(member));
    }
}

/// Announces this node's departure.
#[derive(Clone, Debug, Default)]
pub struct Leave {
    leaving: Option<Leaving>,
}

impl Leave {
    /// Starts a departure, or replaces a restart that is still being announced by a leave. Returns whether it did.
    pub(super) fn begin(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        departure: Departure,
        mut timeout: Duration,
    ) -> bool {
        let notifies_nobody = match &self.leaving {
            // A node that has yielded its name must not announce anything on behalf of the holder.
            None => cx.run_state == RunState::Silent || departure == Departure::Unannounced,
            Some(leaving) if leaving.is_replaced_by(departure) => leaving.notifies_nobody,
            Some(_) => return false,
        };

        cx.run_state = RunState::Leaving;
        if departure == Departure::Restart {
            // An unreachable member must not use up the grace period, during which the others keep this node alive
            // while it restarts.
            timeout = timeout.min(cx.restart_grace() / 4);
        } else if !notifies_nobody {
            let claim = cx.own_claim().with_status(Status::Left);
            membership::set_own_claim(cx, gossip, claim, Form::Status);
        }

        self.leaving = Some(Leaving {
            departure,
            expected: SortedSet::new(),
            unconfirmed: SortedSet::new(),
            acknowledged: SortedSet::new(),
            notifies_nobody,
            since: cx.now,
            until: cx.now + timeout,
            completed: false,
        });
        true
    }

    /// Pings the members that have not acknowledged. The ping carries the announcement, so its ack proves the delivery.
    /// Completes the departure once all have acknowledged, or the time is up.
    pub(super) fn run_round(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        joins: &Joins,
        rejoin: &Rejoin,
        handover: &Handover,
    ) {
        let Some(leaving) = &mut self.leaving else {
            return;
        };

        leaving.update_recipients(cx);

        // While a join is in flight, the member that was asked may already have admitted this node. Only its answer
        // tells this node whom to notify, so an empty list of recipients does not yet complete the departure.
        let has_joined = joins.is_admitted() || (rejoin.search.has_table() && !cx.is_alone());
        let is_joining = !has_joined && is_being_admitted(cx);
        let awaits_admission =
            is_joining && !leaving.notifies_nobody && cx.now.since(leaving.since) < ADMISSION_WAIT;
        if (leaving.unconfirmed.is_empty() && !awaits_admission) || cx.now >= leaving.until {
            return leaving.complete(cx, rejoin, handover, &piggyback.events);
        }

        let round: Vec<Target> = leaving
            .unconfirmed
            .iter()
            .filter_map(|&member| cx.target(member))
            .take(ROUND_MEMBERS_MAX)
            .collect();
        let remaining = leaving.until.since(cx.now);
        for target in round {
            match leaving.departure {
                Departure::Leave => send_leave(cx, piggyback, prober, target.member),
                Departure::Restart => send_record(cx, prober, target, Purpose::Restart),
                Departure::Unannounced => {}
            }
        }

        cx.timers.set(Timer::Leave, cx.now, remaining.min(ROUND));
    }

    /// Whether a departure has begun and not completed.
    pub(super) fn is_announcing(&self) -> bool {
        self.leaving
            .as_ref()
            .is_some_and(|leaving| !leaving.completed)
    }

    /// Records that `member` has acknowledged `departure`, unless a leave has replaced that. Returns whether the next
    /// round should run at once.
    pub(super) fn on_ack(&mut self, cx: &Context, member: NameHash, departure: Departure) -> bool {
        // If the ack of a restart counted for the leave, this node could stop before its peers knew
        // that it has left.
        let Some(leaving) = self
            .leaving
            .as_mut()
            .filter(|leaving| leaving.departure == departure)
        else {
            situation::note("ack-of-a-replaced-restart");
            return false;
        };
        if !leaving.unconfirmed.remove(&member) {
            return false;
        }
        leaving.acknowledged.insert(member);

        // The departure may be complete now: either no ack is missing, or only those of members that this ack may allow
        // `update_recipients` to skip.
        let may_be_skipped = |&other: &NameHash| is_between_runs(cx, other);
        leaving.unconfirmed.iter().all(may_be_skipped)
    }
}

/// Whether the process of `member` has exited or has announced a restart.
fn is_between_runs(cx: &Context, member: NameHash) -> bool {
    cx.has_exited(member) || cx.is_restarting(member)
}

/// Whether a join is in flight, whose answer may name more members to notify.
fn is_being_admitted(cx: &Context) -> bool {
    let is_join = |exchange: &Exchange| matches!(exchange, Exchange::Join { .. });
    cx.open_exchanges().any(is_join)
}

fn send_leave(cx: &mut Context, piggyback: &mut Piggyback, prober: &mut Prober, member: NameHash) {
    // The leave is queued for gossip again, so that every ping carries it. It goes as a whole record, because a joiner
    // that does not list this node yet would acknowledge a bare status without applying it. The ping delivers it now,
    // so a separate push is due only after the usual gap.
    let due = cx.now + cx.config.push_gap;
    let urgency = Urgency::First;
    piggyback
        .gossip
        .publish_at(cx.local.hash, Form::Record, urgency, due);

    prober.ping(cx, piggyback, member, Purpose::Leave);
}

/// Repeats the announcement in `probe` if its target has restarted, so that a later run has answered.
///
/// The ordinary rounds address the run that the table lists, and the new run may never get there: a departing node
/// refuses its join, and its reply has no room for a large record.
pub fn notify_successor(cx: &mut Context, prober: &mut Prober, probe: &Probe, responder: &Sender) {
    let target = responder.target();
    if target.member == probe.target.member && target.generation > probe.target.generation {
        send_record(cx, prober, target, probe.purpose);
    }
}

/// Announces a departure with the local record, so that `target` has the latest status and health.
fn send_record(cx: &mut Context, prober: &mut Prober, target: Target, purpose: Purpose) {
    let Some(address) = cx.address_of(target.member) else {
        return;
    };

    let own = cx.table.get(cx.local.hash);
    let record = own.map(|entry| cx.datagram_update(cx.local.hash, entry));
    let mut gossip = bare_gossip(cx, record.into_iter().collect());
    if purpose == Purpose::Restart {
        gossip.extensions.push(Extension::mark(Extension::RESTART));
    }

    let timeout = probe::ack_timeout(cx, target.member);
    prober.ping_with(cx, (address, target), purpose, timeout, gossip);
}
