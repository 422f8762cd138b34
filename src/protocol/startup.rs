//! The options with which a node starts.
//!
//! There is one way to start: `Node::start` takes these options and a `SavedState`. The simulator
//! therefore restarts a node as the agent does.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::saved::SavedState;
use crate::member::{Keyring, Lease};

/// The options of [`Node::start`](super::Node::start).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Startup {
    /// The seed from which all random choices derive.
    pub rng_seed: u64,
    /// The wall clock, as the time since the Unix epoch.
    pub since_epoch: Duration,
    /// The configured join list. Without entries, the node founds a cluster. The caller resolves
    /// them, and passes the addresses to [`Input::Join`](super::Input::Join).
    pub join: Vec<JoinEntry>,
    /// The state of earlier runs.
    pub saved: SavedState,
    /// The keys to distribute.
    pub keyring: Option<Arc<Keyring>>,
    /// A maintenance window that is in force before the first gossip.
    pub maintenance: Option<Lease>,
    /// Whether the caller [stores events](super::Command::AttachEventStore).
    pub stores_events: bool,
    /// Whether the caller [holds watches](super::Command::EnableWatches).
    pub detects_exits: bool,
    /// Whether the caller [answers queries](super::Command::ServeQueries).
    pub serves_queries: bool,
    /// Whether members may be [scaled down](super::Command::ExpectScaleDowns).
    pub expects_scale_downs: bool,
    /// Whether the node [marks](crate::member::Attribute::LinkFault) itself if its link is faulty.
    pub marks_faulty_link: bool,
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
        }
    }
}

/// An entry of a join list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JoinEntry {
    pub(super) text: String,
    pub(super) address: Option<SocketAddr>,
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
