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
//! - It has restarted and met a former peer, and the missing peers do not outnumber the members, or have done so for
//!   three minutes.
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
//! The view is decided after every command, and the simulator's swarm checks it throughout a run.
//!
//! Hosts that restart without the rest of their cluster have these views, and a further restart begins their wait again:
//!
//! | The hosts that start | Their view |
//! |---|---|
//! | Two of five, while the other three are out of reach or still off | Alone, until a third host joins, one of the three is forgotten, or three minutes have passed |
//! | At least two, and at least half of the cluster | Whole within seconds |
//! | Fewer, but one of them has seen the rest leave or die | Whole within seconds |
//!
//! An agent without saved members ends the wait 30 s after it joins such hosts, because it does not know who is
//! missing.

use super::Lifecycle;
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

impl Lifecycle {
    /// The view as of the end of the last command.
    pub fn view(&self) -> ClusterView {
        self.view
    }

    /// The view by which lookups are answered. A departing node keeps the one that it had.
    pub fn lookup_view(&self) -> ClusterView {
        self.lookup_view
    }

    /// Updates the view, and the other state that is derived from the table. Runs after every command.
    pub fn review(&mut self, cx: &mut Context, membership: &Membership, events: &mut UserEvents) {
        // A departing node is no longer ready. It keeps `has_table`, so that it does not give up its ring keys.
        if cx.run_state != RunState::Leaving {
            self.advance_search(cx, membership, events);
            self.has_table = cx.run_state == RunState::Ready && self.search.is_none();
        }
        self.prune_awaited_restarts(cx);

        // The saved state and the next join request need these.
        self.note_others(!cx.is_alone());
        self.is_new_member = cx.run_state == RunState::Joining && events.is_new_member();

        self.update_view(cx, membership, events);
    }

    /// Sets the current view, and reports the start and the end of an isolation.
    fn update_view(&mut self, cx: &mut Context, membership: &Membership, events: &mut UserEvents) {
        let view = self.decide_view(cx, membership);
        if cx.run_state != RunState::Leaving {
            self.lookup_view = view;
        }
        events.set_alone(view == ClusterView::Alone);

        let previous = std::mem::replace(&mut self.view, view);
        if previous == view || view == ClusterView::Outsider {
            return;
        }
        cx.table.note_seen_change();

        let rule = match (previous, view) {
            (_, ClusterView::Alone) => "contact-lost",
            (ClusterView::Alone, ClusterView::Whole) => "contact-regained",
            _ => return,
        };
        let evidence = Evidence::new(rule, cx.now.since(membership.last_contact()));
        cx.emit(cx.own_event(EventKind::Isolated, None, Some(evidence)));
    }

    fn decide_view(&self, cx: &Context, membership: &Membership) -> ClusterView {
        if self.is_outsider(cx) {
            return ClusterView::Outsider;
        }

        match &self.search {
            Some(search) if !search.is_overdue() => ClusterView::Searching,
            Some(_) => ClusterView::Alone,
            None if membership.is_isolated() => ClusterView::Alone,
            None => ClusterView::Whole,
        }
    }

    /// Whether this node must not answer as a member.
    pub(super) fn is_outsider(&self, cx: &Context) -> bool {
        match cx.run_state {
            RunState::Ready => self.is_clock_ahead(cx),
            RunState::Joining => !self.answers_before_admission(cx),
            RunState::Silent | RunState::Leaving => true,
        }
    }

    /// Whether a joining node already answers as a member. A former member does so while it searches for its cluster,
    /// unless it is refused or another process has won its name.
    ///
    /// It stays in [`RunState::Joining`] meanwhile, because it may have started from a copy of a running member's disk.
    /// As a ready node, it would spread its later generation and take the name from the original.
    fn answers_before_admission(&self, cx: &Context) -> bool {
        let is_former_member = self.last_view.is_some();
        if !is_former_member || self.search.is_none() {
            return false;
        }

        let is_refused = self.refused_clock.at_latest_join || self.seeds.all_refuse();
        let has_lost_name = self.rival(cx).is_some_and(|rival| rival.prevails);
        !is_refused && !has_lost_name
    }
}
