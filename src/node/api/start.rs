//! Assembles a node from its options and spawns the driver.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::watch;

use super::builder::thread;
use super::handle::Node;
use crate::node::clock::Clock;
use crate::node::crypto::encryption::Encryption;
use crate::node::driver::events::EventPipeline;
use crate::node::driver::publisher::Publisher;
use crate::node::driver::requests::inbox::Inbox;
use crate::node::driver::traffic::Traffic;
use crate::node::driver::transport::Transport;
use crate::node::driver::{Driver, Parts};
use crate::node::error::StartError;
use crate::node::events::first_second::FirstSecond;
use crate::node::events::store::Restored;
use crate::node::last_run;
use crate::node::net::address::Host;
use crate::node::net::advertise::Advertised;
use crate::node::net::sockets::Sockets;
use crate::node::net::stream::channels::Channels;
use crate::node::options::{GossipAddresses, NodeConfig};
use crate::node::seeds::resolve::{self, Family};
use crate::node::snapshot::rings::RingCache;
use crate::node::snapshot::service_cache::ServiceCache;
use crate::protocol;
use crate::protocol::{Effects, Event, Identity, NodeError, Startup};
use crate::util::task::spawn_boxed;
use crate::wire::{ClusterTag, Sealer};

impl NodeConfig {
    pub(crate) async fn start(self) -> Result<Node, StartError> {
        // Sockets, tasks and the handle's timeouts would panic without a runtime.
        tokio::runtime::Handle::try_current().map_err(|_| StartError::NoRuntime)?;

        let is_on_test_network = self.host.is_some();
        if self.dedicated_thread && !is_on_test_network {
            return thread::start(assemble(self)).await;
        }

        let (node, event_loop) = assemble(self).await?;
        spawn_boxed(event_loop);
        Ok(node)
    }
}

/// Binds the sockets on the current runtime, and returns the handle and the driver's event loop.
async fn assemble(
    options: NodeConfig,
) -> Result<(Node, impl Future<Output = ()> + Send + use<>), StartError> {
    resolve::check(&options.join)?;
    let (sockets, advertised) = listen(&options).await?;
    // Peers are told `address`. `bound` is where the sockets listen, and may be a wildcard.
    let address = advertised.address();
    let bound = sockets.listening.reported(address);

    let clock = Clock::start(options.time())?;
    let identity = identity(&options, address);
    let restored = options.store.load();
    let rng_seed = options.random()?;
    tracing::debug!(rng_seed, %bound, %address, "starting the node");
    let core = core(identity, &options, &restored, rng_seed, &clock)?;

    let encryption = encryption(&options, bound);
    let services = ServiceCache::default();
    let publisher = Publisher::new(
        &core,
        &options,
        bound,
        &clock,
        &encryption,
        services.clone(),
    );
    let events = EventPipeline::new(&options, restored, &publisher, services.clone());
    // A generation tells this run from earlier ones. Unless the store assigns it, it is the second of the start, which
    // a quick restart can repeat. Events then wait for that second to end, or peers could take them for duplicates.
    let first_second = if options.store.assigns_generation() {
        FirstSecond::passed()
    } else {
        FirstSecond::timed_by(options.time(), options.generation)
    };

    let (requests, inbox) = Inbox::new();
    let coordinates = watch::Sender::new(core.coordinates().clone());
    let responders = Arc::default();
    // This encrypts the `channels`: the connections on the gossip port that bypass the core, as for locks.
    let sealer = Sealer::new(&options.cluster, options.keyring.clone(), options.sealing);
    let node = Node {
        services,
        snapshot: Arc::clone(publisher.slot()),
        history: publisher.history().clone(),
        interests: publisher.interests().clone(),
        runtime: tokio::runtime::Handle::current(),
        rings: RingCache::default(),
        primary_users: Arc::default(),
        sampling: publisher.sampling().clone(),
        changes: publisher.changes(),
        published: publisher.published(),
        converged: publisher.converged(),
        coordinates: coordinates.subscribe(),
        responders: Arc::downgrade(&responders),
        requests,
        events: events.log().clone(),
        store: Arc::clone(&options.store),
        first_second,
        backlog: publisher.backlog().clone(),
        traffic: Traffic::default(),
        channels: Channels::new(ClusterTag::of(&options.cluster), sealer),
        ack_timeout: options.config.ack_timeout,
    };

    let parts = Parts {
        core,
        clock,
        family: Family::of(sockets.listening),
        transport: Transport::new(&options.cluster, sockets, encryption, node.channels.clone()),
        advertised,
        publisher,
        coordinates,
        responders,
        events,
        traffic: node.traffic.clone(),
    };
    Ok((node, Driver::new(parts, options).run(inbox)))
}

/// The node as its peers will know it.
fn identity(options: &NodeConfig, address: SocketAddr) -> Identity {
    Identity {
        name: options.name.clone(),
        cluster: options.cluster.clone(),
        generation: options.generation,
        node_id: options.node_id,
        address,
        tags: options.tags.clone(),
        services: options.services.clone(),
    }
}

/// Binds the sockets and chooses the advertised address, off the runtime's threads if a name has
/// to be looked up.
async fn listen(options: &NodeConfig) -> Result<(Sockets, Advertised), StartError> {
    let GossipAddresses { bind, advertise } = options.addresses.clone();
    if let Some(host) = &options.host {
        let sockets = Sockets::in_memory(host, &bind)?;
        let advertised = Advertised::in_memory(sockets.listening)?;
        return Ok((sockets, advertised));
    }

    let may_block = advertise
        .iter()
        .chain([&bind])
        .any(|spec| matches!(spec.host, Host::Name(_)));
    // An address that has to be detected is taken from the route to these join addresses.
    let targets = resolve::literals(&options.join);
    // Without a key, anybody who reaches the port can join, so the user must have asked for that.
    let needs_loopback = options.keyring.is_none() && !options.insecure;
    let work = move || {
        let sockets = Sockets::bind(&bind)?;
        let bound = sockets.listening.address;
        if needs_loopback && !bound.ip().to_canonical().is_loopback() {
            return Err(StartError::NoKey(bound));
        }

        let advertised = Advertised::choose(advertise, sockets.listening, targets)?;
        Ok((sockets, advertised))
    };

    if may_block {
        tokio::task::spawn_blocking(work)
            .await
            .map_err(|_| StartError::NoRuntime)?
    } else {
        work()
    }
}

impl GossipAddresses {
    /// Fails if a node could not start on these addresses. An error from binding is excused if `will_be_free` accepts
    /// it, as when the running agent holds the port that its successor will use. Blocks if a name has to be looked up.
    pub(crate) fn check(
        &self,
        join: &[String],
        will_be_free: impl Fn(SocketAddr, &std::io::Error) -> bool,
    ) -> Result<(), StartError> {
        let listening = match Sockets::bind(&self.bind) {
            Err(StartError::Bind { address, source }) if will_be_free(address, &source) => {
                let is_dual_stack = self.bind.host == Host::Any;
                crate::node::net::sockets::Listening {
                    address,
                    is_dual_stack,
                }
            }
            bound => bound?.listening,
        };
        Advertised::check(self.advertise.clone(), listening, &resolve::literals(join))
    }
}

/// Sets up encryption, and warns if an unencrypted port is exposed to the network.
fn encryption(options: &NodeConfig, bound: SocketAddr) -> Encryption {
    let encryption = Encryption::new(&options.cluster, options.keyring.clone(), options.sealing);
    if !encryption.has_keys() && !bound.ip().is_loopback() {
        tracing::warn!(
            %bound,
            "gossip is not encrypted: anyone who can reach this address can join and \
             impersonate members; set --key-file on all agents"
        );
    }
    encryption
}

/// Starts the core, which is the protocol's state machine without I/O, from the stored state.
fn core(
    identity: Identity,
    options: &NodeConfig,
    restored: &Restored,
    rng_seed: u64,
    clock: &Clock,
) -> Result<protocol::Node, StartError> {
    let startup = Startup {
        rng_seed,
        join: last_run::join_list(options),
        saved: last_run::saved_state(options, restored, clock.wall_now()),
        since_epoch: clock.source.since_epoch(),
        keyring: options.keyring.clone(),
        maintenance: options.maintenance.clone(),
        stores_events: true,
        detects_exits: options.exit_detection,
        serves_queries: true,
        expects_scale_downs: options.expects_scale_downs,
        marks_faulty_link: options.mark_faulty_link,
        omits_when_marked: options.omit_when_marked,
    };
    let config = options.config.clone();
    let mut effects = Effects::new();
    let core = protocol::Node::start(identity, config, startup, clock.now(), &mut effects);

    // The other events are not reported, because the first snapshot already shows their result.
    for event in effects.outbox.events {
        if let Event::SavedMembersIgnored(former) = event {
            last_run::warn_of_move(former);
        }
    }

    core.map_err(|error| match error {
        NodeError::Config(error) => StartError::Config(error),
        NodeError::Metadata(error) => StartError::Metadata(error),
    })
}
