//! The released [`Options`], which cannot gain fields, as an adapter of [`NodeConfig`].

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::handle::Node;
use crate::member::{Generation, Keyring, NodeId, NodeName, Service, Tags};
use crate::node::error::StartError;
use crate::node::events::memory_store::MemoryStore;
use crate::node::events::store::Store;
use crate::node::options::{GossipAddresses, NodeConfig, Observer};
use crate::node::snapshot::doubts::DOUBT_TIMEOUT;
use crate::protocol::Config;
use crate::wire::SealingMode;

/// The settings for [`start`]. [`Options::new`] supplies defaults. Most
/// programs use [`Node::builder`] instead.
#[derive(Clone)]
pub struct Options {
    /// The member's name.
    pub name: NodeName,
    /// The cluster's name; nodes of another cluster are refused.
    pub cluster: String,
    /// The address to listen on, for UDP and TCP. Port 0 selects a free port.
    pub bind: SocketAddr,
    /// The address that other members use; `None` to detect it.
    pub advertise: Option<SocketAddr>,
    /// Join addresses: `host[:port]`, or SRV names, which start with `_` and need the `srv`
    /// feature. They are re-resolved and retried indefinitely.
    pub join: Vec<String>,
    /// This member's tags.
    pub tags: Tags,
    /// Services of this member.
    pub services: Vec<Service>,
    /// Restart number of this run; larger than that of every earlier run.
    pub generation: Generation,
    /// Distinguishes a restart from another node with the same name.
    pub node_id: NodeId,
    /// Protocol parameters.
    pub config: Config,
    /// The encryption keys; `None` turns encryption off.
    pub keyring: Option<Arc<Keyring>>,
    /// The encryption mode, if there are keys.
    pub sealing: SealingMode,
    /// Maximum wait for acks when leaving.
    pub leave_timeout: Duration,
    /// The store for the generation, peers and event log.
    pub store: Arc<dyn Store>,
    /// Receives every core event. It runs on the node's task and must not block.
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

impl From<Options> for NodeConfig {
    fn from(options: Options) -> Self {
        NodeConfig {
            name: options.name,
            cluster: options.cluster,
            join: options.join,
            tags: options.tags,
            services: options.services,
            generation: options.generation,
            node_id: options.node_id,
            config: options.config,
            keyring: options.keyring,
            sealing: options.sealing,
            leave_timeout: options.leave_timeout,
            store: options.store,
            observer: options.observer,
            addresses: GossipAddresses::literal(options.bind, options.advertise),
            exit_detection: true,
            mark_faulty_link: true,
            doubt_timeout: DOUBT_TIMEOUT,
            dedicated_thread: false,
            maintenance: None,
            join_command: None,
            expects_scale_downs: false,
            host: None,
        }
    }
}

/// Binds the sockets and starts a node on the current tokio runtime. Most programs use
/// [`Node::builder`] instead.
///
/// # Errors
/// A socket cannot be bound or an option is invalid.
pub async fn start(options: Options) -> Result<Node, StartError> {
    NodeConfig::from(options).start().await
}
