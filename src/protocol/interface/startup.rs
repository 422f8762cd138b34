//! The identity and the options with which a node starts.
//!
//! There is one way to start: `Node::start` takes these options and a `SavedState`. The simulator
//! therefore restarts a node as the agent does.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;

use super::saved::SavedState;
use crate::member::{
    Generation, Keyring, MaintenanceWindow, Metadata, MetadataError, NodeId, NodeName, Record,
    Service, StatusClaim, Tags, Version, WireRange,
};
use crate::protocol::config::ConfigError;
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
    pub(crate) fn record(&self) -> Result<RecordUpdate, NodeError> {
        let mut metadata = Metadata {
            generation: self.generation,
            node_id: self.node_id,
            version: 0,
            address: self.address,
            // Some tag keys have another form on the wire.
            tags: crate::member::metadata::tags::escape(&self.tags).into(),
            services: self.services.clone(),
            wire: WireRange::CURRENT,
            maintenance: None,
        };
        // The outputs of health checks, if there are any, get only the room that the tags leave.
        metadata.refit_services(&mut crate::member::Compression::default());
        metadata.check()?;
        let record = Record {
            name: self.name.clone(),
            claim: StatusClaim::alive(self.generation, self.node_id),
            metadata: Some(metadata.into()),
        };
        Ok(RecordUpdate {
            record: record.into(),
            // This is the heartbeat counter, in which 0 means that no heartbeat is known.
            version: Version(1),
            age: Age(0),
            window_left: Duration::ZERO,
        })
    }
}

/// The options of [`Node::start`](crate::protocol::Node::start).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Startup {
    /// The seed of the random number generator, from which all random choices derive.
    pub rng_seed: u64,
    /// The wall clock, as the time since the Unix epoch.
    pub since_epoch: Duration,
    /// The configured join list. Without entries, the node founds a cluster. The caller resolves
    /// them, and passes the addresses to [`Input::Join`](crate::protocol::Input::Join).
    pub join: Vec<JoinEntry>,
    /// The state of earlier runs.
    pub saved: SavedState,
    /// The keys to distribute.
    #[doc(hidden)]
    pub keyring: Option<Arc<Keyring>>,
    /// A maintenance window that is in force before the first gossip.
    pub maintenance: Option<MaintenanceWindow>,
    /// Whether the caller stores events. The node then asks it to [read](crate::protocol::Notification::ReadEvents)
    /// those that have left its cache, and pauses delivery while many are not yet
    /// [stored](crate::protocol::Input::Stored).
    pub stores_events: bool,
    /// Whether the caller holds [watches](crate::protocol::Notification::Watch): idle TCP connections that detect
    /// process exits.
    pub detects_exits: bool,
    /// Whether the caller [answers queries](crate::protocol::Notification::QueryReceived). Otherwise the node tells
    /// their origins that it has no handler.
    pub serves_queries: bool,
    /// Whether members also announce a restart when they are removed for good, as pods do. One that
    /// does not return then counts as having left after some minutes.
    pub expects_scale_downs: bool,
    /// Whether the node [marks](crate::member::Attribute::LinkFault) itself if its link is faulty.
    pub marks_faulty_link: bool,
    /// Whether that mark lets lookups leave out the node's instances, instead of listing them last.
    pub omits_when_marked: bool,
}

impl Startup {
    /// The first start of a node that founds a cluster, with all optional features off.
    #[must_use]
    pub fn new(rng_seed: u64, since_epoch: Duration) -> Self {
        Startup {
            rng_seed,
            since_epoch,
            join: Vec::new(),
            saved: SavedState::default(),
            keyring: None,
            maintenance: None,
            stores_events: false,
            detects_exits: false,
            serves_queries: false,
            expects_scale_downs: false,
            marks_faulty_link: false,
            omits_when_marked: false,
        }
    }
}

/// An entry of a join list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JoinEntry {
    pub(crate) text: String,
    pub(crate) address: Option<SocketAddr>,
}

impl JoinEntry {
    /// An entry that is written as `text`, with its `address` unless that has to be looked up.
    #[must_use]
    pub fn new(text: String, address: Option<SocketAddr>) -> Self {
        JoinEntry { text, address }
    }
}

impl From<SocketAddr> for JoinEntry {
    fn from(address: SocketAddr) -> Self {
        JoinEntry::new(address.to_string(), Some(address))
    }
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
