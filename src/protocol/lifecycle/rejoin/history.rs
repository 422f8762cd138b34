//! Keeps what this node knew of its cluster before its latest search: whether it was a member, whether its peers were
//! running, and which of them had left.
//!
//! A node *searches* for its cluster after a restart or a long suspension. The *last view* is what the previous run
//! saved about that cluster.

use crate::member::{NameHash, NodeName, Remembered, Status};
use crate::protocol::context::Context;
use crate::protocol::interface::saved::{LastView, PeerRole, Peers};

/// The maximum number of members that are saved after their leave. The latest stay. It only bounds the saved state.
pub(super) const LEFT_MAX: usize = 256;

/// The past of this node's membership.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Whether the other members were running or gone, or there were none. `None` if this node was not a member.
    peers: Option<Peers>,
    /// The members that left before this run and have not been active since, the latest first.
    left: Vec<NodeName>,
    /// The forgotten members whose addresses the previous run still pinged, in case they were only cut off.
    forgotten: Vec<Remembered>,
    has_known_others: bool,
}

impl History {
    /// Adopts the last view of the previous run.
    pub(super) fn restore(&mut self, view: &LastView) {
        self.peers = Some(view.peers);
        self.left = view.names(PeerRole::Left);
        self.forgotten = view.seen(PeerRole::Forgotten);
    }

    /// The view to save if this run has not found its cluster: the restored one, plus the members that have left in
    /// this run. The next run would otherwise take those for newcomers.
    pub(super) fn inherited_view(&self, cx: &Context) -> Option<LastView> {
        let mut view = LastView {
            peers: self.peers?,
            records: Vec::new(),
        };

        let mut left = self.left.clone();
        for (member, entry) in cx.table.iter() {
            let has_left = entry.is_shown() && entry.shown_status() == Status::Left;
            if has_left && member != cx.local.hash && !left.contains(&entry.record.name) {
                left.insert(0, entry.record.name.clone());
            }
        }

        view.add(PeerRole::Left, left.into_iter().take(LEFT_MAX));
        view.add_seen(PeerRole::Forgotten, self.forgotten.iter().cloned());
        Some(view)
    }

    /// Whether this node was a member before its latest search.
    pub fn was_member(&self) -> bool {
        self.peers.is_some()
    }

    /// The state of the other members at that time.
    pub(super) fn peers(&self) -> Peers {
        self.peers.unwrap_or(Peers::None)
    }

    /// Records that peers are out of reach, although they may be running.
    pub(super) fn presume_running_peers(&mut self) {
        self.peers = Some(Peers::Running);
    }

    /// The members that left before this run, and have not been active since.
    pub(super) fn left_earlier(&self) -> impl Iterator<Item = NameHash> {
        self.left.iter().map(NodeName::hash)
    }

    /// Whether `member` left before this run, and has not been active since.
    pub fn has_left_earlier(&self, member: NameHash) -> bool {
        self.left_earlier().any(|left| left == member)
    }

    /// Stops counting members as having left earlier once they are back. Runs once per period.
    pub fn note_returns(&mut self, cx: &Context) {
        // A Kubernetes pod announces a restart even when it is removed for good, so a member that has announced one
        // does not count as back.
        let is_back = |member| cx.table.is_active(member) && !cx.has_announced_restart(member);
        self.left.retain(|name| !is_back(name.hash()));
    }

    /// Whether this run or an earlier one has listed another member.
    pub fn has_known_others(&self) -> bool {
        self.has_known_others
    }

    /// Records that this run or an earlier one has listed another member, if `is_known`. That is never unset.
    pub fn note_others(&mut self, is_known: bool) {
        self.has_known_others |= is_known;
    }
}
