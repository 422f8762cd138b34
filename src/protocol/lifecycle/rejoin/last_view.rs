//! Builds and restores the *last view*: what a node saves about its cluster for its next run.
//!
//! It says whether peers were running, and which had left or were forgotten. The next run uses that to decide whom
//! to wait for.

use super::left_together::LeftTogether;
use crate::member::{NameHash, NodeName, Remembered, Status};
use crate::protocol::context::Context;
use crate::protocol::interface::saved::{LastView, Peers};
use crate::protocol::lifecycle::Lifecycle;

/// The maximum number of members that are saved after their leave. The latest stay.
const LEFT_MAX: usize = 256;

impl Lifecycle {
    /// Adopts the last view of the previous run.
    pub fn restore_view(&mut self, cx: &Context, view: &LastView) {
        for member in &view.forgotten {
            self.peer_cache.remember_forgotten(member.clone(), cx.now);
        }
        self.left_together = LeftTogether::restored(cx, &view.left_together);
        self.last_view = Some(view.clone());
    }

    /// The last view to save for the next run.
    pub fn last_view(&self, cx: &Context) -> Option<LastView> {
        let view = self.with_time_limits(cx, self.known_cluster(cx)?);
        Some(LastView {
            awaited: self.awaited_to_save(cx),
            renamed: self.peer_cache.renamed(),
            left_together: self.left_together_to_save(cx),
            ..view
        })
    }

    /// The cluster as this run knows it. A run that has not found its cluster passes on the last view that it
    /// restored, with the leaves that it has seen.
    fn known_cluster(&self, cx: &Context) -> Option<LastView> {
        let has_peers = cx.awaited_members().next().is_some();
        if !self.has_table {
            let inherited = self.last_view.clone().map(|view| with_leaves(cx, view));
            return if has_peers {
                Some(with_running_peers(inherited))
            } else {
                inherited
            };
        }

        let left = self.left_to_save(cx);
        let lists_others = !left.is_empty()
            || !cx.table.active().is_empty()
            || !cx.table.dead().is_empty()
            || self.remembered(cx, cx.now).any(|peer| peer.stored);
        let peers = if has_peers {
            Peers::Running
        } else if lists_others {
            Peers::Departed
        } else {
            Peers::None
        };

        Some(LastView {
            forgotten: self.forgotten_to_save(cx),
            peers,
            left,
            ..LastView::default()
        })
    }

    /// The members that have left or may have been scaled down, the latest first.
    fn left_to_save(&self, cx: &Context) -> Vec<NodeName> {
        let shown = cx
            .table
            .iter()
            .filter(|(member, entry)| *member != cx.local.hash && entry.is_shown())
            .map(|(_, entry)| entry);
        let mut departed = Vec::from_iter(shown.filter(|entry| {
            entry.shown_status() == Status::Left
                || self.may_be_scaled_down(cx, entry.record.name.hash())
        }));
        departed.sort_by_key(|entry| cx.now.since(entry.since));

        let in_this_run = departed.iter().map(|entry| entry.record.name.clone());
        let in_earlier_runs = self
            .remembered(cx, cx.now)
            .map(|peer| peer.name)
            .filter(|name| self.has_left_earlier(name.hash()));
        in_this_run.chain(in_earlier_runs).take(LEFT_MAX).collect()
    }

    /// The forgotten members that are still cached as hidden peers, in case they were only cut off.
    fn forgotten_to_save(&self, cx: &Context) -> Vec<Remembered> {
        let forgotten = self.peer_cache.iter(cx.now).filter(|(member, peer)| {
            let entry = cx.table.get(*member);
            let has_tombstone = entry.is_some_and(|entry| entry.is_forgotten());
            !peer.stored && (has_tombstone || self.peer_cache.was_forgotten(*member))
        });
        forgotten.map(|(_, peer)| peer).collect()
    }

    /// Whether this run or an earlier one has listed another member.
    pub fn has_known_others(&self) -> bool {
        self.has_known_others
    }

    /// Records that this run or an earlier one has listed another member, if `is_known`. That is never unset.
    pub fn note_others(&mut self, is_known: bool) {
        self.has_known_others |= is_known;
    }

    /// Records that peers are out of reach, although they may be running.
    pub(super) fn presume_running_peers(&mut self) {
        self.last_view = Some(with_running_peers(self.last_view.take()));
    }

    /// Whether `member` left before this run, and has not been active since.
    pub(crate) fn has_left_earlier(&self, member: NameHash) -> bool {
        self.last_view
            .iter()
            .flat_map(|view| &view.left)
            .any(|name| name.hash() == member)
    }

    /// Stops counting members as having left earlier once they are back. Runs once per period.
    pub fn note_returns(&mut self, cx: &Context) {
        if let Some(view) = &mut self.last_view {
            let is_back = |member| cx.table.is_active(member) && !cx.has_announced_restart(member);
            view.left.retain(|name| !is_back(name.hash()));
        }
    }
}

/// Adds the members that have left in this run. The next run would otherwise take them for newcomers.
fn with_leaves(cx: &Context, mut view: LastView) -> LastView {
    for (member, entry) in cx.table.iter() {
        let has_left = entry.is_shown() && entry.shown_status() == Status::Left;
        if has_left && member != cx.local.hash && !view.left.contains(&entry.record.name) {
            view.left.insert(0, entry.record.name.clone());
        }
    }
    view.left.truncate(LEFT_MAX);
    view
}

fn with_running_peers(view: Option<LastView>) -> LastView {
    LastView {
        peers: Peers::Running,
        ..view.unwrap_or_default()
    }
}
