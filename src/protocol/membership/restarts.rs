//! Keeps a member's record unchanged while it carries out an announced restart.
//!
//! During the grace period this node neither suspects the member nor acts as a witness against it.
//! The latter also restrains nodes that missed the announcement or do not understand it. If the
//! member does not return, its next missed probe opens an ordinary suspicion.

use super::Membership;
use crate::member::{Record, Status};
use crate::protocol::command::Notification;
use crate::protocol::context::Context;
use crate::protocol::stats::SuspicionOutcome;
use crate::wire::{Extension, Ping};

impl Membership {
    /// Starts the sender's grace period if `ping` announces a restart.
    pub fn note_restart(&mut self, cx: &mut Context, ping: &Ping) {
        let member = ping.sender.member;
        let mut marks = ping.gossip.extensions.iter();
        if !marks.any(|mark| mark.tag == Extension::RESTART)
            || !cx.table.is_active(member)
            || !cx.is_current(&ping.sender)
        {
            return;
        }
        cx.begin_restart_grace(member);
        if let Some(name) = cx.name_of(member).filter(|_| cx.is_restarting(member)) {
            cx.notify(Notification::RestartAnnounced(name));
            self.drop_suspicion(cx, member, SuspicionOutcome::Refuted);
        }
    }
}

/// Whether `incoming` would interrupt the services of a restarting member: by a suspicion, or by
/// replacing the process before the metadata of its successor has arrived.
pub(super) fn interrupts_restart(cx: &Context, incoming: &Record) -> bool {
    let (member, claim) = (incoming.name.hash(), incoming.standing);
    if !cx.is_restarting(member) {
        return false;
    }
    let held = cx.table.get(member).map(|it| it.record.standing.instance());
    if held == Some(claim.instance()) {
        claim.status == Status::Suspect
    } else {
        claim.status.is_active() && incoming.current_metadata().is_none()
    }
}
