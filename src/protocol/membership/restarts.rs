//! Keeps a member's record unchanged while it carries out an announced restart.
//!
//! During the grace period this node neither suspects the member nor acts as a witness against it.
//! The latter also restrains nodes that missed the announcement or do not understand it. If the
//! member does not return, its next missed probe opens an ordinary suspicion.
//!
//! A failed restart looks like a scale-down, in which the member was not meant to return. It is
//! therefore dead for a while, and then counts as having left.

use std::time::Duration;

use super::Membership;
use crate::member::{NameHash, Record, Status};
use crate::protocol::command::Notification;
use crate::protocol::context::{Context, Life, restated};
use crate::protocol::gossip::Disseminator;
use crate::protocol::probe::Prober;
use crate::protocol::stats::SuspicionOutcome;
use crate::wire::{Extension, Ping};

/// The time for which a member is listed as dead if it does not return.
const DEAD_FOR: Duration = Duration::from_secs(600);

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

    /// Declares that members have left if they have been dead for long after an announced restart.
    pub fn expire_overdue(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
    ) {
        self.declare_left(cx, gossip, prober, DEAD_FOR);
    }

    /// Does that at once, because this node is about to stop and will forget their announcements.
    pub fn retire_overdue(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
    ) {
        if cx.life == Life::Ready {
            self.declare_left(cx, gossip, prober, Duration::ZERO);
        }
    }

    fn declare_left(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
        dead_for: Duration,
    ) {
        let leave = |&member: &NameHash| {
            let entry = cx.table.get(member)?;
            (cx.is_restart_overdue(member) && cx.now.since(entry.since) >= dead_for)
                .then(|| restated(entry, entry.record.standing.with_status(Status::Left)))
        };
        for update in Vec::from_iter(cx.table.dead().iter().filter_map(leave)) {
            if let Some(change) = cx.merge(&update) {
                self.apply_change(cx, gossip, prober, update.record.name.hash(), &change, None);
            }
        }
    }
}

/// Whether `incoming` is a suspicion of a process that is restarting.
pub(super) fn interrupts_restart(cx: &Context, incoming: &Record) -> bool {
    let (member, claim) = (incoming.name.hash(), incoming.standing);
    let is_listed = || {
        cx.table
            .get(member)
            .is_some_and(|it| it.record.standing.instance() == claim.instance())
    };
    claim.status == Status::Suspect && cx.is_restarting(member) && is_listed()
}
