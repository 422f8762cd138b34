//! Joins a cluster through seed addresses.

use std::net::SocketAddr;
use std::time::Duration;

use super::Lifecycle;
use super::seeds::{Concurrency, JoinState, Origin};
use crate::member::{Generation, Metadata, NameHash, Standing, Version};
use crate::protocol::context::{Context, Exchange, Life, TABLE_TIMEOUT, Timer};
use crate::protocol::events::UserEvents;
use crate::protocol::gossip::{Form, Piggyback, Urgency};
use crate::protocol::membership::Membership;
use crate::protocol::outbox::{Event, JoinOutcome, RefusalReason};
use crate::protocol::probe::Prober;
use crate::protocol::stats::Queue;
use crate::wire::{self, Age, Busy, List, Message, RecordUpdate, RefusalCode, Refused, Target};

impl Lifecycle {
    /// Adds `addresses` as seeds and tries them.
    pub fn join(&mut self, cx: &mut Context, addresses: &[SocketAddr]) {
        let origin = match cx.life {
            Life::Joining => Origin::Listed,
            Life::Ready | Life::Silent | Life::Leaving | Life::Forgotten => Origin::Requested,
        };
        for &address in addresses {
            if cx.life == Life::Forgotten {
                let refused = JoinOutcome::Refused(RefusalReason::Forgotten);
                report_join(cx, address, refused);
            } else if !self.seeds.add(address, cx.now, origin) {
                cx.drop_for_limit(Queue::Joins);
                report_join(
                    cx,
                    address,
                    JoinOutcome::Refused(RefusalReason::Unavailable),
                );
            }
        }
        self.try_seeds(cx);
    }

    /// Tries every seed that is due.
    pub fn try_seeds(&mut self, cx: &mut Context) {
        if cx.life == Life::Forgotten {
            return;
        }
        loop {
            let concurrency = join_concurrency(cx);
            let due = self.seeds.take_due(cx.now, concurrency, &mut cx.rngs.join);
            let Some((address, origin)) = due else {
                break;
            };
            let known = cx.active_at(address);
            let belongs = self.admitted && !cx.is_silent();
            match known.filter(|_| origin == Origin::Listed && belongs) {
                _ if cx.life == Life::Leaving => self.seeds.settle(address, JoinState::Itself),
                Some(member) => {
                    self.seeds.settle(address, JoinState::Joined(member));
                    report_join(cx, address, joined_outcome(cx));
                }
                None => send_join(cx, address, address),
            }
        }
        self.arm_join(cx);
    }

    /// Joins through a member that pings this node before it is admitted. The cluster evidently
    /// lists it: the answer to a join was lost, and the seeds may be gone.
    pub fn join_through(&mut self, cx: &mut Context, from: SocketAddr, target: Target) {
        let own = Target {
            member: cx.local.hash,
            generation: cx.local.generation,
        };
        if cx.life == Life::Joining && target == own && self.seeds.discover(from, cx.now) {
            self.try_seeds(cx);
        }
    }

    /// Retries seeds at which no member is active any more, since the cluster may return there.
    pub fn retry_lost_seeds(&mut self, cx: &mut Context) {
        while let Some(address) = self.lost_address(cx) {
            let pause = cx.config.join_retry.max(Duration::from_secs(1));
            self.seeds
                .settle(address, JoinState::Waiting(cx.now + pause));
            cx.timers.set(Timer::Join, cx.now, pause);
        }
    }

    fn lost_address(&self, cx: &Context) -> Option<SocketAddr> {
        let mut joined = self.seeds.joined();
        let lost = joined.find(|&(address, member)| !cx.has_active_at(address, member));
        lost.map(|(address, _)| address)
    }

    fn arm_join(&mut self, cx: &mut Context) {
        match self.seeds.next_due(join_concurrency(cx)) {
            Some(at) => cx.timers.set(Timer::Join, cx.now, at.since(cx.now)),
            None => cx.timers.cancel(Timer::Join),
        }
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
        self.seeds.settle(address, JoinState::Joined(member));
        self.clock_ahead = false;
        self.admitted = true;
        self.end_conflict(cx);
        become_ready(cx, &mut piggyback.events);
        // Both the seed and the joiner gossip the new record.
        piggyback
            .gossip
            .publish(cx, cx.local.hash, Form::Record, Urgency::First);
        report_join(cx, address, joined_outcome(cx));
        self.try_seeds(cx);
        self.continue_leave(cx, piggyback, prober);
    }

    /// Handles a join without an answer: tries the next redirect, or retries later.
    pub fn on_join_failed(&mut self, cx: &mut Context, address: SocketAddr) {
        match self.seeds.next_redirect(address, cx.now) {
            Some(other) => send_join(cx, address, other),
            None => {
                report_join(cx, address, JoinOutcome::Unreachable);
                self.retry_join(cx, address);
            }
        }
    }

    /// Follows the redirect of an overloaded seed.
    pub fn on_join_busy(&mut self, cx: &mut Context, address: SocketAddr, busy: &Busy) {
        let own = cx.address_of(cx.local.hash);
        let others = busy.others.iter().copied();
        let others = others.filter(|&other| Some(other) != own).collect();
        match self.seeds.redirect(address, others, cx.now) {
            Some(other) => send_join(cx, address, other),
            None => self.on_join_refused(cx, address, RefusalReason::Unavailable),
        }
    }

    /// Handles a refusal. Returns the tombstone's generation if this node has been forgotten.
    #[must_use]
    pub fn on_refused(
        &mut self,
        cx: &mut Context,
        events: &mut UserEvents,
        prober: &mut Prober,
        membership: &mut Membership,
        (address, asked): (SocketAddr, SocketAddr),
        refused: &Refused,
    ) -> Option<Generation> {
        if refused.reason == RefusalCode::FORGOTTEN
            && let Some(tombstone) = refused.holder.iter().next()
        {
            return self.on_removed(cx, address, tombstone.record.standing.generation);
        }
        self.on_other_refusal(cx, events, prober, membership, (address, asked), refused);
        None
    }

    fn on_other_refusal(
        &mut self,
        cx: &mut Context,
        events: &mut UserEvents,
        prober: &mut Prober,
        membership: &mut Membership,
        (address, asked): (SocketAddr, SocketAddr),
        refused: &Refused,
    ) {
        let itself = |holder: &RecordUpdate| self.is_own_process(cx, &holder.record);
        if refused.holder.iter().any(itself) {
            // A peer also names this node as the holder if it still answers at its old address.
            if !std::mem::take(&mut self.self_join) && self.has_moved(cx) {
                return self.retry_after_move(cx, address, asked);
            }
            if asked != address {
                return self.on_join_failed(cx, address);
            }
            self.seeds.settle(address, JoinState::Itself);
            if self.seeds.is_alone() {
                become_ready(cx, events);
            }
            report_join(cx, address, JoinOutcome::Itself);
            return;
        }
        let reason = match refused.reason {
            RefusalCode::CLUSTER => RefusalReason::Cluster,
            RefusalCode::NAME_CONFLICT => {
                let held = |holder: &&RecordUpdate| {
                    holder.record.name.hash() == cx.local.hash
                        && cx.check_record(&holder.record).is_ok()
                };
                if let Some(holder) = refused.holder.iter().find(held) {
                    self.yield_to_holder(cx, prober, membership, &holder.record);
                }
                RefusalReason::NameConflict
            }
            RefusalCode::FUTURE_GENERATION => RefusalReason::FutureGeneration,
            RefusalCode::RECORD => RefusalReason::Record,
            RefusalCode::KEY => RefusalReason::Key,
            _ => RefusalReason::Unavailable,
        };
        self.on_join_refused(cx, address, reason);
    }

    /// Reports a refused join and schedules a retry.
    pub fn on_join_refused(
        &mut self,
        cx: &mut Context,
        address: SocketAddr,
        reason: RefusalReason,
    ) {
        self.clock_ahead = reason == RefusalReason::FutureGeneration;
        report_join(cx, address, JoinOutcome::Refused(reason));
        self.retry_join(cx, address);
    }

    /// Handles the answer that the cluster already knows `generation` of this name. A node that was
    /// never admitted takes the next one, once. Serving a join does not count as admission, because
    /// members contact the address of an earlier generation on their own.
    pub fn on_superseded(
        &mut self,
        cx: &mut Context,
        (address, asked): (SocketAddr, SocketAddr),
        generation: Generation,
    ) {
        if generation < cx.local.generation {
            // The request was sent before the generation was raised.
            self.seeds.settle(address, JoinState::Waiting(cx.now));
            self.try_seeds(cx);
            return;
        }
        if !self.may_raise_past(cx, generation) {
            if self.has_moved(cx) && generation == cx.local.generation {
                return self.retry_after_move(cx, address, asked);
            }
            self.on_join_refused(cx, address, RefusalReason::NameConflict);
            return;
        }
        self.raise_generation(cx, Generation(generation.0 + 1));
        cx.emit(Event::GenerationRaised(cx.local.generation));
        self.seeds.settle(address, JoinState::Waiting(cx.now));
        self.try_seeds(cx);
    }

    /// Whether this node may take the generation after one that its seed reports. The seed is
    /// trusted over the local clock.
    fn may_raise_past(&self, cx: &mut Context, generation: Generation) -> bool {
        if self.admitted || self.raised {
            return false;
        }
        cx.wall.trust(cx.now, generation);
        !cx.wall.is_ahead(cx.now, generation)
    }

    /// Handles a tombstone for this name up to `tombstone`. A new node takes a later generation; for a
    /// former member this returns `tombstone`.
    fn on_removed(
        &mut self,
        cx: &mut Context,
        address: SocketAddr,
        tombstone: Generation,
    ) -> Option<Generation> {
        if tombstone < cx.local.generation || self.may_raise_past(cx, tombstone) {
            self.on_superseded(cx, (address, address), tombstone);
            None
        } else {
            self.on_join_refused(cx, address, RefusalReason::Forgotten);
            Some(tombstone)
        }
    }

    /// Continues as `generation`, with the same metadata and without a maintenance lease.
    pub(super) fn raise_generation(&mut self, cx: &mut Context, generation: Generation) {
        self.raised = true;
        cx.local.generation = generation;
        let Some(entry) = cx.table.get(cx.local.hash) else {
            return;
        };
        let mut record = (*entry.record).clone();
        record.standing = Standing::alive(generation, cx.local.node_id);
        record.metadata = record.metadata.map(|metadata| {
            Metadata {
                generation,
                // A lease ends with its generation.
                maintenance: None,
                ..(*metadata).clone()
            }
            .into()
        });
        cx.merge(&RecordUpdate {
            record: record.into(),
            version: Version(cx.local.version),
            age: Age(0),
            lease_left: Duration::ZERO,
        });
    }
}

/// A joining node needs only one table, so it tries seeds in turn. Others try all at once.
fn join_concurrency(cx: &Context) -> Concurrency {
    match cx.life {
        Life::Joining => Concurrency::Sequential,
        Life::Ready | Life::Silent | Life::Leaving | Life::Forgotten => Concurrency::Parallel,
    }
}

/// Sends a join request to `asked` on behalf of the seed `address`.
pub(super) fn send_join(cx: &mut Context, address: SocketAddr, asked: SocketAddr) {
    let Some(own) = cx.table.get(cx.local.hash) else {
        return;
    };
    let join = wire::Join {
        record: cx.record_update(own),
        extensions: List::default(),
    };
    let exchange = cx.new_exchange_id();
    let purpose = Exchange::Join { address, asked };
    cx.open_exchange(
        exchange,
        purpose,
        asked,
        &[Message::Join(join)],
        TABLE_TIMEOUT,
    );
}

fn joined_outcome(cx: &Context) -> JoinOutcome {
    JoinOutcome::Joined {
        members: cx.table.size(),
    }
}

/// Reports the outcome of a join attempt.
pub(super) fn report_join(cx: &mut Context, address: SocketAddr, outcome: JoinOutcome) {
    cx.emit(Event::Join { address, outcome });
}

/// Ends the joining state.
pub fn become_ready(cx: &mut Context, events: &mut UserEvents) {
    if cx.life == Life::Joining {
        events.on_ready();
        cx.life = Life::Ready;
    }
}
