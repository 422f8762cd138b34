//! What a node is started with.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::member::{Generation, Keyring, NodeId, NodeName, Service, Tags};
use crate::node::events::memory_store::MemoryStore;
use crate::node::events::store::Store;
use crate::protocol::{Config, Event};
use crate::wire::SealingMode;

/// Everything a node needs to start. Start from [`Options::new`] and change what differs; a program
/// that knows less of it begins with [`Node::builder`](crate::node::Node::builder).
#[derive(Clone)]
pub struct Options {
    /// The member's name.
    pub name: NodeName,
    /// The cluster's name; nodes of another cluster are refused.
    pub cluster: String,
    /// Where to listen, UDP and TCP on the same port; port 0 takes any free one.
    pub bind: SocketAddr,
    /// What others are told; detected where absent.
    pub advertise: Option<SocketAddr>,
    /// Addresses or DNS names to join through, `host[:port]`, or the names of services (SRV, with
    /// the feature `srv`), which begin with `_`; retried for ever, re-resolved.
    pub join: Vec<String>,
    /// Labels of this member.
    pub tags: Tags,
    /// Services of this member.
    pub services: Vec<Service>,
    /// Restart number of this run; larger than that of every earlier run.
    pub generation: Generation,
    /// Tells a restart from a stranger.
    pub node_id: NodeId,
    /// Protocol parameters.
    pub config: Config,
    /// The keys that messages are sealed with; none: they are not sealed.
    pub keyring: Option<Arc<Keyring>>,
    /// How strictly messages are sealed, where there are keys.
    pub sealing: SealingMode,
    /// How long leaving may take.
    pub leave_timeout: Duration,
    /// Where the generation, the members and the log are kept beyond the process.
    pub store: Arc<dyn Store>,
    /// Is shown every event of the core, on the protocol's task: it must be quick.
    pub observer: Arc<dyn Observer>,
}

impl Options {
    /// Options of a node that persists nothing, on any free loopback port.
    #[must_use]
    pub fn new(name: NodeName, generation: Generation, node_id: NodeId) -> Self {
        Options {
            name,
            cluster: "default".into(),
            bind: SocketAddr::from(([127, 0, 0, 1], 0)),
            advertise: None,
            join: Vec::new(),
            tags: Tags::new(),
            services: Vec::new(),
            generation,
            node_id,
            config: Config::lan(),
            keyring: None,
            sealing: SealingMode::default(),
            leave_timeout: Duration::from_secs(5),
            store: Arc::new(MemoryStore::default()),
            observer: Arc::new(()),
        }
    }
}

/// Sees every event of the core as it happens.
pub trait Observer: Send + Sync {
    /// Called on the protocol's task.
    fn event(&self, event: &Event);
}

impl Observer for () {
    fn event(&self, _event: &Event) {}
}
