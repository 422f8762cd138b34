//! Decides how authoritative a snapshot is for lookups of services and members.
//!
//! A client keeps its last list after an error, but drops all backends after an empty answer. A node therefore asks two
//! questions:
//!
//! - [`may_answer`](Snapshot::may_answer): is the table fit to report what it contains?
//! - [`may_deny`](Snapshot::may_deny): is it so complete that whatever it lacks does not exist?
//!
//! Both depend on the node's `ClusterView`. A node in contact with its cluster (`Whole`) may answer, and usually deny.
//! One that is cut off (`Alone`) may only answer. One that is still looking for its cluster, or is no member, may do
//! neither.
//!
//! A leaving node still answers. It keeps the rows from [before its leave](Snapshot::rows_before_leave), so that the
//! removal of its own instances does not empty a lookup.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::doubts::Doubts;
use super::{MemberView, Readiness, Snapshot};
use crate::member::{NodeName, Status};
use crate::protocol::ClusterView;

/// The facts, besides the table, that decide which lookups a snapshot can answer.
#[derive(Clone, Default, Debug)]
pub(crate) struct Authority {
    /// The completeness of the table before the node began to leave or restart. `None` once the node has stopped and
    /// its table is outdated.
    pub(in crate::node) view_while_leaving: Option<ClusterView>,
    /// Whether the table lacks a peer that may be restarting.
    pub(crate) awaits_restarts: bool,
    /// The members that were removed from the cluster, if the node is cut off. Any other member that its table lacks
    /// may still be running.
    pub(in crate::node) forgotten: Vec<NodeName>,
    /// The unreachable members that may still be running. Their instances are offered as a last resort.
    pub(crate) doubts: Doubts,
    /// Present once a leave has begun.
    pub(crate) leave: Option<Arc<LeaveStart>>,
    /// Whether the node has stopped, and its process is about to exit.
    pub(crate) awaits_exit: bool,
}

/// The state at the start of this node's leave.
#[derive(Debug)]
pub(crate) struct LeaveStart {
    /// The rows of this node and its alive peers at that time. The peers are kept because they may leave along with it.
    rows: Vec<MemberView>,
    /// The period from the start to the timeout.
    pub(crate) period: Range<Instant>,
}

impl LeaveStart {
    /// `latest` must still list this node's instances, which the leave removes.
    pub(in crate::node) fn new(latest: &Snapshot, timeout: Duration) -> Self {
        let rows = latest
            .members
            .iter()
            .filter(|row| row.local || row.status == Status::Alive);
        let now = Instant::now();
        LeaveStart {
            rows: rows.cloned().collect(),
            period: now..now.checked_add(timeout).unwrap_or(now),
        }
    }
}

impl Snapshot {
    /// Whether the node answers lookups at all. Unlike [`is_serving`](Self::is_serving), this stays
    /// true while it departs.
    pub(crate) fn may_answer(&self) -> bool {
        matches!(self.lookup_view(), ClusterView::Alone | ClusterView::Whole)
    }

    /// Whether the node may say that a service or a member does not exist. A restarting peer, or a member whose
    /// metadata is overdue, could have the instances in question.
    pub(crate) fn may_deny(&self) -> bool {
        self.lookup_view() == ClusterView::Whole
            && !self.authority.awaits_restarts
            && self.overdue_members().next().is_none()
    }

    /// The former rows of this node and of the peers that have left since its leave began. `None` before a leave.
    pub(crate) fn rows_before_leave(&self) -> Option<Vec<MemberView>> {
        let has_left = |row: &MemberView| {
            let current = self.member(row.name.as_str());
            current.is_some_and(|current| current.status == Status::Left)
        };

        let rows = self.authority.leave.as_ref()?.rows.iter();
        Some(
            rows.filter(|row| row.local || has_left(row))
                .cloned()
                .collect(),
        )
    }

    /// The cluster view that applies to lookups. [`view`](Self::view) calls a leaving node an outsider at once,
    /// whereas this keeps the view from before the leave until the node has stopped.
    fn lookup_view(&self) -> ClusterView {
        match self.node.readiness {
            Readiness::Leaving => self
                .authority
                .view_while_leaving
                .unwrap_or(ClusterView::Outsider),
            _ => self.view(),
        }
    }
}
