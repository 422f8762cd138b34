//! Membership state saved across restarts: whether peers were running, and which left or were forgotten.

use super::Lifecycle;
use super::left_together::LeftTogether;
use crate::member::{NameHash, Status};
use crate::protocol::context::Context;
use crate::protocol::saved::{LastView, Peers};

/// The maximum number of members that are saved after their leave. The latest stay.
const LEFT_MAX: usize = 256;

impl Lifecycle {
    /// Adopts the view of the previous run.
    pub fn restore_view(&mut self, cx: &Context, view: &LastView) {
        for member in &view.forgotten {
            self.peer_cache.remember_forgotten(member.clone(), cx.now);
        }
        self.left_together = LeftTogether::restored(cx, &view.left_together);
        self.last_view = Some(view.clone());
    }

    /// The view to save for the next run.
    pub fn last_view(&self, cx: &Context) -> Option<LastView> {
        let view = self.with_time_limits(cx, self.known_cluster(cx)?);
        Some(LastView {
            renamed: self.peer_cache.renamed(),
            left_together: self.left_together_to_save(cx),
            ..view
        })
    }

    /// A run that has not found its cluster passes on what it got.
    fn known_cluster(&self, cx: &Context) -> Option<LastView> {
        let has_peers = cx.awaited_members().next().is_some();
        if !self.has_table {
            let inherited = self.last_view.clone();
            return match has_peers {
                true => Some(with_running_peers(inherited)),
                false => inherited,
            };
        }

        let others = cx
            .table
            .iter()
            .filter(|(member, _)| *member != cx.local.hash);
        let shown = others
            .map(|(_, entry)| entry)
            .filter(|entry| entry.is_shown());
        let mut departed = Vec::from_iter(shown.filter(|entry| {
            entry.shown_status() == Status::Left
                || self.may_be_scaled_down(cx, entry.record.name.hash())
        }));
        departed.sort_by_key(|entry| cx.now.since(entry.since));

        let cached = self.remembered(cx, cx.now).map(|peer| peer.name);
        let names = departed
            .iter()
            .map(|entry| entry.record.name.clone())
            .chain(cached.filter(|name| self.has_left_earlier(name.hash())));
        let left = Vec::from_iter(names.take(LEFT_MAX));

        let lists_others = !left.is_empty()
            || !cx.table.active().is_empty()
            || !cx.table.dead().is_empty()
            || self.remembered(cx, cx.now).any(|peer| peer.stored);
        let forgotten = self.peer_cache.iter(cx.now).filter(|(member, peer)| {
            let has_tombstone = cx
                .table
                .get(*member)
                .is_some_and(|entry| entry.is_forgotten());
            !peer.stored && (has_tombstone || self.peer_cache.was_forgotten(*member))
        });

        Some(LastView {
            forgotten: forgotten.map(|(_, peer)| peer).collect(),
            peers: match (has_peers, lists_others) {
                (true, _) => Peers::Running,
                (false, true) => Peers::Departed,
                (false, false) => Peers::None,
            },
            left,
            ..LastView::default()
        })
    }

    pub fn has_known_others(&self) -> bool {
        self.has_known_others
    }

    /// Records whether another member `is_known`, or was to an earlier run.
    pub fn note_others(&mut self, is_known: bool) {
        self.has_known_others |= is_known;
    }

    /// Records that peers are out of reach, although they may be running.
    pub(super) fn presume_running_peers(&mut self) {
        self.last_view = Some(with_running_peers(self.last_view.take()));
    }

    /// Whether `member` left before this run, and has not been active since.
    pub(super) fn has_left_earlier(&self, member: NameHash) -> bool {
        self.last_view
            .iter()
            .flat_map(|it| &it.left)
            .any(|it| it.hash() == member)
    }

    /// Drops the members that have come back from those that left earlier. Runs once per period.
    pub fn note_returns(&mut self, cx: &Context) {
        if let Some(view) = &mut self.last_view {
            view.left
                .retain(|it| !cx.table.is_active(it.hash()) || cx.has_announced_restart(it.hash()));
        }
    }
}

fn with_running_peers(view: Option<LastView>) -> LastView {
    LastView {
        peers: Peers::Running,
        ..view.unwrap_or_default()
    }
}
