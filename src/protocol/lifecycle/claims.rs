//! Answers the records that other members hold under this node's name.

use std::cmp::Ordering;

use super::Lifecycle;
use crate::member::{Record, Status};
use crate::protocol::command::Notification;
use crate::protocol::context::{Context, Life};
use crate::protocol::gossip::Piggyback;
use crate::protocol::membership::Membership;
use crate::protocol::probe::Prober;
use crate::situation;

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
        let own = cx.own_standing();
        let claimed = claim.standing;
        let is_later_run = claimed.instance() > own.instance();
        let has_ended = claimed > own
            && (claimed.status == Status::Left || (claimed.status == Status::Dead && is_later_run));
        let address = claim.current_metadata().map(|metadata| metadata.address);
        let is_here = address.is_some() && address == cx.address_of(cx.local.hash);

        match self.rank(cx, claim) {
            // The name has left or was forgotten, or a later run has died. Only a new generation
            // outranks that. A node without a cluster has nobody to convince.
            _ if has_ended && cx.life == Life::Ready && !cx.is_alone() => {
                if self.raise_past(cx, piggyback, membership, claimed.generation)
                    && claimed.forgotten
                {
                    cx.notify(Notification::ForgottenWhileRunning);
                }
            }
            // A clone has started elsewhere, although this node has not been away.
            _ if self.outranks_copy(cx, claim) => {
                situation::note_if("copy-during-the-backoff", || self.raises.is_paused(cx));
                self.raise_past(cx, piggyback, membership, claimed.generation);
            }
            // An earlier run.
            Some(Ordering::Less) => {}
            // A later run, before the admission. A refused join reveals whether it still runs.
            Some(Ordering::Greater) if cx.life == Life::Joining => {}
            // A later run at this address, as after a revert. The next admission decides.
            Some(Ordering::Greater) if is_here => _ = self.fall_silent(cx, membership),
            // Another process has the name.
            Some(Ordering::Greater) => {
                self.on_rival(cx, prober, membership, claim, Ordering::Greater);
            }
            // This process, or a lower copy of it, which shares its status.
            order @ (None | Some(Ordering::Equal)) => {
                if order.is_some() && cx.life != Life::Joining {
                    self.on_rival(cx, prober, membership, claim, Ordering::Equal);
                }
                let may_answer = matches!(cx.life, Life::Ready | Life::Joining);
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
        let (mut lifecycle, mut membership) = (Lifecycle::new(cx), Membership::new(cx));
        let (mut piggyback, mut prober) = (Piggyback::new(cx), Prober::new(cx));
        let dead = cx.own_standing().with_status(Status::Dead);
        let claim = restated(cx.table.get(member(0)).unwrap(), dead).record;
        let answer =
            |()| lifecycle.on_claim(cx, &mut piggyback, &mut prober, &mut membership, &claim);
        assert_eq!([(), ()].map(answer), [true, false]);
        assert!(cx.own_standing() > dead && piggyback.gossip.queued_updates() == 1);
    }
}
