//! Decides whether this node's member table is complete enough to answer queries from.
//!
//! The result is a [`ClusterView`]. A node that is not a member is an *outsider*. A member that does not have its
//! cluster's table yet, as after a restart, is *searching*. It is *alone* once that search is overdue, or if it has
//! lost contact with all peers. Otherwise its view is *whole*. `docs/reference/isolation.md` says what an agent
//! answers in each view.
//!
//! # Missing peers
//!
//! In these cases the view is whole, even if former peers are running out of the node's reach:
//!
//! - The node knows why each peer is gone. The peer left, died with witnesses, exited, did not return from an
//!   announced restart, or was ephemeral and has been forgotten. If the node then restarts and its join
//!   addresses do not answer, it is alone again.
//! - It has restarted and reached any member, and its missing peers are ephemeral members whose retention has
//!   passed since that start.
//! - It has restarted and met a former peer, and the missing peers do not outnumber the members. If they do, the view
//!   becomes whole after three minutes.
//! - It had only one peer, and has lost it.
//! - It has been in contact with a new member for 30 s. The two then count as one side of a partition.
//!
//! # Probes from a former cluster
//!
//! A node without peers or join addresses is a cluster of one, so its view is whole. A probe from a former cluster
//! shows that there is a table to fetch, and starts a search. If the probes continue but no join follows, as when
//! TCP is blocked, the node is alone until at most a minute after the last one. A single probe does not prolong
//! the search, so the view can be whole again before the second.
//!
//! A probe for a forgotten member of this node's name starts no search, because the host may have been reused. It
//! does start one if its sender is still trying a join address.
//!
//! # When it is decided
//!
//! The view is decided after every command, and the simulator's randomized tests check it throughout a run.
//!
//! # Partial restarts
//!
//! Hosts that restart without the rest of their cluster have these views. Each restart begins their wait again.
//!
//! | The hosts that start | Their view |
//! |---|---|
//! | Two of five, while the other three are out of reach or still off | Alone, until a third host joins, one of the three is forgotten, or three minutes have passed |
//! | At least two, and at least half of the cluster | Whole within seconds |
//! | Fewer, but one of them has seen the rest leave or die | Whole within seconds |
//!
//! An agent without saved members ends the wait 30 s after it joins such hosts, because it does not know who is
//! missing.

use super::conflict::Conflict;
use super::join::Joins;
use super::rejoin::Rejoin;
use crate::protocol::context::{Context, RunState};
use crate::protocol::events::UserEvents;
use crate::protocol::interface::effects::{EventKind, Evidence};
use crate::protocol::membership::Membership;

/// The completeness of a node's member table, which decides the queries that the node answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterView {
    /// The node is not a member: it has never joined, was refused, has lost its name or is leaving.
    Outsider,
    /// The node expects the table of its cluster within seconds.
    Searching,
    /// The node cannot reach its cluster, whose members may still be running. It can say what it
    /// knows, but not that something does not exist.
    Alone,
    /// The node is in contact with its cluster, or knows why its peers are silent.
    Whole,
}

/// The cluster view as of the end of the last command.
#[derive(Clone, Debug)]
pub struct Views {
    current: ClusterView,
    for_lookups: ClusterView,
}

impl Views {
    pub(super) fn new(cx: &Context) -> Self {
        let view = match cx.run_state {
            RunState::Ready => ClusterView::Whole,
            _ => ClusterView::Outsider,
        };
        Views {
            current: view,
            for_lookups: view,
        }
    }

    pub fn current(&self) -> ClusterView {
        self.current
    }

    /// The view by which lookups are answered. A departing node keeps the one that it had, because it answers lookups
    /// until it exits.
    pub fn for_lookups(&self) -> ClusterView {
        self.for_lookups
    }

    /// Sets the current view, and reports the start and the end of an isolation.
    pub(super) fn update(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        events: &mut UserEvents,
        rejoin: &Rejoin,
        is_outsider: bool,
    ) {
        let view = if is_outsider {
            ClusterView::Outsider
        } else {
            member_view(membership, rejoin)
        };
        if cx.run_state != RunState::Leaving {
            self.for_lookups = view;
        }
        // A node that is still joining holds back its user events, unless it is alone.
        events.set_alone(view == ClusterView::Alone);

        let previous = std::mem::replace(&mut self.current, view);
        if previous == view || view == ClusterView::Outsider {
            return;
        }

        // Readers see the view along with the table, so they need a new revision.
        cx.table.note_seen_change();

        let rule = match (previous, view) {
            (_, ClusterView::Alone) => "contact-lost",
            (ClusterView::Alone, ClusterView::Whole) => "contact-regained",
            _ => return,
        };
        let evidence = Evidence::new(rule, cx.now.since(membership.last_contact()));
        cx.emit(cx.own_event(EventKind::Isolated, None, Some(evidence)));
    }
}

/// The view of a node that is not an outsider.
fn member_view(membership: &Membership, rejoin: &Rejoin) -> ClusterView {
    if rejoin.search.is_overdue() {
        ClusterView::Alone
    } else if rejoin.search.is_active() {
        ClusterView::Searching
    } else if membership.is_isolated() {
        ClusterView::Alone
    } else {
        ClusterView::Whole
    }
}

/// Whether this node must not answer as a member.
pub(super) fn is_outsider(
    cx: &Context,
    rejoin: &Rejoin,
    conflict: &Conflict,
    joins: &Joins,
) -> bool {
    match cx.run_state {
        // A ready node is a member, unless the cluster refuses it because its clock is ahead.
        RunState::Ready => joins.clock.is_ahead(cx),
        // A former member already answers while it searches for its cluster. It is not ready meanwhile, because it may
        // have started from a copy of a running member's disk. As a ready node, it would spread its later generation
        // and take the name from the original.
        RunState::Joining => {
            let is_returning = rejoin.history.was_member() && rejoin.search.is_active();
            !is_returning || joins.is_refused() || conflict.has_winning_rival()
        }
        RunState::Silent | RunState::Leaving => true,
    }
}
