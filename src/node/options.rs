//! The settings of a node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;

use super::net::udp::send_failures::SendFailures;
use crate::member::{Generation, Keyring, MaintenanceWindow, NodeId, NodeName, Service, Tags};
use crate::node::clock::TimeSource;
use crate::node::error::StartError;
use crate::node::events::health::HealthEvent;
use crate::node::events::memory_store::MemoryStore;
use crate::node::events::store::Store;
use crate::node::net::address::AddressSpec;
use crate::node::net::memory::VirtualHost;
use crate::node::snapshot::doubts::DOUBT_TIMEOUT;
use crate::protocol::{Config, Event};
use crate::wire::SealingMode;

/// All settings of a node. The methods of [`Builder`](crate::node::Builder) document them.
#[derive(Clone)]
pub(crate) struct NodeConfig {
    pub(crate) name: NodeName,
    pub(crate) cluster: String,
    pub(crate) join: Vec<String>,
    pub(crate) tags: Tags,
    pub(crate) services: Vec<Service>,
    pub(crate) generation: Generation,
    pub(crate) node_id: NodeId,
    pub(crate) config: Config,
    pub(crate) keyring: Option<Arc<Keyring>>,
    pub(crate) sealing: SealingMode,
    pub(crate) insecure: bool,
    pub(crate) leave_timeout: Duration,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) observer: Arc<dyn Observer>,
    pub(crate) addresses: GossipAddresses,
    pub(crate) exit_detection: bool,
    pub(crate) mark_faulty_link: bool,
    pub(crate) omit_when_marked: bool,
    /// The longest time for which a lost member is *in doubt*: lost with most of the cluster, and perhaps still
    /// running.
    pub(crate) doubt_timeout: Duration,
    /// Whether members announce a restart even when they are removed for good, as pods do. One that does not return
    /// then counts as having left after some minutes.
    pub(crate) expects_scale_downs: bool,
    pub(crate) dedicated_thread: bool,
    /// A maintenance window that is in force before the first gossip.
    pub(crate) maintenance: Option<MaintenanceWindow>,
    /// The command whose output will provide join addresses. While it is set, an empty join list does not make the
    /// node start a cluster of its own.
    pub(crate) join_command: Option<String>,
    /// Replaces the system's network, clocks and random numbers.
    pub(crate) host: Option<VirtualHost>,
}

impl NodeConfig {
    /// The defaults, with placeholders for the name, the generation and the node id.
    pub(super) fn unnamed() -> Self {
        NodeConfig {
            name: NodeName::from_bytes(b"unnamed").expect("a valid name"),
            cluster: "default".into(),
            join: Vec::new(),
            tags: Tags::new(),
            services: Vec::new(),
            generation: Generation(0),
            node_id: NodeId(0),
            config: Config::lan(),
            keyring: None,
            sealing: SealingMode::default(),
            insecure: false,
            leave_timeout: Duration::from_secs(5),
            store: Arc::new(MemoryStore::default()),
            observer: Arc::new(()),
            addresses: GossipAddresses {
                bind: SocketAddr::from(([127, 0, 0, 1], 0)).into(),
                advertise: None,
            },
            exit_detection: true,
            mark_faulty_link: true,
            omit_when_marked: false,
            doubt_timeout: DOUBT_TIMEOUT,
            expects_scale_downs: false,
            dedicated_thread: false,
            maintenance: None,
            join_command: None,
            host: None,
        }
    }

    pub(super) fn time(&self) -> TimeSource {
        self.host
            .as_ref()
            .map_or(TimeSource::System, |host| host.switch.time)
    }

    pub(super) fn random(&self) -> Result<u64, StartError> {
        match &self.host {
            Some(host) => Ok(host.switch.fabric().rng.random()),
            None => getrandom::u64().map_err(|error| StartError::Random(error.to_string())),
        }
    }
}

/// The bind and advertise settings as written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct GossipAddresses {
    pub(crate) bind: AddressSpec,
    pub(crate) advertise: Option<AddressSpec>,
}

/// Sees every event of the core as it happens.
pub trait Observer: Send + Sync {
    /// Called on the protocol's task.
    fn event(&self, event: &Event);

    /// Like [`event`](Self::event), for changes of an instance's health. Does nothing by default.
    fn service_health(&self, _event: &HealthEvent) {}

    /// Called every few seconds while the kernel refuses UDP sends. Does nothing by default.
    #[doc(hidden)]
    fn send_failures(&self, _failures: &SendFailures) {}
}

impl Observer for () {
    fn event(&self, _event: &Event) {}
}
