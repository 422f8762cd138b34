//! Sends join requests to seeds and to known members, follows redirects, and retries.
//!
//! A *seed* is an address from the join list.
//!
//! An answer is a table, a refusal, or a redirect to other members. Failed joins are retried on the schedule of
//! [`seeds`](super::seeds).
//!
//! A node *needs a table* until a join has brought it the whole member table. It has *yielded* its name, and is
//! [`RunState::Silent`], if another process runs under that name. That process is the name's *holder*.
//!
//! A joining agent downloads the whole member table. The download may take up to five minutes, and fails if it advances
//! by less than 4 KiB in 10 s.

pub(super) mod founding;
pub(super) mod refused_clock;

use std::net::SocketAddr;
use std::time::Duration;

use super::become_ready;
use super::rejoin::Rejoin;
use super::seeds::{Attempt, Concurrency, Contact, DueSeed, JoinState, Origin, Seeds};
use crate::member::NameHash;
use crate::protocol::context::{Context, Exchange, RunState, TABLE_TIMEOUT, Timer};
use crate::protocol::events::UserEvents;
use crate::protocol::gossip::{Form, Piggyback, Urgency};
use crate::protocol::interface::effects::{Event, JoinOutcome, RefusalReason, StreamId};
use crate::protocol::stats::Queue;
use crate::time::Instant;
use crate::util::situation;
use crate::util::sorted::SortedMap;
use crate::wire::{Busy, Extension, Join, Message};
use founding::{HeldJoins, would_found};
use refused_clock::RefusedClock;

/// The timeout of a join through the node's advertised address, which a NAT may not route back to it.
/// The join is still tried, because the address may lead to another member.
const OWN_ADDRESS_TIMEOUT: Duration = Duration::from_secs(1);

/// The shortest pause before a seed whose member was lost is tried again. It applies if `join_retry` is shorter.
const LOST_SEED_PAUSE_MIN: Duration = Duration::from_secs(1);

/// The addresses of one join request.
#[derive(Clone, Copy, Debug)]
pub struct JoinRoute {
    /// The seed on whose behalf the request is sent.
    pub seed: SocketAddr,
    /// The destination: the seed itself, or a member that it has redirected to.
    pub asked: SocketAddr,
}

/// This node's attempts to join a cluster.
#[derive(Clone, Debug)]
pub struct Joins {
    seeds: Seeds,
    /// Whether the cluster refuses this node because its clock is ahead.
    pub clock: RefusedClock,
    /// The requests of other nodes that wait until this node has tried its own seeds.
    pub held: HeldJoins,
    /// Whether a member has admitted this node.
    admitted: bool,
    /// Whether this node is joining for the first time, as of the last `review`. It then skips the user events that
    /// were published before, and says so in its join request.
    is_new_member: bool,
    /// The earliest time of the next join through a member.
    next_member_join_at: Instant,
}

impl Joins {
    pub(super) fn new(cx: &Context) -> Self {
        Joins {
            seeds: Seeds::new(cx.config.join_retry),
            clock: RefusedClock::default(),
            held: HeldJoins::new(cx),
            admitted: false,
            is_new_member: cx.run_state == RunState::Joining,
            next_member_join_at: Instant::ORIGIN,
        }
    }

    pub fn seeds(&self) -> &Seeds {
        &self.seeds
    }

    /// Whether a member has admitted this node.
    pub(super) fn is_admitted(&self) -> bool {
        self.admitted
    }

    /// Whether any member has accepted this node's generation, by admitting this node or by probing it.
    pub fn was_accepted(&self) -> bool {
        self.admitted || self.clock.was_pinged()
    }

    /// Whether the cluster may be refusing this node's clock. Only a join request can find that out.
    pub(super) fn doubts_clock(&self, cx: &Context) -> bool {
        // If this node is the others' seed, it may never send a join of its own, and so receives no refusal. If its
        // joiners reject its generation, the only sign is that none of them probes it.
        let is_ignored = !self.was_accepted() && self.clock.is_probe_overdue(cx);
        self.clock.has_recent_refusal(cx) || is_ignored
    }

    /// Whether the cluster refuses this node for a reason that a retry is unlikely to change.
    pub(super) fn is_refused(&self) -> bool {
        self.clock.was_latest_join_refused() || self.seeds.all_refuse()
    }

    /// Updates what the next join request says about this node. Runs after every call into the core.
    pub(super) fn review(&mut self, cx: &Context, events: &UserEvents) {
        self.is_new_member = cx.run_state == RunState::Joining && events.is_new_member();
    }

    /// Returns another node's `request` if admission can decide on it now. Otherwise [holds](founding) it, and asks all
    /// seeds at once.
    pub fn hold(
        &mut self,
        cx: &mut Context,
        rejoin: &Rejoin,
        stream: StreamId,
        request: Join,
    ) -> Option<Join> {
        let joiner = &request.record.record;
        // A request under this node's own name is refused anyway. It may be this node's own request to a seed address
        // that leads back here, and holding it would make the node wait for itself.
        if !would_found(cx, rejoin) || joiner.name.hash() == cx.local.hash {
            return Some(request);
        }

        if let Some(metadata) = joiner.current_metadata() {
            self.seeds.note_joiner(metadata.address);
        }

        let is_held = self.held.insert(cx, stream, request);
        if is_held {
            self.try_seeds(cx, rejoin);
        }
        None
    }

    /// Takes the held requests once this node is a member, or none of its seeds will make it one.
    pub fn release(&mut self, cx: &mut Context, rejoin: &Rejoin) -> SortedMap<StreamId, Join> {
        self.held.release(cx, rejoin, &self.seeds)
    }

    /// Makes this node a member because it has admitted another, unless its cluster refuses its clock.
    pub(super) fn on_join_served(&mut self, cx: &mut Context, events: &mut UserEvents) {
        self.clock.on_join_served(cx);
        if !self.clock.was_latest_join_refused() {
            become_ready(cx, events);
        }
    }

    /// Adds `addresses` as seeds and tries them.
    pub fn add_seeds(&mut self, cx: &mut Context, rejoin: &Rejoin, addresses: &[SocketAddr]) {
        // At the start, the addresses are alternatives, of which one is enough. An address that is added later is
        // contacted even if the table already lists a member there.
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

        self.try_seeds(cx, rejoin);
    }

    /// Drops the seeds that are not among `addresses`, the complete result of resolving the join list. If the rest all
    /// lead to this node, it founds the cluster.
    pub fn retain_seeds(
        &mut self,
        cx: &mut Context,
        rejoin: &Rejoin,
        events: &mut UserEvents,
        addresses: &[SocketAddr],
    ) {
        self.held.set_awaits_lookup(false);
        self.seeds.retain(addresses);
        if self.seeds.lead_only_here() {
            become_ready(cx, events);
        }
        self.arm_join_timer(cx, rejoin);
    }

    /// Tries every seed that is due.
    pub fn try_seeds(&mut self, cx: &mut Context, rejoin: &Rejoin) {
        // Concurrent downloads of a large table would starve each other until all time out. The end
        // of the download resumes this.
        if cx.is_downloading() {
            return cx.timers.cancel(Timer::Join);
        }

        loop {
            let concurrency = self.join_concurrency(cx, rejoin);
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
                _ => self.send_join(cx, rejoin, address, address),
            }
        }

        self.arm_join_timer(cx, rejoin);
    }

    /// A node without a table needs only one, so it tries seeds in turn. A node that has a table, or
    /// keeps joiners waiting, tries all at once.
    fn join_concurrency(&self, cx: &Context, rejoin: &Rejoin) -> Concurrency {
        let lacks_table = matches!(cx.run_state, RunState::Joining | RunState::Silent)
            || rejoin.search.is_active();
        if lacks_table && self.held.is_empty() {
            Concurrency::Sequential
        } else {
            Concurrency::Parallel
        }
    }

    /// Tries to join through the member at `address` once. At most one such attempt starts per half period.
    pub(super) fn try_member(&mut self, cx: &mut Context, rejoin: &Rejoin, address: SocketAddr) {
        // A join that was queued during a download would fetch the same table again.
        if cx.now < self.next_member_join_at || cx.is_downloading() {
            return;
        }

        let is_scheduled = self.try_once(cx, rejoin, address, Attempt::Forced);
        if is_scheduled {
            self.next_member_join_at = cx.now + cx.config.probe_period / 2;
        }
    }

    /// Schedules one attempt at `address`. Returns whether it did.
    pub(super) fn try_once(
        &mut self,
        cx: &mut Context,
        rejoin: &Rejoin,
        address: SocketAddr,
        attempt: Attempt,
    ) -> bool {
        let is_scheduled = self.seeds.discover(address, cx.now, attempt);
        if is_scheduled {
            self.try_seeds(cx, rejoin);
        }
        is_scheduled
    }

    /// Tries all seeds again.
    pub(super) fn resume(&mut self, cx: &mut Context, rejoin: &Rejoin) {
        self.seeds.resume(cx.now);
        self.try_seeds(cx, rejoin);
    }

    /// Asks for admission again, after this node has yielded its name.
    pub(super) fn on_name_lost(&mut self, cx: &mut Context, rejoin: &Rejoin) {
        self.admitted = false;
        // The seeds are needed, because the listed members may all be gone by the time the name is free.
        self.resume(cx, rejoin);
    }

    /// Repeats the current attempt at `address` immediately.
    pub(super) fn repeat(&mut self, cx: &mut Context, rejoin: &Rejoin, address: SocketAddr) {
        self.seeds.repeat(address, cx.now);
        self.try_seeds(cx, rejoin);
    }

    /// Delays the retries of failed seeds until `until`.
    pub(super) fn postpone_retries(&mut self, until: Instant) {
        self.seeds.postpone_retries(until);
    }

    /// Retries the seeds whose member is no longer active, since the cluster may return there. Also retries the seeds
    /// that may be load balancers from time to time, because they may lead to another group of nodes.
    pub fn retry_lost_seeds(&mut self, cx: &mut Context, rejoin: &Rejoin) {
        while let Some(address) = self.next_lost_seed(cx) {
            let pause = cx.config.join_retry.max(LOST_SEED_PAUSE_MIN);
            self.seeds
                .settle(address, JoinState::Waiting(cx.now + pause));
            self.arm_join_timer(cx, rejoin);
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
    fn send_join(&self, cx: &mut Context, rejoin: &Rejoin, seed: SocketAddr, asked: SocketAddr) {
        let Some(own) = cx.table.get(cx.local.hash) else {
            return;
        };

        // This tells a seed that is alone that a cluster exists, so that it fetches the table in turn.
        let has_peers = !cx.table.active().is_empty();
        // Ask the seed for a notice if it must first probe the holder of this name. Without one, this node would take
        // the delay for a frozen seed, and could meanwhile found a second cluster with its own joiners.
        // The notice takes the place of the answer, so the request that follows it must not ask for another.
        let wants_notice = would_found(cx, rejoin) && !self.seeds.is_checking_name(seed);
        let marks = [
            has_peers.then_some(Extension::HAS_PEERS),
            self.is_new_member.then_some(Extension::NEW_MEMBER),
            wants_notice.then_some(Extension::NAME_CHECK),
        ];
        let join = Join {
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

    fn arm_join_timer(&mut self, cx: &mut Context, rejoin: &Rejoin) {
        let due = self.seeds.next_due(self.join_concurrency(cx, rejoin));
        cx.timers.arm(Timer::Join, cx.now, due);
    }

    fn retry_join(&mut self, cx: &mut Context, rejoin: &Rejoin, address: SocketAddr) {
        self.seeds.retry(address, cx.now, &mut cx.rngs.join);
        self.try_seeds(cx, rejoin);
    }

    /// Completes a join after `member`, reached through `address`, has sent its table.
    pub(super) fn on_joined(
        &mut self,
        cx: &mut Context,
        rejoin: &Rejoin,
        piggyback: &mut Piggyback,
        address: SocketAddr,
        member: NameHash,
    ) {
        // After a redirect the sender is not the seed, so prefer the member that is listed at the seed's address.
        let member = cx.active_at(address).unwrap_or(member);
        let contact = Contact {
            member,
            address: cx.address_of(member).unwrap_or(address),
        };
        // A seed that may be a load balancer is joined through repeatedly, but only the first admission is reported.
        let is_first = self
            .seeds
            .on_admitted(address, contact, cx.now, &mut cx.rngs.join);

        self.clock.on_joined();
        self.admitted = true;
        become_ready(cx, &mut piggyback.events);

        // Both the seed and the joiner gossip the new record.
        piggyback
            .gossip
            .publish(cx, cx.local.hash, Form::Record, Urgency::First);
        if is_first {
            report_join(cx, address, joined_outcome(cx));
        }

        self.try_seeds(cx, rejoin);
    }

    /// Handles a join without an answer: tries the next redirect, or retries later.
    pub fn on_failed(
        &mut self,
        cx: &mut Context,
        rejoin: &Rejoin,
        events: &mut UserEvents,
        address: SocketAddr,
    ) {
        match self.seeds.next_redirect(address, cx.now) {
            Some(other) => {
                self.send_join(cx, rejoin, address, other);
                self.arm_join_timer(cx, rejoin);
            }
            // A NAT often does not route a host's public address back to it. A first seed that
            // lists only itself must still become ready.
            None if is_own_address(cx, address) => {
                self.on_reached_itself(cx, rejoin, events, address)
            }
            None => {
                report_join(cx, address, JoinOutcome::Unreachable);
                self.seeds.set_refusing(address, false);
                self.retry_join(cx, rejoin, address);
            }
        }
    }

    /// Follows the redirect of a seed that is overloaded. The notice that `send_join` asks for is a redirect too: it
    /// says that the seed must probe the holder of this name, and where to repeat the request.
    pub fn on_busy(&mut self, cx: &mut Context, rejoin: &Rejoin, address: SocketAddr, busy: &Busy) {
        if busy.extensions.has(Extension::NAME_CHECK) {
            situation::note("seed-announces-a-name-check");
            self.seeds.note_name_check(address, cx.now + TABLE_TIMEOUT);
        }

        let own = cx.address_of(cx.local.hash);
        let others = busy.others.iter().copied();
        let others = others.filter(|&other| Some(other) != own).collect();
        match self.seeds.redirect(address, others, cx.now) {
            Some(other) => self.send_join(cx, rejoin, address, other),
            None => self.on_refused(cx, rejoin, address, RefusalReason::Unavailable),
        }
    }

    /// Handles a seed that is this node. If all seeds lead here, it founds the cluster.
    pub(super) fn on_reached_itself(
        &mut self,
        cx: &mut Context,
        rejoin: &Rejoin,
        events: &mut UserEvents,
        address: SocketAddr,
    ) {
        let is_own = is_own_address(cx, address);
        // A load balancer may lead elsewhere next time, so any address but the own one must lead here several times.
        let is_conclusive = self
            .seeds
            .on_itself(address, is_own, cx.now, &mut cx.rngs.join);
        if is_conclusive {
            if self.seeds.lead_only_here() {
                become_ready(cx, events);
            }
            report_join(cx, address, JoinOutcome::Itself);
        }
        self.try_seeds(cx, rejoin);
    }

    /// Reports a refused join and schedules a retry.
    pub fn on_refused(
        &mut self,
        cx: &mut Context,
        rejoin: &Rejoin,
        address: SocketAddr,
        reason: RefusalReason,
    ) {
        // A refusal of the clock counts against this node only if it has peers, and none has accepted its generation.
        let has_peers = rejoin.search.is_active() || !cx.table.active().is_empty();
        let is_unproven = has_peers && !self.was_accepted();
        self.clock.on_refused(cx, address, reason, is_unproven);

        let is_lasting = reason != RefusalReason::Unavailable;
        self.seeds.set_refusing(address, is_lasting);
        report_join(cx, address, JoinOutcome::Refused(reason));
        self.retry_join(cx, rejoin, address);
    }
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
