//! Decides which lookups a snapshot can answer.
//!
//! [`Snapshot`] is public and exhaustive, so the facts that it has no field for are shared beside it.
//!
//! Large metadata arrives shortly after the news of its member. Until then, a restarted member is listed with
//! its previous tags and instances. A new member's metadata is overdue after two probe periods. The node then
//! denies nothing until it arrives or the member is dead, and `rumord doctor` names the member.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::doubts::Doubts;
use super::{MemberView, Readiness, Snapshot};
use crate::member::{NodeName, Status};
use crate::node::error::StopCause;
use crate::protocol::{ClusterView, Node};

/// The publisher's knowledge of how far its snapshots can be trusted.
#[derive(Clone, Default)]
pub(crate) struct Authority(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The view of a departing node, until its table is outdated.
    lookup_view: Option<ClusterView>,
    /// The index of the last snapshot that lacked a restarting peer.
    partial_until: Option<u64>,
    ends_with_process: bool,
    /// The rows of this node and its alive peers, as they were before its leave.
    before_leave: Option<Vec<MemberView>>,
    /// Empty unless the node is alone.
    forgotten: Arc<[NodeName]>,
    /// The members that are in doubt in the latest snapshot.
    doubts: Doubts,
    /// The period from the start of the leave to its timeout.
    leave_period: Option<Range<Instant>>,
}

impl Authority {
    /// Must be called before the snapshot of `core` with this `index` is published.
    pub(in crate::node) fn update(&self, core: &Node, index: u64) {
        let mut state = self.lock();
        state.lookup_view = Some(core.lookup_view());
        if core.awaits_restarts() {
            state.partial_until = Some(index);
        }
        state.forgotten = match core.view() {
            ClusterView::Alone => core.forgotten_members().cloned().collect(),
            _ => Arc::default(),
        };
    }

    /// Sets the `doubts` of the snapshot that `store` publishes, so that no reader gets one without the other.
    pub(in crate::node) fn publish<T>(&self, doubts: &Doubts, store: impl FnOnce() -> T) -> T {
        let mut state = self.lock();
        state.doubts = Arc::clone(doubts);
        store()
    }

    /// The latest snapshot, which `load` must return, with its doubts.
    pub(crate) fn read(&self, load: impl FnOnce() -> Arc<Snapshot>) -> (Arc<Snapshot>, Doubts) {
        let state = self.lock();
        (load(), Arc::clone(&state.doubts))
    }

    /// Must be called with the `latest` snapshot before a leave withdraws anything.
    pub(in crate::node) fn begin_leave(&self, latest: &Snapshot, timeout: Duration) {
        let rows = latest
            .members
            .iter()
            .filter(|row| row.local || row.status == Status::Alive);
        let mut state = self.lock();
        state
            .before_leave
            .get_or_insert_with(|| rows.cloned().collect());

        let now = Instant::now();
        state
            .leave_period
            .get_or_insert(now..now.checked_add(timeout).unwrap_or(now));
    }

    /// Must be called before the last snapshot is published.
    pub(in crate::node) fn close(&self, cause: &StopCause) {
        let mut state = self.lock();
        if !state.ends_with_process || *cause != StopCause::Departed {
            state.lookup_view = None;
        }
    }

    /// Declares that the process exits once the node has departed, so that its last table stays usable.
    #[cfg(feature = "daemon")]
    pub(crate) fn last_until_exit(&self) {
        self.lock().ends_with_process = true;
    }

    /// Whether the last table stays usable after the node has departed.
    #[cfg(feature = "status")]
    pub(crate) fn lasts_until_exit(&self) -> bool {
        self.lock().ends_with_process
    }

    #[cfg(feature = "daemon")]
    pub(crate) fn leave_period(&self) -> Option<Range<Instant>> {
        self.lock().leave_period.clone()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether `snapshot` answers lookups at all.
    #[cfg(feature = "status")]
    pub(crate) fn may_answer(&self, snapshot: &Snapshot) -> bool {
        matches!(self.view(snapshot), ClusterView::Alone | ClusterView::Whole)
    }

    /// Whether `snapshot` may say that a service or a member does not exist. It must have the whole table,
    /// and await neither a restarting peer nor overdue metadata.
    pub(crate) fn may_deny(&self, snapshot: &Snapshot) -> bool {
        self.view(snapshot) == ClusterView::Whole
            && !self.awaits_restarts(snapshot)
            && snapshot.overdue_members().next().is_none()
    }

    /// Whether `snapshot` lacks a peer that may be restarting.
    pub(crate) fn awaits_restarts(&self, snapshot: &Snapshot) -> bool {
        Some(snapshot.index) <= self.lock().partial_until
    }

    /// The former rows of this node and of the peers that leave with it, once its leave has begun.
    #[cfg(feature = "status")]
    pub(crate) fn withdrawn(&self, latest: &Snapshot) -> Option<Vec<MemberView>> {
        let has_left = |row: &MemberView| {
            let current = latest.member(row.name.as_str());
            current.is_some_and(|current| current.status == Status::Left)
        };

        let state = self.lock();
        let rows = state.before_leave.as_ref()?.iter();
        Some(
            rows.filter(|row| row.local || has_left(row))
                .cloned()
                .collect(),
        )
    }

    /// The members that a node which is alone knows to be gone, unlike the others that it does not list.
    pub(crate) fn forgotten(&self) -> Arc<[NodeName]> {
        Arc::clone(&self.lock().forgotten)
    }

    fn view(&self, snapshot: &Snapshot) -> ClusterView {
        match snapshot.node.readiness {
            Readiness::Leaving => self.lock().lookup_view.unwrap_or(ClusterView::Outsider),
            _ => snapshot.view(),
        }
    }
}
