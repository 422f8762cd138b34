//! Decides for how long a restarted node waits for each saved peer.
//!
//! Suppose that A and B restart together, and A is back first. No table lists B any more, and A may not even have
//! heard B announce its restart. A would tell its clients that B's services do not exist. It therefore gives the
//! grace period of a restart to every peer that was running a moment ago, and meanwhile does not claim that anything
//! is absent. Nodes that join through A do the same.
//!
//! An ephemeral peer is not expected to return. It is dropped after its retention, as it would have been
//! without the restart. A node that reaches nobody drops none, because it may be the one that is cut off.
//!
//! A peer that was down for maintenance keeps its window, so that its absence raises no alert.
//!
//! A saved peer is *missing* while the table has neither a current record nor a tombstone for it.
//!
//! During that grace period, an agent returns an error instead of an empty result, and refuses to list all services. An
//! agent that had left gives no grace period.

use std::collections::BTreeMap;
use std::time::Duration;

use super::is_missing;
use crate::member::{NameHash, NodeName, Remembered, Status};
use crate::protocol::context::Context;
use crate::protocol::interface::saved::{LastView, Peers, SEEN_PERIOD};
use crate::protocol::lifecycle::Lifecycle;
use crate::time::Instant;
use crate::util::situation;
use crate::wire::{Extension, Gossip};

/// The saved peers that have a time limit of their own.
#[derive(Clone, Debug, Default)]
pub(crate) struct SavedPeers {
    restored_at: Instant,
    /// The peers that may be restarting. A peer that has returned is dropped only once it is last in the list. The
    /// list may therefore contain such peers, but it is empty exactly when no peer is awaited.
    restarting: Vec<NameHash>,
    grace_ends_at: Instant,
    /// The retention of each ephemeral peer.
    ephemeral: BTreeMap<NameHash, Duration>,
    /// The window of each peer that was down for maintenance.
    windows: BTreeMap<NameHash, SavedWindow>,
}

impl SavedPeers {
    pub(super) fn is_ephemeral(&self, member: NameHash) -> bool {
        self.ephemeral.contains_key(&member)
    }
}

/// The maintenance window that a peer had in the last run.
#[derive(Clone, Copy, Debug)]
struct SavedWindow {
    ends_at: Instant,
    /// The time for which the peer will have been silent by then. This is what is saved.
    silence_at_end: Duration,
}

impl Lifecycle {
    /// Starts the time limits of the `peers` of the last run, once the search for them has begun.
    pub(super) fn start_saved_peer_limits(&mut self, cx: &mut Context, peers: &[Remembered]) {
        let Some(last) = &self.last_view else {
            return;
        };

        // An announced restart keeps the rest of its grace period. Any peer that was just running may be restarting.
        let announced = by_member(&last.restarting);
        let mut restarting = Vec::new();
        for peer in peers {
            let member = peer.name.hash();
            if let Some(grace) = announced.get(&member)
                && let Some(remaining) = grace.checked_sub(peer.silence)
            {
                cx.restore_restart(member, (peer.generation, peer.node_id), remaining);
            }

            // A node saves the time at which it last saw its peers only once per `SEEN_PERIOD`. After a crash, a peer
            // can therefore seem to have been silent for that much longer, and must still be awaited.
            if last.peers == Peers::Running
                && self.expects(member)
                && peer.silence < cx.restart_grace() + SEEN_PERIOD
            {
                restarting.push(member);
            }
        }

        // A maintenance window keeps its remaining time, unless it has ended.
        let in_maintenance = by_member(&last.in_maintenance);
        let windows = peers.iter().filter_map(|peer| {
            let member = peer.name.hash();
            let silence_at_end = *in_maintenance.get(&member)?;
            let ends_at = cx.now + silence_at_end.checked_sub(peer.silence)?;
            Some((
                member,
                SavedWindow {
                    ends_at,
                    silence_at_end,
                },
            ))
        });

        self.saved_peers = SavedPeers {
            windows: windows.collect(),
            restored_at: cx.now,
            restarting,
            grace_ends_at: cx.now + cx.restart_grace(),
            ephemeral: by_member(&last.ephemeral),
        };
    }

    /// Awaits only the restarts that were announced. After this node has left, a missing peer has probably
    /// left too.
    pub fn await_announced_restarts_only(&mut self) {
        if let Some(last) = &self.last_view {
            let announced = by_member(&last.restarting);
            self.saved_peers
                .restarting
                .retain(|member| announced.contains_key(member));
        }
    }

    /// Whether the table lacks a peer that may be restarting.
    pub fn awaits_restarts(&self) -> bool {
        !self.saved_peers.restarting.is_empty()
    }

    /// Tells a joiner which restarts this node awaits.
    pub fn awaited_restarts(&self, cx: &Context) -> Option<Extension> {
        let peers = self.saved_peers.restarting.iter().copied();
        let mut missing = peers
            .filter(|&member| is_missing(cx, member) && !self.peer_cache.was_renamed(member))
            .peekable();
        missing.peek()?;

        let remaining = self.saved_peers.grace_ends_at.since(cx.now);
        Some(Extension::awaited(missing, remaining))
    }

    /// Adopts the [`awaited_restarts`](Self::awaited_restarts) of a seed, unless this node already has its cluster's
    /// table or awaits restarts itself.
    pub fn adopt_awaited_restarts(&mut self, cx: &Context, gossip: &Gossip) {
        if !self.has_table
            && !self.awaits_restarts()
            && let Some((members, remaining)) =
                gossip.extensions.iter().find_map(Extension::as_awaited)
        {
            situation::note("joiner-awaits-a-restart");
            self.saved_peers.restarting = members;
            self.saved_peers.grace_ends_at = cx.now + remaining.min(cx.restart_grace());
        }
    }

    /// Stops waiting for the peers that have returned, and for all after the grace period.
    pub(crate) fn prune_awaited_restarts(&mut self, cx: &mut Context) {
        if !self.awaits_restarts() {
            return;
        }

        let is_in_time = cx.now < self.saved_peers.grace_ends_at;
        let is_awaited = |member| {
            is_in_time
                && !self.peer_cache.was_renamed(member)
                && (is_missing(cx, member) || cx.lacks_metadata(member))
        };
        let restarting = &mut self.saved_peers.restarting;
        while restarting.last().is_some_and(|&member| !is_awaited(member)) {
            restarting.pop();
        }

        if !self.awaits_restarts() {
            cx.table.note_seen_change();
        }
    }

    /// Stops waiting for the peers that will not return under their saved names.
    pub(crate) fn drop_obsolete_saved_peers(&mut self, cx: &mut Context) {
        self.follow_renames(cx);
        self.expire_ephemeral_peers(cx);
    }

    /// Drops the ephemeral peers that have been missing for their retention, if another member is alive.
    fn expire_ephemeral_peers(&mut self, cx: &mut Context) {
        let is_alive = |&member: &NameHash| {
            let entry = cx.table.get(member);
            entry.is_some_and(|entry| entry.shown_status() == Status::Alive)
        };
        if self.saved_peers.ephemeral.is_empty() || !cx.table.active().iter().any(is_alive) {
            return;
        }

        let waited = cx.now.since(self.saved_peers.restored_at);
        let ephemeral = std::mem::take(&mut self.saved_peers.ephemeral);
        let (expired, awaited): (BTreeMap<_, _>, _) = ephemeral
            .into_iter()
            .filter(|&(member, _)| is_missing(cx, member))
            .partition(|&(_, retention)| waited >= retention);
        self.saved_peers.ephemeral = awaited;
        self.saved_peers
            .restarting
            .retain(|member| !expired.contains_key(member));

        for member in expired.into_keys() {
            situation::note("saved-ephemeral-peer-expires");
            self.peer_cache.forget(member);
            self.stop_expecting(member);
            cx.table.note_seen_change();
        }
    }

    /// The end of the maintenance window that `member` had in the last run.
    pub fn saved_window_end(&self, member: NameHash) -> Option<Instant> {
        Some(self.saved_peers.windows.get(&member)?.ends_at)
    }

    /// Drops the saved maintenance windows that have ended, or whose member is listed again.
    pub(super) fn expire_saved_windows(&mut self, cx: &mut Context) {
        let windows = &mut self.saved_peers.windows;
        let before = windows.len();
        windows.retain(|&member, window| cx.now < window.ends_at && is_missing(cx, member));
        if windows.len() < before {
            cx.table.note_seen_change();
        }
    }

    /// Adds the time limits of the current peers to `view`, the last view that is saved for the next run.
    pub(super) fn with_time_limits(&self, cx: &Context, view: LastView) -> LastView {
        let mut ephemeral = Vec::new();
        let mut restarting = Vec::new();
        let mut in_maintenance = Vec::new();

        for &member in cx.table.active().iter().chain(cx.table.dead()) {
            let Some(entry) = cx.table.get(member) else {
                continue;
            };
            let named = |limit| (entry.record.name.clone(), limit);
            let metadata = entry.record.current_metadata();

            let retention = metadata.and_then(|metadata| metadata.ephemeral_retention());
            ephemeral.extend(retention.map(named));
            restarting.extend(cx.restart_grace_left(member).map(named));
            if entry.shown_status() == Status::Suspect
                && let Some(ends_at) = cx.window_end(member, cx.now)
            {
                in_maintenance.push(named(ends_at.since(entry.since)));
            }
        }

        // Peers that are still missing keep the limits of the previous run.
        let if_missing = |member, limit| {
            let peer = self.peer_cache.get(member)?;
            is_missing(cx, member).then(|| (peer.name.clone(), limit))
        };
        for (&member, &retention) in &self.saved_peers.ephemeral {
            ephemeral.extend(if_missing(member, retention));
        }
        for (&member, window) in &self.saved_peers.windows {
            in_maintenance.extend(if_missing(member, window.silence_at_end));
        }

        LastView {
            ephemeral,
            restarting,
            in_maintenance,
            ..view
        }
    }
}

fn by_member(limits: &[(NodeName, Duration)]) -> BTreeMap<NameHash, Duration> {
    limits
        .iter()
        .map(|(name, limit)| (name.hash(), *limit))
        .collect()
}
