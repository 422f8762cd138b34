//! Decides which lookups a snapshot can answer.
//!
//! Large metadata arrives shortly after the news of its member. Until then, a restarted member is listed with
//! its previous tags and instances. A new member's metadata is overdue after two probe periods. The node then
//! denies nothing until it arrives or the member is dead, and `rumord doctor` names the member.
//!
//! Any agent avoids empty results while it waits for a restarting peer, or for a new member's overdue tags and
//! instances.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::doubts::Doubts;
use super::{MemberView, Readiness, Snapshot};
use crate::member::{NodeName, Status};
use crate::protocol::ClusterView;

/// The facts that decide how far a snapshot can be trusted.
#[derive(Clone, Default, Debug)]
pub(crate) struct Authority {
    /// The view by which a departing node answers lookups, until its table is outdated.
    pub(in crate::node) lookup_view: Option<ClusterView>,
    /// Whether the table lacks a peer that may be restarting.
    pub(crate) awaits_restarts: bool,
    /// The members that a node which is alone knows to be gone, unlike the others that it does not list.
    pub(in crate::node) forgotten: Vec<NodeName>,
    pub(crate) doubts: Doubts,
    /// Present once a leave has begun.
    pub(crate) leave: Option<Arc<Leave>>,
    /// Whether the node has stopped, and its process is about to exit.
    pub(crate) awaits_exit: bool,
}

/// The start of this node's leave.
#[derive(Debug)]
pub(crate) struct Leave {
    /// The rows of this node and its alive peers at that time.
    rows: Vec<MemberView>,
    /// The period from the start to the timeout.
    pub(crate) period: Range<Instant>,
}

impl Leave {
    /// Takes the `latest` snapshot from before the leave withdraws anything.
    pub(in crate::node) fn begin(latest: &Snapshot, timeout: Duration) -> Self {
        let rows = latest
            .members
            .iter()
            .filter(|row| row.local || row.status == Status::Alive);
        let now = Instant::now();
        Leave {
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

    /// Whether the node may say that a service or a member does not exist. It must have the whole table,
    /// and await neither a restarting peer nor overdue metadata.
    pub(crate) fn may_deny(&self) -> bool {
        self.lookup_view() == ClusterView::Whole
            && !self.authority.awaits_restarts
            && self.overdue_members().next().is_none()
    }

    /// The former rows of this node and of the peers that leave with it, once its leave has begun.
    pub(crate) fn withdrawn(&self) -> Option<Vec<MemberView>> {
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

    fn lookup_view(&self) -> ClusterView {
        match self.node.readiness {
            Readiness::Leaving => self.authority.lookup_view.unwrap_or(ClusterView::Outsider),
            _ => self.view(),
        }
    }
}
