//! Starting a node inside a program, one choice at a time.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::handle::Node;
use super::start::{GossipAddresses, random, start_at};
use crate::member::{Attribute, Generation, Key, Keyring, NodeId, NodeName, Service, Tags};
use crate::node::error::StartError;
use crate::node::events::store::Store;
use crate::node::net::address::AddressSpec;
use crate::node::options::{Observer, Options};
use crate::protocol::Config;
use crate::wire::SealingMode;

/// What a node is started with. Begin with [`Node::builder`], change what differs, and
/// [`spawn`](Builder::spawn) it. Every choice is checked then, and the first that cannot be used is
/// named.
///
/// Without any choice it is a member named after the host, of the cluster `default`, on a free
/// loopback port, that knows nobody, says nothing of itself and keeps nothing.
#[derive(Clone)]
#[must_use = "a builder does nothing until it is spawned"]
pub struct Builder {
    name: Option<String>,
    services: Vec<(String, u16, Tags)>,
    keys: Vec<Key>,
    addresses: GossipAddresses,
    identity: Option<(Generation, NodeId)>,
    /// All else; its name, services, keys and identity are put in when it is spawned.
    options: Options,
}

impl Builder {
    pub(super) fn new() -> Self {
        let placeholder = NodeName::from_bytes(b"unnamed").expect("these are letters");
        let options = Options::new(placeholder, Generation(0), NodeId(0));
        Builder {
            name: None,
            services: Vec::new(),
            keys: Vec::new(),
            identity: None,
            addresses: GossipAddresses::literal(options.bind, options.advertise),
            options,
        }
    }

    /// Sets the member name: 1 to 253 bytes of `A-Z a-z 0-9 . _ -`, unique in the cluster ignoring
    /// case. Defaults to the host name, so several nodes on one host each need a name.
    ///
    /// A name over 63 bytes is [shortened](NodeName::shorten), and the original is published as
    /// [`Attribute::FullName`].
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// The cluster's name, `default` unless given. Nodes of other clusters are refused.
    pub fn cluster(mut self, name: impl Into<String>) -> Self {
        self.options.cluster = name.into();
        self
    }

    /// Sets the address to listen on for gossip, UDP and TCP. Port 0 selects a free port. Defaults
    /// to a free port on 127.0.0.1, which other hosts cannot reach; agents use port 7480.
    pub fn bind(self, address: impl Into<SocketAddr>) -> Self {
        self.bind_spec(AddressSpec::from(address.into()))
    }

    /// Like [`bind`](Self::bind), but also accepts an interface, network or host name.
    /// [`AddressSpec::any`] listens on both IPv4 and IPv6, as agents do.
    pub fn bind_spec(mut self, address: AddressSpec) -> Self {
        self.addresses.bind = address;
        self
    }

    /// Sets the address that other members use to reach this node, for example behind NAT. Defaults
    /// to the bound address. If that is a wildcard, the node detects its address from the routing
    /// table and follows changes.
    pub fn advertise(self, address: impl Into<SocketAddr>) -> Self {
        self.advertise_spec(AddressSpec::from(address.into()))
    }

    /// Like [`advertise`](Self::advertise), but also accepts a host name, or an interface or network
    /// whose address is then followed. The port defaults to the bound port.
    pub fn advertise_spec(mut self, address: AddressSpec) -> Self {
        self.addresses.advertise = Some(address);
        self
    }

    /// Members to join through, in addition to those given before: `host`, `host:port`, or a
    /// service's name (SRV), which begins with `_` and is refused without the feature `srv`. Names
    /// are looked up again and all are retried for ever, in the background. Those that never answer
    /// hold up nothing; without any, the node begins a cluster, or waits to be found.
    pub fn join(mut self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let addresses = addresses.into_iter().map(Into::into);
        self.options.join.extend(addresses);
        self
    }

    /// A label of this member; it replaces one of the same key. `zone` and `weight` mean something
    /// to the [ring](crate::member::ring).
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.options.tags.insert(key.into(), value.into());
        self
    }

    /// A service that this member offers on its address, at this port.
    pub fn service(self, name: impl Into<String>, port: u16) -> Self {
        self.labelled_service(name, port, Tags::new())
    }

    /// A service with labels of its own, such as `Tags::from([("version".into(), "2".into())])`.
    pub fn labelled_service(mut self, name: impl Into<String>, port: u16, tags: Tags) -> Self {
        self.services.push((name.into(), port, tags));
        self
    }

    /// A key that all members have: messages sealed with it are opened, and the first one given
    /// seals. Without keys, whoever reaches the address can speak for any member.
    pub fn key(mut self, key: Key) -> Self {
        self.keys.push(key);
        self
    }

    /// A ring of keys that an earlier run left, instead of keys given one by one.
    pub fn keyring(mut self, ring: Arc<Keyring>) -> Self {
        self.options.keyring = Some(ring);
        self
    }

    /// How strictly messages are sealed, where there are keys; only sealed ones are taken unless
    /// given.
    pub fn sealing(mut self, mode: SealingMode) -> Self {
        self.options.sealing = mode;
        self
    }

    /// Where the generation, the members, the log and the keys are kept beyond the process; in
    /// memory unless given. A store that knows [which life](Store::life) of which node this is says
    /// so, else give [`identity`](Builder::identity).
    pub fn store(mut self, store: Arc<dyn Store>) -> Self {
        self.options.store = store;
        self
    }

    /// Which life of which node this is. Unless given, what the store says, else the clock's second
    /// and a random id: then a restart is admitted once its former life does not answer any more.
    pub fn identity(mut self, generation: Generation, node_id: NodeId) -> Self {
        self.identity = Some((generation, node_id));
        self
    }

    /// The protocol's parameters: [`Config::lan`] unless given, [`Config::local`] within a machine,
    /// [`Config::wan`] between sites, or one of them with changes.
    pub fn config(mut self, config: Config) -> Self {
        self.options.config = config;
        self
    }

    /// How long [`Node::leave`] waits for acknowledgements; 5 s unless given.
    pub fn leave_timeout(mut self, timeout: Duration) -> Self {
        self.options.leave_timeout = timeout;
        self
    }

    /// Is shown every event of the core, on the node's task, for metrics: it must be quick.
    pub fn observer(mut self, observer: Arc<dyn Observer>) -> Self {
        self.options.observer = observer;
        self
    }

    /// Binds the sockets, starts the node on the current tokio runtime, whose IO and time must be
    /// enabled, and returns once it serves. It has joined nobody by then: see
    /// [`Node::wait_for`].
    ///
    /// # Errors
    /// What cannot be used, or what the host refused; [`StartError::fault`] tells the two apart.
    /// Nothing is left behind.
    pub async fn spawn(self) -> Result<Node, StartError> {
        start_at(self.addresses.clone(), self.into_options()?).await
    }

    fn into_options(mut self) -> Result<Options, StartError> {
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
        let services = self.services.into_iter();
        let services: Result<Vec<Service>, StartError> = services
            .map(|(name, port, tags)| {
                let name = service_name(name)?;
                Ok(Service { name, port, tags })
            })
            .collect();
        let keyring = match self.keys.is_empty() {
            true => self.options.keyring,
            false => Some(ring(&self.keys)?),
        };
        let (generation, node_id) = match self.identity.or_else(|| self.options.store.life()) {
            Some(life) => life,
            None => (this_second(), NodeId(random()?)),
        };
        Ok(Options {
            name,
            services: services?,
            keyring,
            generation,
            node_id,
            ..self.options
        })
    }
}

fn service_name(name: String) -> Result<NodeName, StartError> {
    let parsed = name.parse();
    parsed.map_err(|source| StartError::Name {
        whose: "service",
        name,
        source,
    })
}

fn ring(keys: &[Key]) -> Result<Arc<Keyring>, StartError> {
    let ring = Keyring::of_file(keys).map(Arc::new);
    ring.ok_or(StartError::Keys { given: keys.len() })
}

fn this_second() -> Generation {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    Generation(now.unwrap_or_default().as_secs())
}

fn host_name() -> String {
    rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned()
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
    async fn a_choice_that_cannot_be_used_is_named_as_the_callers() {
        let n1 = || Node::builder().name("n1");
        let wrong = [
            (Node::builder().name("n 1"), "name"),
            (n1().service("w b", 80), "name"),
            (n1().service("web", 0), "port 0"),
            (n1().service("web", 80).service("WEB", 81), "twice"),
            (n1().tag("a b", ""), "tag key"),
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
    async fn what_the_host_refuses_is_the_hosts() {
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
        let metadata = snapshot.members[0].metadata.as_ref().expect("own metadata");
        assert_eq!(metadata.attribute(Attribute::FullName), Some(full));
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
    fn without_choices_it_is_named_after_the_host_and_lives_since_now() {
        let options = Node::builder().into_options().expect("the host has a name");
        assert_eq!(Node::builder().addresses.bind.to_string(), "127.0.0.1:0");
        assert!(options.generation.0 > 1_700_000_000);
        let other = Node::builder().into_options().expect("again");
        assert_ne!(options.node_id, other.node_id);
    }
}
