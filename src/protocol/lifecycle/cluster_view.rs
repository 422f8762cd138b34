//! Decides what this node may claim about its cluster. `docs/reference/isolation.md` has the same table.
//!
//! In these cases, a node trusts its own view, even if its former peers run again out of its reach:
//!
//! - It knows why each peer is gone. The peer left, died with witnesses, exited, did not return from an
//!   announced restart, or was ephemeral and has been forgotten. If the node then restarts and its join
//!   addresses do not answer, it is alone again.
//! - It has restarted and reached any member, and its missing peers are ephemeral members whose retention has
//!   passed since that start.
//! - It had only one peer, and has lost it.
//! - It has been in contact with a new member for 30 s. The two then count as one side of a partition.
//!
//! A node without peers or join addresses searches when a former cluster probes it. If the probes continue but
//! no join follows, as when TCP is blocked, it is alone until at most a minute after the last one. Its view can
//! be whole between the first two probes. It disregards probes for a forgotten member of its name, unless their
//! sender is still trying a join address or runs 0.7.0 or earlier.

use super::Lifecycle;
use crate::protocol::context::{Context, Life};
use crate::protocol::events::UserEvents;
use crate::protocol::membership::Membership;
use crate::protocol::outbox::{EventKind, Evidence};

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

    /// Updates the view. Runs after every command.
    pub fn review(&mut self, cx: &mut Context, membership: &Membership, events: &mut UserEvents) {
        // A node that leaves keeps the keys that it had.
        if cx.life != Life::Leaving {
            self.advance_search(cx, membership, events);
            self.has_table = cx.life == Life::Ready && self.search.is_none();
        }

        self.review_restarts(cx);
        self.note_others(!cx.is_alone());
        self.is_new_member = cx.life == Life::Joining && events.is_new_member();

        let view = self.decide_view(cx, membership);
        if cx.life != Life::Leaving {
            self.lookup_view = view;
        }
        events.set_alone(view == ClusterView::Alone);

        let previous = std::mem::replace(&mut self.view, view);
        if previous == view || view == ClusterView::Outsider {
            return;
        }
        cx.table.note_seen_change();

        let rule = match (previous, view) {
            (_, ClusterView::Alone) => Some("contact-lost"),
            (ClusterView::Alone, ClusterView::Whole) => Some("contact-regained"),
            _ => None,
        };
        if let Some(rule) = rule {
            let evidence = Evidence::new(rule, cx.now.since(membership.last_contact()));
            cx.emit(cx.own_event(EventKind::Isolated, None, Some(evidence)));
        }
    }

    fn decide_view(&self, cx: &Context, membership: &Membership) -> ClusterView {
        match &self.search {
            _ if self.is_outsider(cx) => ClusterView::Outsider,
            Some(search) if !search.is_overdue() => ClusterView::Searching,
            Some(_) => ClusterView::Alone,
            None if membership.is_isolated() => ClusterView::Alone,
            None => ClusterView::Whole,
        }
    }

    /// Whether this node must not answer as a member.
    ///
    /// A former member answers before its admission, unless it is refused or has a winning rival. It stays in
    /// [`Life::Joining`] meanwhile, so that a copy of its disk cannot outrank the original.
    pub(super) fn is_outsider(&self, cx: &Context) -> bool {
        match cx.life {
            Life::Ready => self.is_clock_ahead(cx),
            Life::Joining => {
                self.last_view.is_none()
                    || self.search.is_none()
                    || self.refused_clock.at_latest_join
                    || self.seeds.all_refuse()
                    || self.rival(cx).is_some_and(|rival| rival.prevails)
            }
            Life::Silent | Life::Leaving | Life::Forgotten => true,
        }
    }
}
