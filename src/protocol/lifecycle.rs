//! How members enter and leave the cluster.
//!
//! A node joins through its [`seeds`] over TCP and receives the full table. The other side first probes any other
//! process that has the joiner's name. Nodes that start together admit each other ([`founding`]), and a node whose
//! clock is ahead is refused ([`refused_clock`]).
//!
//! A member answers the claims that others make about its name, if necessary by taking a new generation. If two
//! processes share a name, the one with the lower generation and node id yields it. A member departs by a graceful
//! leave, or an operator makes the cluster forget it. A node that has restarted or lost all members looks for the peers
//! that it knew.
//!
//! # Modules
//!
//! Each of these parts owns its state, and calls only those above it.
//!
//! | Module | Job |
//! |---|---|
//! | [`rejoin`] | Remembers the former cluster, searches for it, and saves it for the next run |
//! | [`address`] | Changes the advertised address |
//! | [`conflict`] | Tracks another process that runs under this node's name |
//! | [`admission`] | Decides on the join requests of other nodes |
//! | [`generation`] | Takes a later generation without a restart |
//! | [`join`] | Sends this node's join requests, and retries them |
//! | [`handover`] | Delays a departure until others have the local events |
//! | [`leave`] | Announces a leave or a restart |
//! | [`cluster_view`] | Decides whether the table is complete enough to answer queries from |
//! | [`forget`] | Removes a stopped member from the whole cluster |
//!
//! [`Lifecycle`] has no state besides these parts. Its methods run the steps that involve several of them, and the
//! longer ones have modules of their own:
//!
//! | Module | Job |
//! |---|---|
//! | [`claims`] | Answers the records and pings that others send under this node's name |
//! | [`member_joins`] | Decides when to join through a member instead of a seed |
//! | [`join_replies`] | Handles the admission or refusal of this node |
//!
//! # Terms
//!
//! A *run* lasts from one start of a node to its stop. A member is *listed* while the table has a record of it whose
//! retention has not ended. It is *missing* if the table neither lists it nor has its tombstone. These words describe
//! the peers that a node knows of outside its table:
//!
//! - A *saved* peer is one that a run passes to the next in its [`SavedState`](super::interface::saved::SavedState).
//! - A *cached* peer is one whose address this run keeps in the [`peer_cache`], in order to ping it. Saved members
//!   are cached at the start, and dead members when their retention ends. Each cached peer is stored or hidden.
//! - A *stored* peer is a cached peer that readers see, as dead with the rule `stored`. Saved members start as stored
//!   peers. So do the active members when a node drops its table after a long suspension.
//! - A *hidden* peer is a cached peer that is kept only for its address. A stored peer becomes hidden when it has
//!   been silent for the retention, or is renamed or forgotten.
//!
//! For example, A saves B and restarts. It caches B as a stored peer, and pings it. If B returns, the table lists it
//! and the cache drops it. If B stays silent for the retention, A hides it but keeps pinging it.
//!
//! *Remembered* is not a further state. [`Remembered`](crate::member::Remembered) is the type that describes any of
//! these peers, and [`Rejoin::remembered`] returns the cached peers that are missing and were not forgotten.
//!
//! *View* has two uses. The *last view* is what a run saves about its cluster. The *cluster view* says whether the
//! table is complete enough to answer queries from.
//!
//! Only this subsystem changes the node's [`RunState`](super::RunState) and generation.
//!
//! [`founding`]: join::founding
//! [`handover`]: leave::handover
//! [`peer_cache`]: rejoin::peer_cache
//! [`refused_clock`]: join::refused_clock

mod address;
mod admission;
mod claims;
mod cluster_view;
mod conflict;
mod forget;
mod generation;
mod join;
mod join_replies;
mod leave;
mod member_joins;
mod rejoin;
mod seeds;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::time::Duration;

use super::context::{Context, RunState};
use super::events::UserEvents;
use super::gossip::{Disseminator, Piggyback};
use super::interface::effects::{MetadataOutcome, StreamId};
use super::membership::Membership;
use super::probe::Prober;
use crate::member::{MetadataError, NameHash, NodeName, Remembered};
use crate::wire::{Join, Ping};
use address::OwnAddress;
use admission::Admissions;
use cluster_view::Views;
use conflict::Conflict;
use forget::{Removals, Remover};
use generation::Generations;
use join::Joins;
use leave::Leave;
use leave::handover::Handover;
use rejoin::Rejoin;

pub use admission::{check_generation, redirect_joiner};
pub use cluster_view::ClusterView;
pub use conflict::Rival;
pub use forget::Forgetting;
pub use join::JoinRoute;
pub use leave::{Departure, notify_successor};
pub use rejoin::active_peers;

// For the test of the table in `limits`.
#[cfg(test)]
pub use {
    admission::ADMISSIONS_MAX, admission::JOINS_PER_SECOND, forget::LIVENESS_CHECKS_MAX,
    forget::REMOVALS_MAX, rejoin::left_together::LEFT_TOGETHER_MAX,
    rejoin::peer_cache::ADDRESSES_MAX, seeds::JOIN_ADDRESSES_MAX,
};

/// Joins, admits, leaves and forgets.
#[derive(Clone, Debug)]
pub struct Lifecycle {
    pub rejoin: Rejoin,
    address: OwnAddress,
    pub conflict: Conflict,
    pub admissions: Admissions,
    pub generations: Generations,
    pub joins: Joins,
    pub handover: Handover,
    leave: Leave,
    pub views: Views,
    pub removals: Removals,
}

impl Lifecycle {
    /// Creates the state of a node that has not contacted anybody.
    pub fn new(cx: &Context) -> Self {
        Lifecycle {
            rejoin: Rejoin::new(cx),
            address: OwnAddress::default(),
            conflict: Conflict::default(),
            admissions: Admissions::new(),
            generations: Generations::default(),
            joins: Joins::new(cx),
            handover: Handover::default(),
            leave: Leave::default(),
            views: Views::new(cx),
            removals: Removals::default(),
        }
    }

    /// Refuses waiting joiners and abandons removals in progress.
    pub fn reset(&mut self, cx: &mut Context) {
        self.admissions.reset(cx);
        self.joins.held.reset(cx);
        self.removals.reset();
    }

    /// Rejoins through the seeds and the former `peers` after a long suspension.
    pub fn on_wake_up(&mut self, cx: &mut Context, peers: &[Remembered]) {
        self.rejoin.on_wake_up(cx, peers);
        self.joins.resume(cx, &self.rejoin);
    }

    /// Updates the state that is derived from the table. Runs after every command.
    pub fn review(&mut self, cx: &mut Context, membership: &Membership, events: &mut UserEvents) {
        let was_outsider = self.is_outsider(cx);
        self.rejoin.review(cx, membership, events, was_outsider);
        self.joins.review(cx, events);

        // The end of a search may have made this node ready.
        let is_outsider = self.is_outsider(cx);
        self.views
            .update(cx, membership, events, &self.rejoin, is_outsider);
    }

    /// Whether this node must not answer as a member, for example because it has not joined yet or has lost its name.
    pub fn is_outsider(&self, cx: &Context) -> bool {
        cluster_view::is_outsider(cx, &self.rejoin, &self.conflict, &self.joins)
    }

    /// Records that a ping addressed to this process has arrived.
    pub fn note_ping(&mut self, cx: &Context) {
        self.joins.clock.note_ping();
        // A node keeps its name against a clone of its disk only if its contact with the cluster was unbroken. A ping
        // counts as contact, like an ack: once the clone has taken this node's place in the peers' tables, this node
        // may get no ack for a while, although it was never away.
        self.generations.note_contact(cx);
    }

    /// Changes the advertised address and announces it.
    pub fn set_address(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        address: SocketAddr,
    ) -> Result<MetadataOutcome, MetadataError> {
        let outcome = self.address.set(cx, gossip, address)?;
        if outcome == MetadataOutcome::Changed {
            // A member tells its peers. A joiner repeats its join, which carries the new record.
            match cx.run_state {
                RunState::Ready => address::announce_address(cx, self.joins.seeds()),
                RunState::Joining => self.joins.resume(cx, &self.rejoin),
                RunState::Silent | RunState::Leaving => {}
            }
        }
        Ok(outcome)
    }

    /// Returns a join request if admission can proceed at once. Otherwise it has been answered or waits for a probe.
    #[must_use]
    pub fn on_join_request(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        stream: StreamId,
        request: Join,
    ) -> Option<Join> {
        let joiner = &request.record.record;
        let admissions = &mut self.admissions;
        if !admissions.screen(cx, &self.conflict, &self.address, stream, joiner) {
            return None;
        }
        if admission::is_contested(cx, joiner) {
            admissions.probe_holder(cx, piggyback, prober, stream, request);
            return None;
        }
        Some(request)
    }

    /// Records that this node has admitted a joiner, whose record is in the table.
    pub fn on_admitted(&mut self, cx: &mut Context, events: &mut UserEvents) {
        self.admissions.count(cx);
        self.rejoin.drop_obsolete_peers(cx);
        self.joins.on_join_served(cx, events);
    }

    /// Ends the [`handover`] if it can. Returns the departure to announce, and the timeout of the announcement.
    pub fn end_handover(
        &mut self,
        cx: &mut Context,
        events: &mut UserEvents,
    ) -> Option<(Departure, Duration)> {
        let is_outsider = self.is_outsider(cx);
        self.handover.end(cx, &self.rejoin, events, is_outsider)
    }

    /// Starts notifying members of a departure.
    pub fn depart(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        departure: Departure,
        timeout: Duration,
    ) {
        let has_begun = self
            .leave
            .begin(cx, &mut piggyback.gossip, departure, timeout);
        if has_begun {
            self.on_leave_round(cx, piggyback, prober);
        }
    }

    /// Repeats the announcement of the departure, or completes it.
    pub fn on_leave_round(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
    ) {
        let Self {
            joins,
            rejoin,
            handover,
            leave,
            ..
        } = self;
        leave.run_round(cx, piggyback, prober, joins, rejoin, handover);
    }

    /// Records that `member` has acknowledged `departure`.
    pub fn on_leave_ack(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
        departure: Departure,
    ) {
        let may_be_complete = self.leave.on_ack(cx, member, departure);
        if may_be_complete {
            self.on_leave_round(cx, piggyback, prober);
        }
    }

    /// Prepares a step of forgetting a member.
    pub fn remover<'a>(
        &'a mut self,
        piggyback: &'a mut Piggyback,
        prober: &'a mut Prober,
        membership: &'a mut Membership,
    ) -> Remover<'a> {
        Remover {
            removals: &mut self.removals,
            rejoin: &mut self.rejoin,
            seeds: self.joins.seeds(),
            view: self.views.current(),
            piggyback,
            prober,
            membership,
        }
    }

    /// The progress of forgetting `name`.
    pub fn forgetting(&self, cx: &Context, name: &NodeName) -> Forgetting {
        let view = self.views.current();
        self.removals.progress(cx, &self.rejoin, view, name)
    }
}

/// Ends the joining state.
pub fn become_ready(cx: &mut Context, events: &mut UserEvents) {
    if cx.run_state == RunState::Joining {
        events.on_ready();
        cx.run_state = RunState::Ready;
    }
}

/// Whether another member has sent `ping` to any run of this node's name.
fn is_for_own_name(cx: &Context, ping: &Ping) -> bool {
    ping.target.member == cx.local.hash && ping.sender.member != cx.local.hash
}
