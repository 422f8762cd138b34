//! Answers *claims*: the records that other members have under this node's name.
//!
//! A claim may accuse this process, describe an earlier or a later run, or reveal another process with the same name.
//! Claims are ordered as in the table, so one that is greater than this node's own would replace it everywhere.
//! A `process()` is the pair of generation and node id.
//!
//! Another process with this name is a *rival*, and the loser of the two *yields* the name: it stops gossiping until it
//! is admitted again. A *copy* is a rival that also has this node's id, because it started from a copy of the data
//! directory.
//!
//! This module has no state. It decides between a refutation, a new [`generation`](super::generation) and a
//! [`conflict`](super::conflict), and makes a node that yields its name join again.

use super::Lifecycle;
use super::conflict::{Claimant, NameGoesTo, rank};
use crate::member::{Record, Status};
use crate::protocol::context::{Context, RunState};
use crate::protocol::gossip::Piggyback;
use crate::protocol::interface::effects::Event;
use crate::protocol::membership::Membership;
use crate::protocol::probe::Prober;
use crate::util::situation;
use crate::wire::{Extension, Ping, ProbeSeq, Sender, Update};

impl Lifecycle {
    /// Answers a `claim` about this node's name. Returns whether it was an accusation against the
    /// current generation. The first case that matches applies.
    pub fn on_claim(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        membership: &mut Membership,
        claim: &Record,
    ) -> bool {
        let own = cx.own_claim();
        let claimed = claim.claim;
        let is_later_run = claimed.process() > own.process();
        let has_ended = claimed > own
            && (claimed.status == Status::Left || (claimed.status == Status::Dead && is_later_run));

        let address = claim.current_metadata().map(|metadata| metadata.address);
        let is_at_own_address = address.is_some() && address == cx.address_of(cx.local.hash);

        match rank(cx, &self.address, claim) {
            // The name has left or was forgotten, or a later run has died. Only a new generation
            // outranks that. A node without a cluster has nobody to convince.
            _ if has_ended && cx.run_state == RunState::Ready && !cx.is_alone() => {
                let has_raised =
                    self.generations
                        .raise_past(cx, piggyback, membership, claimed.generation);
                if has_raised && claimed.forgotten {
                    cx.emit(Event::ForgottenWhileRunning);
                }
            }
            // A copy has started elsewhere with a later generation. This node has been in contact all along, so it is
            // the original, and keeps the name by taking a still later one.
            _ if self.generations.outranks_copy(cx, claim) => {
                situation::note_if("copy-during-the-backoff", || self.generations.is_paused(cx));
                self.generations
                    .raise_past(cx, piggyback, membership, claimed.generation);
            }
            // This node's own record already outranks the claim.
            Claimant::EarlierRun => {}
            // This node is not admitted yet. The seed will probe the winner, and refuse the join if that process
            // still runs.
            Claimant::Winner if cx.run_state == RunState::Joining => {}
            // A later run had this node's address, as when the host was reverted to a snapshot. This node yields and
            // asks for admission again, which decides whether it gets the name back.
            Claimant::Winner if is_at_own_address => {
                self.yield_name(cx, membership);
            }
            // A higher-ranking process runs at another address.
            Claimant::Winner => self.on_rival(cx, prober, membership, claim, NameGoesTo::Rival),
            // A losing copy has the same generation and node id, so an accusation against it applies to this process
            // too, and is refuted alike.
            claimant @ (Claimant::ThisProcess | Claimant::LosingCopy) => {
                if claimant == Claimant::LosingCopy && cx.run_state != RunState::Joining {
                    self.on_rival(cx, prober, membership, claim, NameGoesTo::ThisNode);
                }

                // A refutation cannot outrank a tombstone, and a node that has yielded or is leaving refutes nothing.
                let may_answer = matches!(cx.run_state, RunState::Ready | RunState::Joining);
                if claimed > own && !claimed.forgotten && may_answer {
                    membership.on_accusation(cx, &mut piggyback.gossip, claimed);
                    return true;
                }
            }
        }
        false
    }

    /// Handles a ping from another process with this name, or returns `false` if it is from anybody
    /// else. If the rival says that it yields, this node keeps the name.
    pub fn on_rival_ping(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        membership: &mut Membership,
        ping: &Ping,
    ) -> bool {
        if ping.sender.member != cx.local.hash {
            return false;
        }

        let under_own_name = ping.gossip.updates.iter().find_map(|update| match update {
            Update::Record(incoming) if incoming.record.name.hash() == cx.local.hash => {
                Some(&*incoming.record)
            }
            Update::Record(_) | Update::Status(_) | Update::Announced(_) => None,
        });

        // A rival's ping carries its record. Without a valid one, the ping counts as handled and changes nothing.
        let Some(incoming) = under_own_name else {
            return true;
        };
        if cx.check_record(incoming).is_err() {
            return true;
        }

        if ping.gossip.extensions.has(Extension::YIELDS) {
            // If this node had yielded too, nobody holds the name, and admission decides again.
            self.conflict.allow_rejoin(cx);
            self.on_rival(cx, prober, membership, incoming, NameGoesTo::ThisNode);
            return true;
        }

        let name_goes_to = match rank(cx, &self.address, incoming) {
            Claimant::ThisProcess => return true,
            // A node without admission yields to an admitted one regardless of generations.
            _ if cx.run_state != RunState::Ready => NameGoesTo::Rival,
            Claimant::Winner => NameGoesTo::Rival,
            Claimant::EarlierRun | Claimant::LosingCopy => NameGoesTo::ThisNode,
        };
        // A copy's ping can arrive before the gossip about its later generation. This node will supersede the copy
        // when that gossip arrives, so it must not yield to the ping.
        if !self.generations.outranks_copy(cx, incoming) {
            self.on_rival(cx, prober, membership, incoming, name_goes_to);
        }
        true
    }

    /// Handles the rival's reply to a ping, or returns `false` if it is something else.
    pub fn on_rival_reply(&mut self, cx: &Context, seq: ProbeSeq, sender: &Sender) -> bool {
        let is_from_rival = self.conflict.accept_reply(cx, seq, sender);
        if is_from_rival {
            self.wait_for_copy(cx);
        }
        is_from_rival
    }

    /// Postpones all further attempts to join, if a winning copy has just shown signs of life.
    pub(super) fn wait_for_copy(&mut self, cx: &Context) {
        if let Some(until) = self.conflict.wait_for_copy(cx) {
            self.joins.postpone_retries(until);
        }
    }

    /// Records a rival, and yields the name if the rival wins it.
    pub(super) fn on_rival(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        membership: &mut Membership,
        incoming: &Record,
        name_goes_to: NameGoesTo,
    ) {
        if cx.run_state == RunState::Leaving {
            return;
        }

        let has_just_yielded = match name_goes_to {
            NameGoesTo::Rival => self.yield_name(cx, membership),
            NameGoesTo::ThisNode => false,
        };
        if !incoming.claim.status.is_active() {
            // The rival has already gone, so the name is free.
            return self.conflict.allow_rejoin(cx);
        }

        self.conflict.note_rival(cx, incoming, name_goes_to);
        if has_just_yielded || self.conflict.is_report_due(cx) {
            self.conflict.report(cx, prober);
        }
    }

    /// Stops probing and gossiping until the next admission. Returns whether the node was ready.
    fn yield_name(&mut self, cx: &mut Context, membership: &mut Membership) -> bool {
        let was_ready = cx.run_state == RunState::Ready;
        if was_ready {
            cx.run_state = RunState::Silent;
            membership.drop_all_suspicions(cx);
            self.joins.on_name_lost(cx, &self.rejoin);
        }
        was_ready
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::context::restated;
    use crate::protocol::context::testing::{context, member};

    #[test]
    fn a_claim_against_this_node_is_refuted_once() {
        let cx = &mut context(0, 3);
        let mut lifecycle = Lifecycle::new(cx);
        let mut membership = Membership::new(cx);
        let mut piggyback = Piggyback::new(cx);
        let mut prober = Prober::new(cx);

        let dead = cx.own_claim().with_status(Status::Dead);
        let claim = restated(cx.table.get(member(0)).unwrap(), dead).record;

        let mut answer =
            || lifecycle.on_claim(cx, &mut piggyback, &mut prober, &mut membership, &claim);
        assert_eq!([answer(), answer()], [true, false]);
        assert!(cx.own_claim() > dead && piggyback.gossip.queued_updates() == 1);
    }
}
