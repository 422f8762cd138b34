//! Forgets ephemeral members soon after they have died or left.
//!
//! The result is an ordinary tombstone. Nodes of every release therefore apply it, and a member that
//! was only cut off returns by itself.

use super::Membership;
use crate::member::NameHash;
use crate::protocol::context::{Context, Life, Timer};
use crate::protocol::gossip::Disseminator;
use crate::protocol::probe::Prober;

impl Membership {
    /// Forgets `member`, whose retention has ended. Only an admitted node may gossip that.
    pub fn on_retention_timer(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
        member: NameHash,
    ) {
        if cx.life == Life::Ready && cx.table.get(member).is_some_and(|entry| entry.listed) {
            self.declare_forgotten(cx, gossip, prober, member, None);
        }
    }
}

/// Brings the retention timer of `member` into line with its record.
pub(super) fn arm_retention(cx: &mut Context, member: NameHash) {
    let entry = cx.table.get(member);
    let gone = entry.filter(|entry| !entry.record.standing.status.is_active());
    let left = gone.and_then(|entry| {
        let retention = entry.record.current_metadata()?.ephemeral_retention()?;
        let retention = retention.min(cx.table.retention());
        Some(retention.saturating_sub(cx.now.since(entry.since)))
    });

    match left {
        Some(left) => cx.timers.set(Timer::Retention(member), cx.now, left),
        None => cx.timers.cancel(Timer::Retention(member)),
    }
}
