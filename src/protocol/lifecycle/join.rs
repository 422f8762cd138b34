//! Joins a cluster: sends join requests to seeds and to known members, and handles their answers.
//!
//! An answer is a table, a refusal, or a redirect to other members. Failed joins are retried on the schedule of
//! [`seeds`](super::seeds).
//!
//! A node *needs a table* until a join has brought it the whole member table. It has *yielded* its name, and is
//! [`RunState::Silent`], if another process runs under that name. That process is the name's *holder*.
//!
//! A joining agent downloads the whole member table. The download may take up to five minutes, and fails if it advances
//! by less than 4 KiB in 10 s.

pub(super) mod admission;
mod founding;
pub(super) mod generation;
pub(super) mod refused_clock;

use std::net::SocketAddr;
use std::time::Duration;

use rand::seq::IndexedRandom;

use super::Lifecycle;
use super::seeds::{Attempt, Concurrency, Contact, DueSeed, JoinState, Origin};
use crate::member::{NameHash, Record};
use crate::protocol::context::{Context, Exchange, RunState, TABLE_TIMEOUT, Timer};
use crate::protocol::events::UserEvents;
use crate::protocol::gossip::{Form, Piggyback, Urgency};
use crate::protocol::interface::effects::{Event, JoinOutcome, RefusalReason};
use crate::protocol::membership::Membership;
use crate::protocol::probe::Prober;
use crate::protocol::stats::Queue;
use crate::util::situation;
use crate::wire;
use crate::wire::{Busy, Extension, Message, Ping, RecordUpdate, RefusalCode, Refused};

/// The timeout of a join through the node's advertised address, which a NAT may not route back to it.
/// The join is still tried, because the address may lead to another member.
const OWN_ADDRESS_TIMEOUT: Duration = Duration::from_secs(1);

/// The shortest pause before a seed whose member was lost is tried again.
const LOST_SEED_PAUSE_MIN: Duration = Duration::from_secs(1);

/// The addresses of one join request.
#[derive(Clone, Copy, Debug)]
pub struct JoinRoute {
    /// The seed on whose behalf the request is sent.
    pub seed: SocketAddr,
    /// The destination: the seed itself, or a member that it has redirected to.
    pub asked: SocketAddr,
}

impl Lifecycle {
    /// Adds `addresses` as seeds and tries them.
    pub fn join(&mut self, cx: &mut Context, addresses: &[SocketAddr]) {
        let origin = match cx.run_state {
            RunState::Joining => Origin::Listed,
            RunState::Ready | RunState::Silent | RunState::Leaving => Origin::Requested,
        };

        for &address in addresses {
            if !self.seeds.add(address, cx.now, origin) {
                cx.drop_for_limit(Queue::Joins);
                let outcome = JoinOutcome::Refused(RefusalReason::Unavailable);
                report_join(cx, address, outcome);
            }
        }

        self.try_seeds(cx);
    }

    /// Drops the seeds that are not among `addresses`.
    pub fn retain_seeds(
        &mut self,
        cx: &mut Context,
        events: &mut UserEvents,
        addresses: &[SocketAddr],
    ) {
        self.awaits_lookup = false;
        self.seeds.retain(addresses);
        if self.seeds.lead_only_here() {
            become_ready(cx, events);
        }
        self.arm_join_timer(cx);
    }

    /// Tries every seed that is due.
    pub fn try_seeds(&mut self, cx: &mut Context) {
        // Concurrent downloads of a large table would starve each other until all time out. The end
        // of the download resumes this.
        if cx.is_downloading() {
            return cx.timers.cancel(Timer::Join);
        }

        loop {
            let concurrency = self.join_concurrency(cx);
            let due = self.seeds.take_due(cx.now, concurrency, &mut cx.rngs.join);
            let Some(DueSeed { address, attempt }) = due else {
                break;
            };

            // A departing node sends no more joins. `Itself` is the state in which a seed is never retried.
            if cx.run_state == RunState::Leaving {
                self.seeds.settle(address, JoinState::Itself);
                continue;
            }

            // A member need not join through an address at which it already lists an active member.
            let is_member = self.admitted && !cx.is_silent();
            let may_skip = is_member && attempt == Attempt::UnlessKnown;
            match cx.active_at(address) {
                Some(member) if may_skip => {
                    let contact = Contact { member, address };
                    self.seeds.settle(address, JoinState::Joined(contact));
                    report_join(cx, address, joined_outcome(cx));
                }
                _ => self.send_join(cx, address, address),
            }
        }

        self.arm_join_timer(cx);
    }

    /// A node without a table needs only one, so it tries seeds in turn. A node that has a table, or
    /// keeps joiners waiting, tries all at once.
    fn join_concurrency(&self, cx: &Context) -> Concurrency {
        let lacks_table =
            matches!(cx.run_state, RunState::Joining | RunState::Silent) || self.search.is_some();
        if lacks_table && self.held_joins.is_empty() {
            Concurrency::Sequential
        } else {
            Concurrency::Parallel
        }
    }

    /// Joins through the sender of a ping for this name, if the node needs a table or the cluster
    /// lists a later run at its address. Only a joining node resorts to the source address, which
    /// can be forged.
    pub fn join_through(&mut self, cx: &mut Context, from: SocketAddr, ping: &Ping) {
        let is_superseded = ping.target.generation > cx.local.generation;
        if is_for_own_name(cx, ping) && (is_superseded || self.needs_table(cx)) {
            let source = (cx.run_state == RunState::Joining).then_some(from);
            situation::note_if("joiner-is-pinged", || {
                source.is_some() && cx.open_exchanges().next().is_none()
            });
            if let Some(address) = source.or(cx.address_of(ping.sender.member)) {
                self.join_through_member(cx, address);
            }
        }
    }

    /// Joins through a listed member that asks to join this node, which has yielded its name. That member may have
    /// moved, and be the only one that could admit this node. A node that lists nobody accepts any joiner.
    pub fn join_through_joiner(&mut self, cx: &mut Context, joiner: &Record) {
        let member = joiner.name.hash();
        let is_only_contact = cx.table.active().is_empty() && member != cx.local.hash;

        if (cx.table.is_active(member) || is_only_contact)
            && cx.check_record(joiner).is_ok()
            && let Some(metadata) = joiner.current_metadata()
        {
            situation::note_if("silent-node-knows-only-a-joiner", || {
                cx.table.active().is_empty()
            });
            situation::note_if("silent-node-meets-a-moved-member", || {
                cx.address_of(member)
                    .is_some_and(|listed| listed != metadata.address)
            });
            self.join_through_member(cx, metadata.address);
        }
    }

    /// Joins through a random member, if the node needs a table or its clock is refused. It cannot
    /// rely on the seeds, which may be gone.
    pub fn join_through_any(&mut self, cx: &mut Context) {
        if let Some(address) = self.refused_clock.refuser(cx) {
            self.join_through_member(cx, address);
        } else if (self.needs_table(cx) || self.doubts_clock(cx))
            && let Some(&member) = cx.table.active().choose(&mut cx.rngs.join)
            && let Some(address) = cx.address_of(member)
        {
            self.join_through_member(cx, address);
        }
    }

    /// Tries to join through `address` once. At most one such attempt starts per half period.
    pub(super) fn join_through_member(&mut self, cx: &mut Context, address: SocketAddr) {
        let is_due = cx.now >= self.next_member_join_at.max(self.conflict.rejoin_at);
        // A join that was queued during a download would fetch the same table again.
        if !is_due || cx.is_downloading() {
            return;
        }

        let is_scheduled = self.seeds.discover(address, cx.now, Attempt::Forced);
        if is_scheduled {
            self.next_member_join_at = cx.now + cx.config.probe_period / 2;
            self.try_seeds(cx);
        }
    }

    /// Retries the seeds whose member is no longer active, since the cluster may return there. Also retries the
    /// load balancers that are due for a recheck.
    pub fn retry_lost_seeds(&mut self, cx: &mut Context) {
        while let Some(address) = self.next_lost_seed(cx) {
            let pause = cx.config.join_retry.max(LOST_SEED_PAUSE_MIN);
            self.seeds
                .settle(address, JoinState::Waiting(cx.now + pause));
            self.arm_join_timer(cx);
        }
    }

    fn next_lost_seed(&self, cx: &Context) -> Option<SocketAddr> {
        if let Some(address) = self.seeds.due_recheck(cx.now) {
            return Some(address);
        }

        let mut joined = self.seeds.joined();
        let lost = joined.find(|(_, contact)| !cx.has_active_at(contact.address, contact.member));
        lost.map(|(address, _)| address)
    }

    /// Sends a join request to `asked` on behalf of `seed`.
    fn send_join(&self, cx: &mut Context, seed: SocketAddr, asked: SocketAddr) {
        let Some(own) = cx.table.get(cx.local.hash) else {
            return;
        };

        let has_peers = !cx.table.active().is_empty();
        // Ask the seed for a notice if it must first probe the holder of this name. Without one, this node would take
        // the delay for a frozen seed, and could meanwhile found a second cluster with its own joiners.
        let wants_notice = self.would_found(cx) && !self.seeds.is_checking_name(seed);
        let marks = [
            has_peers.then_some(Extension::HAS_PEERS),
            self.is_new_member.then_some(Extension::NEW_MEMBER),
            wants_notice.then_some(Extension::NAME_CHECK),
        ];
        let join = wire::Join {
            record: cx.record_update(own),
            extensions: Vec::from_iter(marks.into_iter().flatten().map(Extension::mark)).into(),
        };

        let exchange = cx.new_exchange_id();
        let purpose = Exchange::Join {
            address: seed,
            asked,
        };
        let timeout = if is_own_address(cx, asked) {
            OWN_ADDRESS_TIMEOUT
        } else {
            TABLE_TIMEOUT
        };
        cx.open_exchange(exchange, purpose, asked, &[Message::Join(join)], timeout);
    }

    fn arm_join_timer(&mut self, cx: &mut Context) {
        let due = self.seeds.next_due(self.join_concurrency(cx));
        cx.timers.arm(Timer::Join, cx.now, due);
    }

    fn retry_join(&mut self, cx: &mut Context, address: SocketAddr) {
        self.seeds.retry(address, cx.now, &mut cx.rngs.join);
        self.try_seeds(cx);
    }

    /// Completes a join after `member`, reached through `address`, has sent its table.
    pub fn on_joined(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        address: SocketAddr,
        member: NameHash,
    ) {
        // After a redirect the sender is not the seed, so prefer the member that is listed at the seed's address.
        let member = cx.active_at(address).unwrap_or(member);
        let contact = Contact {
            member,
            address: cx.address_of(member).unwrap_or(address),
        };
        let is_first = self
            .seeds
            .on_admitted(address, contact, cx.now, &mut cx.rngs.join);

        self.refused_clock.at_latest_join = false;
        self.admitted = true;
        self.end_conflict(cx);
        become_ready(cx, &mut piggyback.events);

        // Both the seed and the joiner gossip the new record.
        piggyback
            .gossip
            .publish(cx, cx.local.hash, Form::Record, Urgency::First);
        if is_first {
            report_join(cx, address, joined_outcome(cx));
        }

        self.try_seeds(cx);
        self.continue_leave(cx, piggyback, prober);
    }

    /// Handles a join without an answer: tries the next redirect, or retries later.
    pub fn on_join_failed(
        &mut self,
        cx: &mut Context,
        events: &mut UserEvents,
        address: SocketAddr,
    ) {
        match self.seeds.next_redirect(address, cx.now) {
            Some(other) => {
                self.send_join(cx, address, other);
                self.arm_join_timer(cx);
            }
            // A NAT often does not route a host's public address back to it. A first seed that
            // lists only itself must still become ready.
            None if is_own_address(cx, address) => self.on_reached_itself(cx, events, address),
            None => {
                report_join(cx, address, JoinOutcome::Unreachable);
                self.seeds.set_refusing(address, false);
                self.retry_join(cx, address);
            }
        }
    }

    /// Follows the redirect of a seed that is overloaded, or about to check the name.
    pub fn on_join_busy(&mut self, cx: &mut Context, address: SocketAddr, busy: &Busy) {
        if busy.extensions.has(Extension::NAME_CHECK) {
            situation::note("seed-announces-a-name-check");
            self.seeds.note_name_check(address, cx.now + TABLE_TIMEOUT);
        }

        let own = cx.address_of(cx.local.hash);
        let others = busy.others.iter().copied();
        let others = others.filter(|&other| Some(other) != own).collect();
        match self.seeds.redirect(address, others, cx.now) {
            Some(other) => self.send_join(cx, address, other),
            None => self.on_join_refused(cx, address, RefusalReason::Unavailable),
        }
    }

    /// Handles the refusal of a join, which may also show that the seed is this node itself.
    pub fn on_refused(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        membership: &mut Membership,
        route: JoinRoute,
        refused: &Refused,
    ) {
        let JoinRoute { seed, asked } = route;

        // Only a later generation outranks a tombstone.
        if refused.reason == RefusalCode::FORGOTTEN
            && let Some(tombstone) = refused.holder.iter().next()
        {
            let claim = tombstone.record.claim;
            if cx.run_state == RunState::Ready && !cx.is_alone() && claim.forgotten {
                self.on_claim(cx, piggyback, prober, membership, &tombstone.record);
            }
            return self.rejoin_past(cx, piggyback, membership, seed, claim.generation);
        }

        let is_this_process = |holder: &RecordUpdate| self.is_own_process(cx, &holder.record);
        if refused.holder.iter().any(is_this_process) {
            // The refusal names this process as the holder. Either the request has reached this node itself, or this
            // node has moved and a peer has found it still answering at its old address.
            let has_refused_itself = std::mem::take(&mut self.has_received_own_join);
            if !has_refused_itself && self.has_moved(cx) {
                return self.retry_after_move(cx, route);
            }
            // A redirect has led here, not the seed's own address.
            if asked != seed {
                return self.on_join_failed(cx, &mut piggyback.events, seed);
            }
            return self.on_reached_itself(cx, &mut piggyback.events, seed);
        }

        // Any other refusal is reported and retried. If another process holds the name, this node yields it.
        let reason = match refused.reason {
            RefusalCode::CLUSTER => RefusalReason::Cluster,
            RefusalCode::NAME_CONFLICT => {
                let must_yield_to = |holder: &&RecordUpdate| {
                    holder.record.name.hash() == cx.local.hash
                        && cx.check_record(&holder.record).is_ok()
                        && !self.outranks_copy(cx, &holder.record)
                };
                if let Some(holder) = refused.holder.iter().find(must_yield_to) {
                    self.yield_to_holder(cx, prober, membership, &holder.record);
                }
                RefusalReason::NameConflict
            }
            RefusalCode::FUTURE_GENERATION => RefusalReason::FutureGeneration,
            RefusalCode::RECORD => RefusalReason::Record,
            RefusalCode::KEY => RefusalReason::Key,
            _ => RefusalReason::Unavailable,
        };

        self.on_join_refused(cx, seed, reason);
        if reason == RefusalReason::NameConflict {
            self.wait_for_copy(cx);
        }
    }

    /// Handles a seed that is this node. If all seeds lead here, it founds the cluster.
    fn on_reached_itself(
        &mut self,
        cx: &mut Context,
        events: &mut UserEvents,
        address: SocketAddr,
    ) {
        let is_own = is_own_address(cx, address);
        let is_conclusive = self
            .seeds
            .on_itself(address, is_own, cx.now, &mut cx.rngs.join);
        if is_conclusive {
            if self.seeds.lead_only_here() {
                become_ready(cx, events);
            }
            report_join(cx, address, JoinOutcome::Itself);
        }
        self.try_seeds(cx);
    }

    /// Reports a refused join and schedules a retry.
    pub fn on_join_refused(
        &mut self,
        cx: &mut Context,
        address: SocketAddr,
        reason: RefusalReason,
    ) {
        self.refused_clock.at_latest_join = reason == RefusalReason::FutureGeneration;
        if self.refused_clock.at_latest_join {
            self.note_refused_clock(cx, address);
        }

        let is_lasting = reason != RefusalReason::Unavailable;
        self.seeds.set_refusing(address, is_lasting);
        report_join(cx, address, JoinOutcome::Refused(reason));
        self.retry_join(cx, address);
    }
}

/// Whether another member has sent `ping` to any run of this node's name.
pub(super) fn is_for_own_name(cx: &Context, ping: &Ping) -> bool {
    ping.target.member == cx.local.hash && ping.sender.member != cx.local.hash
}

fn is_own_address(cx: &Context, address: SocketAddr) -> bool {
    cx.address_of(cx.local.hash) == Some(address)
}

fn joined_outcome(cx: &Context) -> JoinOutcome {
    JoinOutcome::Joined {
        members: cx.table.size(),
    }
}

/// Reports the outcome of a join attempt.
fn report_join(cx: &mut Context, address: SocketAddr, outcome: JoinOutcome) {
    cx.emit(Event::Join { address, outcome });
}

/// Ends the joining state.
pub fn become_ready(cx: &mut Context, events: &mut UserEvents) {
    if cx.run_state == RunState::Joining {
        events.on_ready();
        cx.run_state = RunState::Ready;
    }
}
