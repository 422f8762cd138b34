//! Handles the answers to this node's join request that affect more than the retries of that join address, the *seed*.
//! These are an admission, the demand for a later generation, and a refusal that names a *holder*: the record that the
//! cluster has under this node's name.
//!
//! A *generation* numbers the runs of a node, and a later one outranks every record of an earlier one. To *raise* is to
//! take a later generation without a restart.
//!
//! This module has no state. It updates the [`conflict`](super::conflict) and the [`generation`](super::generation),
//! and leaves the retries to [`join`](super::join).

use std::net::SocketAddr;

use super::Lifecycle;
use super::address::push_own_record;
use super::conflict::{NameGoesTo, is_own_process};
use super::join::JoinRoute;
use crate::member::{Generation, NameHash};
use crate::protocol::context::{Context, RunState};
use crate::protocol::gossip::Piggyback;
use crate::protocol::interface::effects::RefusalReason;
use crate::protocol::membership::Membership;
use crate::protocol::probe::Prober;
use crate::wire::{RecordUpdate, RefusalCode, Refused};

impl Lifecycle {
    /// Completes a join after `member`, reached through `seed`, has sent its table.
    pub fn on_joined(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        seed: SocketAddr,
        member: NameHash,
    ) {
        // An admission shows that the name is this node's, so any conflict over it has ended.
        self.conflict.end(cx);
        self.joins
            .on_joined(cx, &self.rejoin, piggyback, seed, member);

        // A leave may have waited for this table, which names the members to notify.
        if self.leave.is_announcing() {
            self.on_leave_round(cx, piggyback, prober);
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

        // The cluster has forgotten this node, and keeps a tombstone under its name. Only a later generation outranks
        // that. A node that still runs as a member among others first handles the tombstone as if gossip had brought
        // it, which also tells the application that it was forgotten.
        if refused.reason == RefusalCode::FORGOTTEN
            && let Some(tombstone) = refused.holder.iter().next()
        {
            let claim = tombstone.record.claim;
            if cx.run_state == RunState::Ready && !cx.is_alone() && claim.forgotten {
                self.on_claim(cx, piggyback, prober, membership, &tombstone.record);
            }
            return self.rejoin_past(cx, piggyback, membership, seed, claim.generation);
        }

        let is_this_process =
            |holder: &RecordUpdate| is_own_process(cx, &self.address, &holder.record);
        if refused.holder.iter().any(is_this_process) {
            // The refusal names this process as the holder. Either the request has reached this node itself, or this
            // node has moved and a peer has found it still answering at its old address.
            let has_refused_itself = self.admissions.take_own_refusal();
            if !has_refused_itself && self.address.has_moved(cx) {
                return self.retry_after_move(cx, route);
            }
            // The seed has redirected this node to itself. That says nothing about the seed, so the attempt only fails.
            if asked != seed {
                return self
                    .joins
                    .on_failed(cx, &self.rejoin, &mut piggyback.events, seed);
            }
            return self
                .joins
                .on_reached_itself(cx, &self.rejoin, &mut piggyback.events, seed);
        }

        // Any other refusal is reported and retried. If another process holds the name, this node yields it.
        let reason = match refused.reason {
            RefusalCode::CLUSTER => RefusalReason::Cluster,
            RefusalCode::NAME_CONFLICT => {
                // This node yields only to a valid record of its own name. It does not yield to a process that has
                // started from a copy of its disk, if it is about to outrank that copy by a raise.
                let must_yield_to = |holder: &&RecordUpdate| {
                    holder.record.name.hash() == cx.local.hash
                        && cx.check_record(&holder.record).is_ok()
                        && !self.generations.outranks_copy(cx, &holder.record)
                };
                if let Some(holder) = refused.holder.iter().find(must_yield_to) {
                    self.conflict.pause_rejoin(cx);
                    self.on_rival(cx, prober, membership, &holder.record, NameGoesTo::Rival);
                }
                RefusalReason::NameConflict
            }
            RefusalCode::FUTURE_GENERATION => RefusalReason::FutureGeneration,
            RefusalCode::RECORD => RefusalReason::Record,
            RefusalCode::KEY => RefusalReason::Key,
            _ => RefusalReason::Unavailable,
        };

        self.joins.on_refused(cx, &self.rejoin, seed, reason);
        // If this node has yielded to such a copy, the retry that was just scheduled is postponed.
        if reason == RefusalReason::NameConflict {
            self.wait_for_copy(cx);
        }
    }

    /// Handles the answer that a join needs a generation after `generation`, which the cluster already knows and
    /// whose process does not respond.
    pub fn on_superseded(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        membership: &mut Membership,
        route: JoinRoute,
        generation: Generation,
    ) {
        // This node was admitted with that generation and has since changed its address. The peer has thus probed this
        // very process at the old one, and needs the new address rather than a new generation.
        if self.joins.is_admitted()
            && self.address.has_moved(cx)
            && generation == cx.local.generation
        {
            return self.retry_after_move(cx, route);
        }

        self.rejoin_past(cx, piggyback, membership, route.seed, generation);
    }

    /// Repeats the join through `address` with a generation after `generation`. If a raise is not allowed now, as
    /// during its backoff, the join counts as refused and is retried later.
    fn rejoin_past(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        membership: &mut Membership,
        address: SocketAddr,
        generation: Generation,
    ) {
        if !self.joins.is_admitted() {
            // This node's clock may be behind, and would then reject the generation as being from the future. Before
            // its first admission, the node trusts the seed instead.
            cx.wall.trust(cx.now, generation);
        }

        // The answer may be to a request that was sent before the latest raise.
        let is_already_past = generation < cx.local.generation;
        if is_already_past
            || self
                .generations
                .raise_past(cx, piggyback, membership, generation)
        {
            self.joins.repeat(cx, &self.rejoin, address);
        } else {
            self.joins
                .on_refused(cx, &self.rejoin, address, RefusalReason::NameConflict);
        }
    }

    /// Handles a join that a peer has refused because it lists this node at an earlier address:
    /// corrects the peer's record and retries.
    fn retry_after_move(&mut self, cx: &mut Context, route: JoinRoute) {
        push_own_record(cx, route.asked);
        self.joins
            .on_refused(cx, &self.rejoin, route.seed, RefusalReason::Unavailable);
    }
}
