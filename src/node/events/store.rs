//! The interface between a node and its persistent storage.
//!
//! A *generation* is a number that identifies one run of a node. An event's *origin* is the member that published it,
//! and numbers its events anew in each generation. A *mark* is the highest sequence number seen from one origin; the
//! store drops anything up to it as a duplicate. An event's *key* is its client's idempotency key, and its *uid* is
//! that key, or else its origin and number.

use std::io;
use std::sync::Arc;

use arc_swap::ArcSwap;
use thiserror::Error;
use tokio::sync::{mpsc, oneshot};

use super::backlog::Place;
use super::log::{EventLog, LogEntry, Logged};
use crate::member::{
    Delivery, EventKey, EventName, EventRange, EventRef, Generation, Keyring, NodeName, Uid,
    UserEvent,
};
use crate::node::snapshot::{Remembered, Snapshot, StoreCondition};
use crate::protocol::{EventMark, LastRun, Renumbering, StoredAges};

/// Persists a node's state and orders its log. A user event is logged and broadcast only once it is
/// durable.
///
/// Methods are called from the protocol task. Only those whose names begin with `persist` may
/// block. The default methods are those of a store that keeps nothing.
pub trait Store: Send + Sync {
    /// Whether this store has chosen the node's generation, which is then durable and larger than every earlier one.
    fn assigns_generation(&self) -> bool {
        false
    }

    /// Returns the state saved by earlier runs. Called once, before anything is sent.
    fn load(&self) -> Restored {
        Restored::default()
    }

    /// Starts persisting the log and the member snapshot in `kept`.
    fn follow(&self, kept: Kept);

    /// Signals that the log has new entries.
    fn wake(&self) {}

    /// Accepts a local event: assigns its sequence number, persists it, logs it, reports it as
    /// [`Durable::Own`] and then replies. A failure must leave no trace of the event.
    fn accept(&self, offer: Offer);

    /// Persists received events in order, logs each unless its uid is already logged, and reports
    /// them as [`Durable::Received`].
    fn receive(&self, arrivals: Vec<Arrival>);

    /// Takes the received events that were not logged because their keys belong to different events. The node tells
    /// their origins, which must not report them as delivered. Called before each [`Durable::Received`] takes effect.
    /// Include the at-least-once ones in [`Restored::gaps`] of later runs.
    fn take_rejected(&self) -> Vec<EventRef> {
        Vec::new()
    }

    /// Records the current time as the member's first start, for [`Restored::ages`]. Called at
    /// every start until the node has known another member.
    fn record_first_start(&self) {}

    /// Records that a member has accepted this run's generation, so that no later run may take a lower
    /// one. Returns false if the node should call again.
    fn record_acceptance(&self) -> bool {
        true
    }

    /// Records that other members have the local events up to `upto`.
    fn record_handover(&self, _upto: EventRef) {}

    /// Records the node's cluster, its join list and whether it has left. Save them together with the members.
    fn record_last_run(&self, _run: &LastRun) {}

    /// Reads events that a peer needs and the node no longer holds in memory.
    ///
    /// Reply with the retained events of each range in sequence order. Always include the first
    /// retained event of every range; the rest may be cut off at about 1 MiB in total. Drop `reply`
    /// if the read fails, because an empty reply tells the peer that the events have expired.
    fn read_events(&self, _ranges: Vec<EventRange>, reply: oneshot::Sender<Vec<Arc<UserEvent>>>) {
        // An error means that the node has stopped.
        let _ = reply.send(Vec::new());
    }

    /// Makes `generation` durable before it returns.
    ///
    /// # Errors
    /// The storage error. The node logs it and continues with the new generation, which the next
    /// start may have to raise again.
    fn persist_generation(&self, generation: Generation) -> io::Result<()>;

    /// Replaces [`Store::persist_generation`] after a virtual machine was reverted to a snapshot, so that the node has
    /// reused sequence numbers. In the same write, gives the affected events their new generation and numbers, and
    /// moves the mark of their old generation back before them.
    ///
    /// # Errors
    /// As for `persist_generation`.
    fn persist_renumbering(&self, renumbering: &Renumbering) -> io::Result<()> {
        self.persist_generation(renumbering.next_generation())
    }

    /// Makes the keyring durable before it returns, readable only by this process's user.
    ///
    /// # Errors
    /// The storage error. The node logs it and continues with the new keyring.
    fn persist_keyring(&self, _ring: &Keyring) -> io::Result<()> {
        Ok(())
    }

    /// Finishes a write that [`Store::persist_keyring`] has left pending. Sends on `saved` once the keyring
    /// is durable, and drops it on failure. A key change waits for this before it is acknowledged.
    fn flush_keyring(&self, saved: oneshot::Sender<()>) {
        let _ = saved.send(());
    }

    /// The store's current health.
    fn condition(&self) -> StoreCondition {
        StoreCondition::default()
    }
}

/// An event as submitted by a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Draft {
    /// The delivery guarantee.
    pub delivery: Delivery,
    /// The client's idempotency key. Events with the same key are one event, whichever nodes
    /// accepted them.
    pub key: Option<EventKey>,
    /// The event name.
    pub name: EventName,
    /// The publisher's data, which the cluster does not interpret.
    pub payload: Vec<u8>,
}

impl Draft {
    /// Completes the draft with its origin, sequence number and timestamp.
    #[must_use]
    pub fn into_event(
        self,
        origin: NodeName,
        generation: Generation,
        sequence: u64,
        unix_ms: u64,
    ) -> UserEvent {
        UserEvent {
            origin,
            generation,
            delivery: self.delivery,
            sequence,
            key: self.key,
            unix_ms,
            name: self.name,
            payload: self.payload,
        }
    }
}

/// A request to accept an event.
#[derive(Debug)]
pub struct Offer {
    /// The event.
    pub draft: Draft,
    /// The event's slot in the backlog.
    pub place: Place,
    /// Receives the result.
    pub reply: oneshot::Sender<Result<Accepted, AcceptError>>,
}

/// The identity of an accepted event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Accepted {
    /// The event's id in this node's log.
    pub id: u64,
    /// The cluster-wide identity used for deduplication.
    pub uid: Uid,
    /// The member that accepted the event. This is another member if the same key arrived from
    /// there first.
    pub origin: NodeName,
    /// The origin's generation.
    pub generation: Generation,
    /// The sequence number within that generation.
    pub sequence: u64,
}

impl Accepted {
    /// Describes `event`, logged under `id`.
    #[must_use]
    pub fn new(id: u64, event: &UserEvent) -> Self {
        Accepted {
            id,
            uid: event.uid(),
            origin: event.origin.clone(),
            generation: event.generation,
            sequence: event.sequence,
        }
    }
}

/// The reason why an event was rejected. Nothing was stored.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AcceptError {
    /// The idempotency key belongs to a different event.
    #[error("this key was used for another event; take a new key for a new event")]
    KeyReused,
    /// The store is overloaded.
    #[error("too many events are being stored; send this one again in a second")]
    Busy,
    /// The write failed.
    #[error("the event cannot be stored ({0}); see the log of the agent, and send it again then")]
    Failed(String),
}

/// An item received from the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Arrival {
    /// An event.
    Event(Arc<UserEvent>),
    /// Advances the origin's mark: this event and its predecessors are no longer expected.
    Missed(EventRef),
    /// Events that are lost. The gap is logged, and the origin's mark passes it in the same write.
    Gap(EventRange),
}

/// A store's confirmation that events are durable.
#[derive(Debug)]
pub enum Durable {
    /// Local events in sequence order, with their backlog slots, ready for broadcast.
    Own(Vec<(Arc<UserEvent>, Place)>),
    /// Received events, ready to be acknowledged.
    Received(Vec<EventRef>),
}

/// The state saved by earlier runs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Restored {
    /// Members that had not left when they were last seen.
    pub members: Vec<Remembered>,
    /// The log, sorted by id.
    pub events: Vec<LogEntry>,
    /// The next log id, if the last run shut down cleanly.
    pub next_event_id: Option<u64>,
    /// The generation in whose range of log ids the log continues after a crash, if that is above the node's own.
    /// Log ids must never go back, even if the node's generation does.
    pub log_generation: Option<Generation>,
    /// The most recent retained user events, in sequence order.
    pub user_events: Vec<Arc<UserEvent>>,
    /// The high-water marks of all origins.
    pub marks: Vec<EventMark>,
    /// The events that were logged as lost or rejected, oldest first. The node reports them to their origins.
    pub gaps: Vec<EventRange>,
    /// The origins of the events that [`Store::read_events`] can supply. The node offers those events even
    /// if their origin is gone.
    pub origins: Vec<NodeName>,
    /// The ages of the member, its events and its peers.
    pub ages: StoredAges,
    /// The event last passed to [`Store::record_handover`].
    pub handed_over: Option<EventRef>,
    /// The value last passed to [`Store::record_last_run`].
    pub last_run: LastRun,
}

impl Restored {
    /// Whether an earlier run of `local` knew another member. A run that failed to join leaves only
    /// entries about the node itself.
    pub(in crate::node) fn has_known_others(&self, local: &NodeName) -> bool {
        let is_about_other = |entry: &LogEntry| match &entry.what {
            Logged::Member(event) => event.member.hash() != local.hash(),
            Logged::Update(update) => update.event.member.hash() != local.hash(),
            _ => false,
        };
        !self.members.is_empty()
            || self
                .marks
                .iter()
                .any(|mark| mark.upto.origin != local.hash())
            || self.events.iter().any(is_about_other)
    }
}

/// The live state of a node that a store keeps on disk, and the channel back to that node.
#[derive(Clone, Debug)]
pub struct Kept {
    /// The log.
    pub events: EventLog,
    /// The latest snapshot of the member table.
    pub snapshot: Arc<ArcSwap<Snapshot>>,
    /// This node's name.
    pub local: NodeName,
    /// This node's generation, until a newer one is persisted.
    pub generation: Generation,
    /// The channel for confirmations. The backlog and the core's flow control bound its length.
    pub durable: mpsc::UnboundedSender<Durable>,
}

impl Kept {
    /// Confirms to the node that events are durable.
    pub fn tell(&self, durable: Durable) {
        // An error means that the node has stopped.
        let _ = self.durable.send(durable);
    }
}
