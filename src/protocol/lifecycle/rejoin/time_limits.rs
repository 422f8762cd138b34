//! Decides for how long a restarted node waits for each saved peer.
//!
//! Suppose that A and B restart together, and A is back first. No table lists B any more, and A may not even have
//! heard B announce its restart. A would tell its clients that B's services do not exist. It therefore gives the
//! grace period of a restart to every peer that was running a moment ago, and meanwhile does not claim that anything
//! is absent. Nodes that join through A do the same. Their agents return an error instead of an empty result, and
//! refuse to list all services. A node that had left awaits only the restarts that were announced.
//!
//! An *ephemeral* peer has asked to be forgotten soon after it stops, and is not expected to return. It is dropped
//! after its retention, as it would have been without the restart. A node that reaches nobody drops none, because it
//! may be the one that is cut off.
//!
//! A peer that was down for maintenance keeps its *window*, the time that it announced for that, so that its absence
//! raises no alert.
//!
//! A saved peer is *missing* while the table has neither a current record nor a tombstone for it. Its *silence* is
//! the time since it was last seen, and includes the time for which this node was down.

use std::collections::BTreeMap;
use std::time::Duration;

use super::is_missing;
use super::peer_cache::PeerCache;
use crate::member::{NameHash, Remembered, Status};
use crate::protocol::context::Context;
use crate::protocol::interface::saved::{LastView, PeerRole, SEEN_PERIOD};
use crate::time::Instant;
use crate::util::situation;
use crate::wire::{Extension, Gossip};

/// The saved peers that have a time limit of their own.
#[derive(Clone, Debug, Default)]
pub struct TimeLimits {
    /// The limits as the previous run saved them.
    saved: BTreeMap<NameHash, SavedLimits>,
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

/// The limits that the previous run saved for one peer. [`PeerRole`] describes them.
#[derive(Clone, Copy, Debug, Default)]
struct SavedLimits {
    /// The time after which the peer is dropped, if it is ephemeral.
    retention: Option<Duration>,
    /// The remainder of its grace period, if it had announced a restart.
    grace: Option<Duration>,
    /// The silence at which its window ends, if it was down for maintenance.
    silence_at_window_end: Option<Duration>,
}

/// The maintenance window that a peer had in the last run.
#[derive(Clone, Copy, Debug)]
struct SavedWindow {
    ends_at: Instant,
    /// The time for which the peer will have been silent by then. This is what is saved.
    silence_at_end: Duration,
}

impl TimeLimits {
    /// Adopts the limits in the last view of the previous run.
    pub(super) fn restore(&mut self, view: &LastView) {
        for peer in &view.records {
            let limits = self.saved.entry(peer.name.hash()).or_default();
            match peer.role {
                PeerRole::Ephemeral(retention) => limits.retention = Some(retention),
                PeerRole::Restarting(grace) => limits.grace = Some(grace),
                PeerRole::InMaintenance(silence) => limits.silence_at_window_end = Some(silence),
                _ => {}
            }
        }
    }

    /// Starts the time limits of the missing `peers`. `was_running` says which were running until this node stopped.
    pub(super) fn start(
        &mut self,
        cx: &mut Context,
        peers: &[Remembered],
        was_running: impl Fn(NameHash) -> bool,
    ) {
        self.restored_at = cx.now;
        self.grace_ends_at = cx.now + cx.restart_grace();
        self.restarting.clear();
        self.windows.clear();
        let saved = self.saved.iter();
        self.ephemeral = saved
            .filter_map(|(&member, limits)| Some((member, limits.retention?)))
            .collect();

        for peer in peers {
            let member = peer.name.hash();
            let saved = self.saved.get(&member).copied().unwrap_or_default();

            // An announced restart keeps the rest of its grace period.
            if let Some(grace) = saved.grace
                && let Some(remaining) = grace.checked_sub(peer.silence)
            {
                cx.restore_restart(member, (peer.generation, peer.node_id), remaining);
            }

            // Any peer that was just running may be restarting. A node saves the time at which it last saw its peers
            // only once per `SEEN_PERIOD`, so after a crash a peer can seem to have been silent for that much longer.
            if was_running(member) && peer.silence < cx.restart_grace() + SEEN_PERIOD {
                self.restarting.push(member);
            }

            // A maintenance window keeps its remaining time, unless it has ended.
            if let Some(silence_at_end) = saved.silence_at_window_end
                && let Some(remaining) = silence_at_end.checked_sub(peer.silence)
            {
                let ends_at = cx.now + remaining;
                let window = SavedWindow {
                    ends_at,
                    silence_at_end,
                };
                self.windows.insert(member, window);
            }
        }
    }

    pub(super) fn is_ephemeral(&self, member: NameHash) -> bool {
        self.ephemeral.contains_key(&member)
    }

    /// Awaits only the restarts that were announced. After this node has left, a missing peer has probably
    /// left too.
    pub(super) fn await_announced_restarts_only(&mut self) {
        self.restarting.retain(|member| {
            let saved = self.saved.get(member);
            saved.is_some_and(|limits| limits.grace.is_some())
        });
    }

    /// Whether the table lacks a peer that may be restarting.
    pub fn awaits_restarts(&self) -> bool {
        !self.restarting.is_empty()
    }

    /// Tells a joiner which restarts this node awaits.
    pub fn awaited_restarts(&self, cx: &Context, cache: &PeerCache) -> Option<Extension> {
        let peers = self.restarting.iter().copied();
        let mut missing = peers
            .filter(|&member| is_missing(cx, member) && !cache.was_renamed(member))
            .peekable();
        missing.peek()?;

        let remaining = self.grace_ends_at.since(cx.now);
        Some(Extension::awaited(missing, remaining))
    }

    /// Adopts the [`awaited_restarts`](Self::awaited_restarts) of a seed, unless this node awaits restarts itself.
    pub(super) fn adopt_awaited_restarts(&mut self, cx: &Context, gossip: &Gossip) {
        if !self.awaits_restarts()
            && let Some((members, remaining)) =
                gossip.extensions.iter().find_map(Extension::as_awaited)
        {
            situation::note("joiner-awaits-a-restart");
            self.restarting = members;
            self.grace_ends_at = cx.now + remaining.min(cx.restart_grace());
        }
    }

    /// Stops waiting for the peers that have returned, and for all after the grace period.
    pub(super) fn prune_awaited_restarts(&mut self, cx: &mut Context, cache: &PeerCache) {
        if !self.awaits_restarts() {
            return;
        }

        // A peer is back only once its metadata has arrived too, because that lists its services.
        let is_in_time = cx.now < self.grace_ends_at;
        let is_awaited = |member| {
            is_in_time
                && !cache.was_renamed(member)
                && (is_missing(cx, member) || cx.lacks_metadata(member))
        };

        // This runs after every call into the core, so it checks only the end of the list.
        let restarting = &mut self.restarting;
        while restarting.last().is_some_and(|&member| !is_awaited(member)) {
            restarting.pop();
        }

        // Readers can now be told that something is absent, so the table needs a new revision to wake them.
        if !self.awaits_restarts() {
            cx.table.note_seen_change();
        }
    }

    /// Drops the ephemeral peers that have been missing for their retention, if another member is alive. Returns them.
    pub(super) fn expire_ephemeral_peers(&mut self, cx: &Context) -> Vec<NameHash> {
        let is_alive = |&member: &NameHash| {
            let entry = cx.table.get(member);
            entry.is_some_and(|entry| entry.shown_status() == Status::Alive)
        };
        if self.ephemeral.is_empty() || !cx.table.active().iter().any(is_alive) {
            return Vec::new();
        }

        let waited = cx.now.since(self.restored_at);
        let ephemeral = std::mem::take(&mut self.ephemeral);
        let (expired, awaited): (BTreeMap<_, _>, _) = ephemeral
            .into_iter()
            .filter(|&(member, _)| is_missing(cx, member))
            .partition(|&(_, retention)| waited >= retention);
        self.ephemeral = awaited;
        self.restarting
            .retain(|member| !expired.contains_key(member));
        expired.into_keys().collect()
    }

    /// The end of the maintenance window that `member` had in the last run.
    pub fn saved_window_end(&self, member: NameHash) -> Option<Instant> {
        Some(self.windows.get(&member)?.ends_at)
    }

    /// Drops the saved maintenance windows that have ended, or whose member is listed again.
    pub(super) fn expire_saved_windows(&mut self, cx: &mut Context) {
        let windows = &mut self.windows;
        let before = windows.len();
        windows.retain(|&member, window| cx.now < window.ends_at && is_missing(cx, member));
        if windows.len() < before {
            cx.table.note_seen_change();
        }
    }

    /// Adds the time limits of the current peers to `view`, the last view that is saved for the next run.
    pub(super) fn save(&self, cx: &Context, cache: &PeerCache, view: &mut LastView) {
        for &member in cx.table.active().iter().chain(cx.table.dead()) {
            let Some(entry) = cx.table.get(member) else {
                continue;
            };
            let mut add = |role| view.add(role, [entry.record.name.clone()]);

            if let Some(metadata) = entry.record.current_metadata()
                && let Some(retention) = metadata.ephemeral_retention()
            {
                add(PeerRole::Ephemeral(retention));
            }
            if let Some(grace) = cx.restart_grace_left(member) {
                add(PeerRole::Restarting(grace));
            }
            if entry.shown_status() == Status::Suspect
                && let Some(ends_at) = cx.window_end(member, cx.now)
            {
                add(PeerRole::InMaintenance(ends_at.since(entry.since)));
            }
        }

        // Peers that are still missing keep the limits of the previous run.
        let name_if_missing = |member| {
            let peer = cache.get(member)?;
            is_missing(cx, member).then(|| peer.name.clone())
        };
        for (&member, &retention) in &self.ephemeral {
            view.add(PeerRole::Ephemeral(retention), name_if_missing(member));
        }
        for (&member, window) in &self.windows {
            let role = PeerRole::InMaintenance(window.silence_at_end);
            view.add(role, name_if_missing(member));
        }
    }
}
