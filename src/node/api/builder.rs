//! The builder for embedded nodes.

#[cfg(feature = "serde")]
mod deserialization;
pub(crate) mod network;
pub(super) mod thread;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::handle::Node;
use crate::member::{
    Attribute, Generation, Key, Keyring, NodeId, NodeName, Service, ServiceInstance, ServiceSet,
    Tags, initial_metadata,
};
use crate::node::error::StartError;
use crate::node::net::address::AddressSpec;
use crate::node::options::{NodeConfig, Observer};
use crate::protocol::Config;
use crate::system::host::host_name;
use crate::wire::SealingMode;

/// Configures a node. Create one with [`Node::builder`]; [`spawn`](Builder::spawn) validates the
/// settings and starts the node.
///
/// By default the node is named after the host, belongs to the cluster `default` and listens on a
/// free loopback port. It has no join addresses, tags, services or persistent state.
#[derive(Clone)]
#[must_use = "a builder does nothing until it is spawned"]
pub struct Builder {
    /// `None` stands for the host name.
    pub(super) name: Option<String>,
    /// The name and port of each service that needs nothing more.
    services: Vec<(String, u16)>,
    instances: Vec<ServiceInstance>,
    keys: Vec<Key>,
    identity: Option<(Generation, NodeId)>,
    /// All other settings. `prepare` validates the fields above and merges them into these.
    pub(super) options: NodeConfig,
}

impl Builder {
    pub(super) fn new() -> Self {
        Builder {
            name: None,
            services: Vec::new(),
            instances: Vec::new(),
            keys: Vec::new(),
            identity: None,
            options: NodeConfig::unnamed(),
        }
    }

    /// Sets the member name: 1 to 253 bytes of `A-Z a-z 0-9 . _ -`, unique in the cluster ignoring
    /// case. Defaults to the host name, so several nodes on one host each need a name. A node with the
    /// name of its host's agent would be refused, and would take over the name when the agent stops.
    ///
    /// A name over 63 bytes is [shortened](NodeName::shorten), and the original is published as
    /// [`Attribute::FullName`].
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Sets the cluster name, `default` by default. Nodes of other clusters are rejected.
    pub fn cluster(mut self, name: impl Into<String>) -> Self {
        self.options.cluster = name.into();
        self
    }

    /// Sets the address to listen on for gossip, UDP and TCP. Port 0 selects a free port. Defaults
    /// to a free port on 127.0.0.1, which other hosts cannot reach; agents use port 7480. Any address
    /// beyond loopback needs a [`key`](Self::key).
    pub fn bind(self, address: impl Into<SocketAddr>) -> Self {
        self.bind_spec(AddressSpec::from(address.into()))
    }

    /// Like [`bind`](Self::bind), but also accepts an interface, network or host name.
    /// [`AddressSpec::any`] listens on both IPv4 and IPv6, as agents do.
    pub fn bind_spec(mut self, address: AddressSpec) -> Self {
        self.options.addresses.bind = address;
        self
    }

    /// Sets the address that other members use to reach this node, for example behind NAT. Defaults
    /// to the bound address. If that is a wildcard, the node detects its address from the routing
    /// table and follows changes.
    pub fn advertise(self, address: impl Into<SocketAddr>) -> Self {
        self.advertise_spec(AddressSpec::from(address.into()))
    }

    /// Like [`advertise`](Self::advertise), but accepts a host name, or an interface or network
    /// whose address is then followed. The port defaults to the bound port.
    pub fn advertise_spec(mut self, address: AddressSpec) -> Self {
        self.options.addresses.advertise = Some(address);
        self
    }

    /// Adds join addresses: `host`, `host:port`, or an SRV name, which starts with `_` and needs
    /// the `srv` feature. Names are re-resolved and addresses are retried indefinitely in the
    /// background; an unreachable one does not delay the others. Without any, the node starts a new
    /// cluster.
    pub fn join(mut self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let addresses = addresses.into_iter().map(Into::into);
        self.options.join.extend(addresses);
        self
    }

    /// Sets a tag. The [ring](crate::member::ring) interprets the tags `zone` and `weight`.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.options.tags.insert(key.into(), value.into());
        self
    }

    /// Declares the member ephemeral: the cluster forgets it `retention` after it has died or left,
    /// instead of listing it for [`Config::dead_retention`]. The time is rounded up to whole seconds,
    /// and is at least one. A member that was only cut off comes back by itself.
    pub fn ephemeral(self, retention: Duration) -> Self {
        let has_fraction = retention.subsec_nanos() > 0;
        let seconds = retention.as_secs().saturating_add(u64::from(has_fraction));
        self.tag(Attribute::Ephemeral.key(), seconds.max(1).to_string())
    }

    /// Registers a service at `port` of this member's address.
    pub fn service(mut self, name: impl Into<String>, port: u16) -> Self {
        self.services.push((name.into(), port));
        self
    }

    /// Registers a service instance. Instances of the same service need different IDs.
    pub fn instance(mut self, instance: ServiceInstance) -> Self {
        self.instances.push(instance);
        self
    }

    /// Adds a gossip encryption key. The first key encrypts, and all keys decrypt. Read the output of
    /// `rumord keygen` with [`str::parse`].
    pub fn key(mut self, key: Key) -> Self {
        self.keys.push(key);
        self
    }

    /// Sets whether the node may gossip beyond loopback without a [`key`](Self::key), as inside a tunnel or a
    /// lab. Anyone who can reach the address can then join, and impersonate any member. It is off by default,
    /// and has no effect together with a key.
    pub fn insecure(mut self, enabled: bool) -> Self {
        self.options.insecure = enabled;
        self
    }

    /// Sets the encryption mode; [`key`](Self::key) turns encryption on.
    ///
    /// By default a node with keys rejects unencrypted messages.
    pub fn sealing(mut self, mode: SealingMode) -> Self {
        self.options.sealing = mode;
        self
    }

    /// Sets the generation and node id, so that a test can restart a node as itself. They default to
    /// the Unix time in seconds and a random id.
    #[doc(hidden)]
    pub fn identity(mut self, generation: Generation, node_id: NodeId) -> Self {
        self.identity = Some((generation, node_id));
        self
    }

    /// Sets the protocol parameters. The default is [`Config::lan`]; use [`Config::local`] within
    /// one machine and [`Config::wan`] between sites.
    pub fn config(mut self, config: Config) -> Self {
        self.options.config = config;
        self
    }

    /// Sets whether process exits are detected through idle TCP connections to four other members. It is on by default,
    /// so a node that stops without leaving becomes suspect everywhere at once. The node watches two peers, and two
    /// watch it.
    pub fn exit_detection(mut self, enabled: bool) -> Self {
        self.options.exit_detection = enabled;
        self
    }

    /// Sets whether the node marks itself while its network link loses packets or keeps dropping out. Lookups
    /// on other members then list its instances last. It is on by default.
    pub fn mark_faulty_link(mut self, enabled: bool) -> Self {
        self.options.mark_faulty_link = enabled;
        self
    }

    /// Sets whether lookups leave out this node's instances while its link is [marked](Self::mark_faulty_link), if
    /// enough others have the same tags and meta. It suits interchangeable instances behind a proxy, which ignores
    /// the order. It is off by default, because it would hide a primary that registers like its standby.
    pub fn omit_when_marked(mut self, enabled: bool) -> Self {
        self.options.omit_when_marked = enabled;
        self
    }

    /// Sets whether the protocol runs on a thread of its own, as it does in an agent. By default it
    /// is a task on the caller's runtime.
    ///
    /// With its own thread, the node answers probes while the program's runtime is blocked or
    /// overloaded, so it is not declared dead. The same goes for a program that hangs for good:
    /// report that with [`Node::set_health`], or exit. The thread ends when the node stops.
    pub fn dedicated_thread(mut self, enabled: bool) -> Self {
        self.options.dedicated_thread = enabled;
        self
    }

    /// Sets how long [`Node::leave`] waits for acks. The default is 5 s.
    pub fn leave_timeout(mut self, timeout: Duration) -> Self {
        self.options.leave_timeout = timeout;
        self
    }

    /// Sets how long [`Node::follow_service`] falls back on the instances of dead members while this node misses
    /// most of its cluster. The node opens TCP connections to them, and offers those that accept. The default is
    /// an hour, and zero turns this off. An isolated node that has nothing else offers them all, without a limit.
    pub fn doubt_timeout(mut self, timeout: Duration) -> Self {
        self.options.doubt_timeout = timeout;
        self
    }

    /// Sets an observer of all core events, for example for metrics. It runs on the node's task and
    /// must not block.
    pub fn observer(mut self, observer: Arc<dyn Observer>) -> Self {
        self.options.observer = observer;
        self
    }

    /// Binds the sockets and starts the node. The current tokio runtime needs IO and time enabled.
    /// Joining continues in the background; see [`Node::wait_ready`].
    ///
    /// # Errors
    /// A setting is invalid or a system call failed; [`StartError::fault`] says which. No task or
    /// socket remains.
    pub async fn spawn(self) -> Result<Node, StartError> {
        self.prepare()?.start().await
    }

    /// Validates the names, instances and keys, and fills in the default name and identity.
    pub(crate) fn prepare(mut self) -> Result<NodeConfig, StartError> {
        let (whose, full_name) = match self.name {
            Some(name) => ("member", name),
            None => ("host's", host_name()),
        };
        let name = NodeName::shorten(&full_name).map_err(|source| StartError::Name {
            whose,
            name: full_name.clone(),
            source,
        })?;
        if name.as_str() != full_name {
            self.options
                .tags
                .insert(Attribute::FullName.key().into(), full_name);
        }

        let plain_services = self
            .services
            .into_iter()
            .map(|(name, port)| {
                let name = service_name(name)?;
                let tags = Tags::new();
                Ok(Service { name, port, tags })
            })
            .collect::<Result<Vec<Service>, StartError>>()?;
        let services = encode_instances(&mut self.options.tags, plain_services, self.instances)?;

        let keyring = if self.keys.is_empty() {
            None
        } else {
            Some(keyring_of(&self.keys)?)
        };

        let (generation, node_id) = match self.identity {
            Some(identity) => identity,
            None => {
                let second = self.options.time().since_epoch().as_secs();
                (Generation(second), NodeId(self.options.random()?))
            }
        };

        Ok(NodeConfig {
            name,
            services,
            keyring,
            generation,
            node_id,
            ..self.options
        })
    }
}

/// Encodes the services as they are gossiped. If any needs more than a name, a port and tags, all of them go into
/// reserved entries of `tags`, and the returned list is empty.
fn encode_instances(
    tags: &mut Tags,
    services: Vec<Service>,
    mut instances: Vec<ServiceInstance>,
) -> Result<Vec<Service>, StartError> {
    if instances.is_empty() {
        return Ok(services);
    }

    instances.extend(services.iter().map(ServiceInstance::from));
    let given = instances.len();
    let node_checks = Vec::new();
    // The set keeps only one instance per ID, ignoring case.
    let set = ServiceSet::new(instances, node_checks);
    if set.instances().len() < given {
        let message = "two service instances have the same ID; give each its own with `with_id`";
        return Err(StartError::Instances(message.into()));
    }

    let metadata =
        initial_metadata(tags, &set).map_err(|error| StartError::Instances(error.to_string()))?;
    *tags = Tags::from(&metadata.tags);
    Ok(metadata.services)
}

fn service_name(name: String) -> Result<NodeName, StartError> {
    let parsed = name.parse();
    parsed.map_err(|source| StartError::Name {
        whose: "service",
        name,
        source,
    })
}

/// Fails if there are more `keys` than a keyring can hold.
fn keyring_of(keys: &[Key]) -> Result<Arc<Keyring>, StartError> {
    let ring = Keyring::of_file(keys).map(Arc::new);
    ring.ok_or(StartError::Keys { given: keys.len() })
}

impl Node {
    /// Returns a [`Builder`] with default settings.
    pub fn builder() -> Builder {
        Builder::new()
    }
}
#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::error::Fault;

    async fn refused(builder: Builder) -> StartError {
        match builder.spawn().await {
            Err(error) => error,
            Ok(_) => panic!("it starts"),
        }
    }

    #[tokio::test]
    async fn an_invalid_setting_is_the_callers_fault() {
        let n1 = || Node::builder().name("n1");
        let wrong = [
            (Node::builder().name("n 1"), "name"),
            (n1().service("w b", 80), "name"),
            (n1().service("web", 0), "port 0"),
            (n1().service("web", 80).service("WEB", 81), "twice"),
            (n1().tag("a b", ""), "tag key"),
            (n1().bind(([0, 0, 0, 0], 0)), "needs a key"),
            (n1().bind_spec(AddressSpec::any(0)), "needs a key"),
            (n1().advertise(([0, 0, 0, 0], 80)), "0.0.0.0:80"),
        ];
        for (builder, what) in wrong {
            let error = refused(builder).await;
            assert_eq!(error.fault(), Fault::Caller, "{error}");
            assert!(error.to_string().contains(what), "{error}");
        }
        let config = Config {
            pause_tolerance: Duration::ZERO,
            ..Config::lan()
        };
        assert_eq!(refused(n1().config(config)).await.fault(), Fault::Caller);
    }

    #[tokio::test]
    async fn a_port_in_use_is_the_hosts_fault() {
        let taken = std::net::UdpSocket::bind("127.0.0.1:0").expect("loopback");
        let address = taken.local_addr().expect("bound");
        let error = refused(Node::builder().name("n1").bind(address)).await;
        assert_eq!(error.fault(), Fault::Host, "{error}");
    }

    #[tokio::test]
    async fn a_long_name_is_shortened_and_published_in_full() {
        let full = "gke-production-default-pool-1a2b3c4d-x9z8.europe-west4-a.c.acme1.internal";
        let node = Node::builder().name(full).spawn().await.expect("starts");
        let snapshot = node.snapshot();
        assert_eq!(NodeName::shorten(full).as_ref(), Ok(&snapshot.local));
        let member = node.member(full).expect("listed");
        let metadata = member.metadata.as_ref().expect("own metadata");
        assert_eq!(metadata.attribute(Attribute::FullName), Some(full));
    }

    #[tokio::test]
    async fn an_ephemeral_member_publishes_whole_seconds() {
        for (millis, seconds) in [(0, 1), (1500, 2), (60_000, 60)] {
            let builder = Node::builder()
                .name("n1")
                .ephemeral(Duration::from_millis(millis));
            let node = builder.spawn().await.expect("starts");
            node.set_tags(Tags::new()).await.expect("running");
            let metadata = node
                .member("n1")
                .and_then(|it| it.metadata)
                .expect("own metadata");
            assert_eq!(
                metadata.ephemeral_retention(),
                Some(Duration::from_secs(seconds))
            );
        }
    }

    #[test]
    fn a_program_without_a_runtime_gets_an_error() {
        let mut future = Box::pin(Node::builder().name("n1").spawn());
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        let outcome = future.as_mut().poll(&mut context);
        assert!(
            matches!(outcome, std::task::Poll::Ready(Err(StartError::NoRuntime))),
            "no panic"
        );
    }

    #[test]
    fn defaults_are_loopback_and_a_fresh_identity() {
        let options = Node::builder().prepare().expect("the host has a name");
        assert_eq!(
            Node::builder().options.addresses.bind.to_string(),
            "127.0.0.1:0"
        );
        assert!(options.generation.0 > 1_700_000_000);
        let other = Node::builder().prepare().expect("again");
        assert_ne!(options.node_id, other.node_id);
    }
}
