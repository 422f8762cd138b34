//! Keeps a member's record unchanged while it carries out an announced restart.
//!
//! The announcement starts a *grace period*. During it, this node does not suspect the member, and does not confirm the
//! member's silence to others. Nodes that missed the announcement, or do not understand it, thus lack the witnesses for
//! a verdict. If the member does not return, its next missed probe opens an ordinary suspicion.

use crate::member::{NameHash, Record, Status};
use crate::protocol::context::{Context, restated};
use crate::protocol::gossip::Disseminator;
use crate::protocol::interface::effects::Event;
use crate::protocol::membership::Membership;
use crate::protocol::probe::Prober;
use crate::protocol::stats::SuspicionOutcome;
use crate::wire::{Extension, Ping};

impl Membership {
    /// Starts the sender's grace period if `ping` announces a restart.
    pub fn note_restart(&mut self, cx: &mut Context, ping: &Ping) {
        let member = ping.sender.member;
        if !ping.gossip.extensions.has(Extension::RESTART)
            || !cx.table.is_active(member)
            || !cx.is_current(&ping.sender)
        {
            return;
        }

        cx.begin_restart_grace(member);
        if let Some(name) = cx.name_of(member)
            && cx.is_restarting(member)
        {
            cx.emit(Event::RestartAnnounced(name));
            self.drop_suspicion(cx, member, SuspicionOutcome::Refuted);
        }
    }

    /// Declares that `member` has left, because it has not returned from its restart. This is for clusters whose
    /// members also announce a restart when they are removed for good, as pods do.
    pub fn declare_left(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
        member: NameHash,
    ) {
        let entry = cx.table.get(member);
        let update =
            entry.map(|entry| restated(entry, entry.record.claim.with_status(Status::Left)));
        if let Some(change) = update.and_then(|update| cx.merge(&update)) {
            self.apply_change(cx, gossip, prober, member, &change, None);
        }
    }
}

/// Whether `incoming` is a suspicion of a process that is restarting.
pub(super) fn interrupts_restart(cx: &Context, incoming: &Record) -> bool {
    let member = incoming.name.hash();
    let claim = incoming.claim;
    claim.status == Status::Suspect
        && cx.is_restarting(member)
        && cx.process_of(member) == Some(claim.process())
}
