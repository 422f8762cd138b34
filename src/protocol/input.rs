//! The inputs of the core.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;

use super::config::ConfigError;
use super::outbox::{ExchangeId, StreamId};
use crate::member::{
    EventRef, Generation, Keyring, KeyringChange, Lease, Metadata, MetadataError, NameHash, NodeId,
    NodeName, Record, Remembered, Service, Standing, Tags, UserEvent, Version, WireRange,
};
use crate::wire::{Age, RecordUpdate};

/// The identity and initial metadata of a node.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The member's name.
    pub name: NodeName,
    /// The cluster's name.
    pub cluster: String,
    /// The generation of this run, which grows with every restart.
    pub generation: Generation,
    /// The id that distinguishes a restart from another node with the same name.
    pub node_id: NodeId,
    /// The advertised address.
    pub address: SocketAddr,
    /// The initial tags.
    pub tags: Tags,
    /// The initial services.
    pub services: Vec<Service>,
}

impl Identity {
    /// Validates the identity and builds the initial record.
    pub(super) fn record(&self) -> Result<RecordUpdate, NodeError> {
        let mut metadata = Metadata {
            generation: self.generation,
            node_id: self.node_id,
            version: 0,
            address: self.address,
            tags: crate::member::tags::escape(&self.tags),
            services: self.services.clone(),
            wire: WireRange::CURRENT,
            maintenance: None,
        };
        metadata.refit_services(&mut crate::member::Compression::default());
        metadata.check()?;
        let record = Record {
            name: self.name.clone(),
            standing: Standing::alive(self.generation, self.node_id),
            metadata: Some(metadata.into()),
        };
        Ok(RecordUpdate {
            record: record.into(),
            version: Version(1),
            age: Age(0),
            lease_left: Duration::ZERO,
        })
    }
}

/// The way a node enters a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bootstrap {
    /// The node has no join addresses and is ready at once.
    Alone,
    /// The node is ready once a join address has sent it the table.
    Join,
}

/// An input to a node.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// A datagram was received.
    Datagram {
        /// The source address.
        from: SocketAddr,
        /// The payload.
        payload: &'a [u8],
    },
    /// A frame was received on an incoming stream.
    Request {
        /// The stream on which to answer.
        stream: StreamId,
        /// The source address.
        from: SocketAddr,
        /// The frame without its length prefix.
        frame: &'a [u8],
    },
    /// A frame was received on an outgoing stream.
    Reply {
        /// The stream.
        exchange: ExchangeId,
        /// The frame without its length prefix.
        frame: &'a [u8],
    },
    /// An incoming stream was closed, whether or not its answer was delivered.
    StreamClosed {
        /// The stream.
        stream: StreamId,
    },
    /// An outgoing stream ended, successfully or not.
    ExchangeEnded {
        /// The stream.
        exchange: ExchangeId,
    },
    /// The clock has reached the deadline. The only input that fires timers.
    Deadline,
    /// Joins a cluster through these addresses.
    Join {
        /// The addresses.
        addresses: &'a [SocketAddr],
    },
    /// Restores the members known to an earlier run. They are probed, and shown as dead until they
    /// reappear. Pass this at startup.
    Remember {
        /// The members. Any beyond the table's limit are ignored.
        members: &'a [Remembered],
    },
    /// Leaves the cluster gracefully, once another member has stored the local events. A node that has
    /// to wait for that removes its service instances first.
    Leave {
        /// The maximum time to wait for acknowledgements. If the events use it up, the announcement
        /// gets up to 300 ms more.
        timeout: Duration,
    },
    /// Changes the local metadata. The result is reported as
    /// [`Event::MetadataSet`](super::Event::MetadataSet).
    Describe {
        /// The change.
        change: &'a MetadataChange,
    },
    /// Asks the members to exchange convergence state more often, because a caller is waiting for
    /// it.
    AwaitAgreement {
        /// The duration of the request.
        length: Duration,
        /// The interval between a node's messages, clamped to between 50 ms and 1 s. 200 ms is
        /// usually enough.
        pause: Duration,
    },
    /// Removes a member that has stopped. [`Node::forgetting`](super::Node::forgetting) reports the
    /// progress.
    Forget {
        /// The member's name.
        name: &'a NodeName,
    },
    /// Has no effect, because a node that is forgotten while it runs returns by itself.
    Return,
    /// Publishes local user events, which must be durable and in sequence order.
    Publish {
        /// The events.
        events: &'a [Arc<UserEvent>],
    },
    /// Confirms that events reported as [`Event::User`](super::Event::User) are durable, so that
    /// they can be acknowledged.
    Stored {
        /// The stored events.
        events: &'a [EventRef],
    },
    /// Restores the event state of an earlier run. Pass this at startup.
    RestoreEvents {
        /// The retained events, in sequence order.
        events: &'a [Arc<UserEvent>],
        /// The high-water mark of each origin.
        marks: &'a [EventMark],
    },
    /// Sets the initial keyring. Pass this at startup; without it no keys are distributed.
    Keyring {
        /// The keyring of this node.
        ring: &'a Arc<Keyring>,
    },
    /// Changes the keyring and distributes it. The result is reported as
    /// [`Event::KeyringSet`](super::Event::KeyringSet). Ignored without a keyring.
    ChangeKeyring {
        /// The change.
        change: &'a KeyringChange,
    },
    /// Sends the keyring to every alive member and asks which keys it holds. The result is reported
    /// as [`Event::KeyringPolled`](super::Event::KeyringPolled). Ignored without a keyring.
    PollKeyrings,
    /// Tests every transport to the active members. The result is reported as
    /// [`Event::Examined`](super::Event::Examined) within five seconds.
    Examine,
    /// Reports the application's own traffic with a member. It never changes a status. A failure
    /// triggers an early probe, at most once per period for each member and four times in total.
    /// Ignored for unlisted members.
    Traffic {
        /// The member's name hash.
        member: NameHash,
        /// The counts since the previous report.
        tally: TrafficTally,
    },
    /// Sets the wall clock. Pass this at startup and after every clock step.
    WallClock {
        /// The time since the Unix epoch.
        since_epoch: Duration,
    },
}

/// The results of the application's own requests to a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TrafficTally {
    /// The number of successful requests.
    pub answered: u32,
    /// The number of failed requests.
    pub failed: u32,
}

/// The high-water mark of one event sequence. Events up to it are durable or not needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EventMark {
    /// The last event that the mark covers.
    pub upto: EventRef,
}

/// A change of the local metadata. It lasts until it is replaced or the node stops.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MetadataChange {
    /// Replaces all tags.
    Tags(Tags),
    /// Adds a service, or replaces the one with the same name.
    PutService(Service),
    /// Removes the service with this name.
    RemoveService(NodeName),
    /// Starts a maintenance lease, or replaces the current one.
    BeginMaintenance(Lease),
    /// Ends the maintenance lease early.
    EndMaintenance,
}

/// The reason why a node cannot be created.
#[derive(Debug, Clone, PartialEq, Error)]
pub enum NodeError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The address, tags or services are invalid.
    #[error(transparent)]
    Metadata(#[from] MetadataError),
}
