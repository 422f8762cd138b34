//! Answers *claims*: the records that other members have under this node's name.
//!
//! A claim may accuse this process, describe an earlier or a later run, or reveal another process with the same name.
//!
//! A *copy* is such a process that also has this node's id, because it started from a copy of the data directory.

use super::{Claimant, NameGoesTo};
use crate::member::{Record, Status};
use crate::protocol::context::{Context, RunState};
use crate::protocol::gossip::Piggyback;
use crate::protocol::interface::effects::Event;
use crate::protocol::lifecycle::Lifecycle;
use crate::protocol::membership::Membership;
use crate::protocol::probe::Prober;
use crate::util::situation;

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

        match self.rank(cx, claim) {
            // The name has left or was forgotten, or a later run has died. Only a new generation
            // outranks that. A node without a cluster has nobody to convince.
            _ if has_ended && cx.run_state == RunState::Ready && !cx.is_alone() => {
                let has_raised = self.raise_past(cx, piggyback, membership, claimed.generation);
                if has_raised && claimed.forgotten {
                    cx.emit(Event::ForgottenWhileRunning);
                }
            }
            // A copy has started elsewhere, although this node has not been away.
            _ if self.outranks_copy(cx, claim) => {
                situation::note_if("copy-during-the-backoff", || self.raises.is_paused(cx));
                self.raise_past(cx, piggyback, membership, claimed.generation);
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
            Claimant::Winner => self.on_rival(cx, prober, membership, claim, NameGoesTo::Rival),
            // A losing copy shares this process's status, so an accusation against either is refuted.
            claimant @ (Claimant::ThisProcess | Claimant::LosingCopy) => {
                if claimant == Claimant::LosingCopy && cx.run_state != RunState::Joining {
                    self.on_rival(cx, prober, membership, claim, NameGoesTo::ThisNode);
                }

                let may_answer = matches!(cx.run_state, RunState::Ready | RunState::Joining);
                if claimed > own && !claimed.forgotten && may_answer {
                    membership.on_accusation(cx, &mut piggyback.gossip, claimed);
                    return true;
                }
            }
        }
        false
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
