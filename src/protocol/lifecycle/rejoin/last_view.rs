//! Builds the *last view*: what a node saves about its cluster for its next run.
//!
//! It says whether peers were running, and which had left or were forgotten. The next run uses that to decide whom
//! to wait for. This module only reads the parts of [`Rejoin`].

use super::Rejoin;
use super::history::LEFT_MAX;
use crate::member::{NodeName, Remembered, Status};
use crate::protocol::context::Context;
use crate::protocol::interface::saved::{LastRun, LastView, PeerRole, Peers};

impl Rejoin {
    /// The record of this run that the next one needs.
    pub fn last_run(&self, cx: &Context) -> LastRun {
        LastRun {
            view: self.last_view(cx),
            has_left: cx.own_claim().status == Status::Left,
            join: self.join_list.to_save(cx),
        }
    }

    /// The last view to save for the next run. `None` if this node has never been a member.
    pub fn last_view(&self, cx: &Context) -> Option<LastView> {
        // A run that has not found its cluster knows no better than the previous one, and passes on the view that it
        // restored.
        let mut known = if self.search.has_table() {
            Some(self.departed_members(cx))
        } else {
            self.history.inherited_view(cx)
        };

        // Either view says that peers were running, if any is active now and not switched off for maintenance.
        if cx.awaited_members().next().is_some() {
            known.get_or_insert_default().peers = Peers::Running;
        }

        // The view also gets each peer's remaining time limits, and the peers that the next run treats specially: those
        // that left at the same time as this node, that now run under another name, or that it is still searching for.
        let mut view = known?;
        self.limits.save(cx, &self.cache, &mut view);
        view.add_seen(PeerRole::LeftTogether, self.left_together.to_save(cx));
        view.add(PeerRole::Renamed, self.cache.renamed());
        view.add(PeerRole::Awaited, self.awaited_to_save(cx));
        Some(view)
    }

    /// A view of the members that this run knows to be gone. Its `peers` says only whether this node has had any, and
    /// `last_view` changes that to `Running` if some are.
    fn departed_members(&self, cx: &Context) -> LastView {
        let left = self.left_to_save(cx);
        let lists_others = !left.is_empty()
            || !cx.table.active().is_empty()
            || !cx.table.dead().is_empty()
            || self.remembered(cx, cx.now).any(|peer| peer.stored);

        let mut view = LastView {
            peers: if lists_others {
                Peers::Departed
            } else {
                Peers::None
            },
            records: Vec::new(),
        };
        view.add(PeerRole::Left, left);
        view.add_seen(PeerRole::Forgotten, self.forgotten_to_save(cx));
        view
    }

    /// The members that have left, the latest first. They include those that have announced a restart, where that may
    /// mean a removal by a [scale-down](super::scale_down).
    fn left_to_save(&self, cx: &Context) -> Vec<NodeName> {
        let shown = cx
            .table
            .iter()
            .filter(|(member, entry)| *member != cx.local.hash && entry.is_shown())
            .map(|(_, entry)| entry);
        let mut departed = Vec::from_iter(shown.filter(|entry| {
            entry.shown_status() == Status::Left
                || self.scale_downs.may_include(cx, entry.record.name.hash())
        }));
        departed.sort_by_key(|entry| cx.now.since(entry.since));

        let in_this_run = departed.iter().map(|entry| entry.record.name.clone());
        let in_earlier_runs = self
            .remembered(cx, cx.now)
            .map(|peer| peer.name)
            .filter(|name| self.history.has_left_earlier(name.hash()));
        in_this_run.chain(in_earlier_runs).take(LEFT_MAX).collect()
    }

    /// The forgotten members whose addresses this node still pings, in case they were only cut off.
    fn forgotten_to_save(&self, cx: &Context) -> Vec<Remembered> {
        // The table has a tombstone for a member that was forgotten in this run, and the cache marks the others. Only
        // hidden peers count, and not the `stored` ones, which readers still see.
        let forgotten = self.cache.iter(cx.now).filter(|(member, peer)| {
            let entry = cx.table.get(*member);
            let has_tombstone = entry.is_some_and(|entry| entry.is_forgotten());
            !peer.stored && (has_tombstone || self.cache.was_forgotten(*member))
        });
        forgotten.map(|(_, peer)| peer).collect()
    }

    /// The peers that this run is still searching for, so that the next run waits for them too. Peers that had
    /// already left or died when the search began are not passed on.
    fn awaited_to_save(&self, cx: &Context) -> Vec<NodeName> {
        if !self.search.is_active() || self.history.peers() != Peers::Running {
            return Vec::new();
        }

        let names = self.remembered(cx, cx.now).map(|peer| peer.name);
        names
            .filter(|name| self.search.expects(name.hash()))
            .collect()
    }
}
