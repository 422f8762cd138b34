//! Brings together nodes that left at the same time, and start again while no *seed*, or join address, answers.
//!
//! Each of them has seen the others leave, so none has saved another as a member. They save each other in a role of
//! their own instead, and these peers stay out of the [`peer_cache`](super::peer_cache), which would ping them.
//!
//! A node must not simply ping such a peer. The host may have moved to another cluster, with its name, node id and
//! address. A ping would make it join the sender, and would merge the two clusters. A node therefore only announces
//! its own return, with a message that gets no reply. The receiver joins it only if it has saved that node id too. A
//! host that has moved ignores its saved state and a new host has none, so neither announces nor joins.
//!
//! A node never waits for these peers or shows them as members. They only stand in for the seeds, so it drops them
//! once a seed has admitted it, and otherwise after the time for which the table retains dead members.

use std::time::Duration;

use super::cache_entry;
use crate::member::{NodeName, Remembered, Status};
use crate::protocol::context::{Context, RunState};
use crate::protocol::lifecycle::seeds::Seeds;
use crate::time::{Instant, doubled};
use crate::wire::Message;

/// The maximum number of these peers that are saved. Those that left last stay.
pub const LEFT_TOGETHER_MAX: usize = 256;
/// A peer that left more than this time before this node cannot have seen this node leave. It is a generous bound on
/// the length of a leave.
const LEFT_WITHIN: Duration = Duration::from_secs(30);
/// The number of peers contacted per probe period, which spreads a long list over time.
const ANNOUNCEMENTS_PER_PERIOD: usize = 16;
/// The longest pause between two passes over the peers. A peer that starts later announces its own return.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The peers that left together with an earlier run, and have not returned.
#[derive(Clone, Debug, Default)]
pub(super) struct LeftTogether {
    peers: Vec<Remembered>,
    restored_at: Instant,
    /// The index of the next peer in the current pass.
    next: usize,
    /// The completed passes. Each doubles the pause before the next.
    passes: u32,
    due: Instant,
}

impl LeftTogether {
    /// Restores the saved `peers`. Announcements start only after a period, so that the seeds get the first chance. A
    /// seed is more likely to know the whole cluster than a peer that has just restarted too.
    pub(super) fn restored(cx: &Context, peers: &[Remembered]) -> Self {
        LeftTogether {
            peers: peers.iter().take(LEFT_TOGETHER_MAX).cloned().collect(),
            restored_at: cx.now,
            due: cx.now + cx.config.probe_period,
            ..LeftTogether::default()
        }
    }

    /// Announces this node's return to the next batch of peers.
    fn announce(&mut self, cx: &mut Context) {
        let Some(address) = cx.address_of(cx.local.hash) else {
            return;
        };

        let message = Message::Returned((cx.local.node_id, address));
        let remaining = self.peers.iter().skip(self.next);
        for peer in remaining.take(ANNOUNCEMENTS_PER_PERIOD) {
            cx.send(peer.address, &message);
        }

        self.next += ANNOUNCEMENTS_PER_PERIOD;
        if self.next >= self.peers.len() {
            self.next = 0;
            self.due = cx.now + doubled(cx.config.probe_period, self.passes, PAUSE_MAX);
            self.passes = self.passes.saturating_add(1);
        }
    }

    pub(super) fn peers(&self) -> &[Remembered] {
        &self.peers
    }

    /// Drops a peer that has returned under another name.
    pub(super) fn remove(&mut self, name: &NodeName) {
        self.peers.retain(|peer| peer.name != *name);
    }

    /// The peers that are leaving with this node, and those of earlier runs that are still missing.
    pub(super) fn to_save(&self, cx: &Context) -> Vec<Remembered> {
        let mut peers = leaving_with(cx);

        let earlier = self.peers.iter();
        let unknown = earlier.filter(|peer| peers.iter().all(|new| new.name != peer.name));
        peers.extend(Vec::from_iter(unknown.cloned()));

        peers.truncate(LEFT_TOGETHER_MAX);
        peers
    }

    /// Announces this node's return while its seeds are silent. Runs once per period.
    ///
    /// `has_table` says that this node is ready, and no longer searches for the members of its cluster.
    pub(super) fn on_period(&mut self, cx: &mut Context, seeds: &Seeds, has_table: bool) {
        let has_expired = cx.now.since(self.restored_at) >= cx.table.retention();
        let is_admitted_by_seed = seeds.joined().next().is_some();
        if has_expired || is_admitted_by_seed {
            self.peers.clear();
        }

        // A peer that is back or has been forgotten needs no announcement.
        self.peers.retain(|peer| {
            let entry = cx.table.get(peer.name.hash());
            entry
                .is_none_or(|entry| !entry.is_forgotten() && !entry.record.claim.status.is_active())
        });

        // A node that is ready, and has no seed left to try, has nobody to find. One that still tries a seed may have
        // found only a part of its cluster, so it goes on announcing.
        let may_lack_members = !has_table || seeds.is_trying_any();
        let may_announce = matches!(cx.run_state, RunState::Joining | RunState::Ready);
        if !self.peers.is_empty() && may_lack_members && may_announce && cx.now >= self.due {
            self.announce(cx);
        }
    }
}

/// The members whose leave overlaps that of this node, the latest first.
fn leaving_with(cx: &Context) -> Vec<Remembered> {
    let own = cx.table.get(cx.local.hash);
    let Some(own) = own.filter(|own| own.record.claim.status == Status::Left) else {
        return Vec::new();
    };

    let mut members = Vec::from_iter(cx.table.iter().filter(|&(member, entry)| {
        member != cx.local.hash
            && entry.is_shown()
            && entry.shown_status() == Status::Left
            && own.since.since(entry.since) <= LEFT_WITHIN
    }));
    members.sort_by_key(|(_, entry)| cx.now.since(entry.since));

    // These members were running a moment ago, so they are saved as just seen.
    let silence = Duration::ZERO;
    members
        .into_iter()
        .filter_map(|(member, _)| cache_entry(cx, member, silence))
        .take(LEFT_TOGETHER_MAX)
        .collect()
}
