//! Assembles a node from its options and spawns the driver.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::handle::Node;
use super::thread;
use crate::node::clock::Clock;
use crate::node::crypto::encryption::Encryption;
use crate::node::discovery::resolve::{self, Family};
use crate::node::driver::events::EventPipeline;
use crate::node::driver::inbox::Inbox;
use crate::node::driver::publisher::Publisher;
use crate::node::driver::traffic::Traffic;
use crate::node::driver::transport::Transport;
use crate::node::driver::{Driver, Parts};
use crate::node::error::StartError;
use crate::node::events::first_second::FirstSecond;
use crate::node::events::store::{self, Restored, StoredAges};
use crate::node::last_run::RunRecorder;
use crate::node::net::address::Host;
use crate::node::net::advertise::Advertised;
use crate::node::net::channels::Channels;
use crate::node::net::sockets::Sockets;
use crate::node::options::{GossipAddresses, NodeConfig};
use crate::node::snapshot::rings::RingCache;
use crate::node::snapshot::service_cache::ServiceCache;
use crate::protocol::{
    self, Bootstrap, Command, Effects, Identity, Input, MetadataChange, NodeError, Outbox,
};
use crate::time::Instant;
use crate::wire::{ClusterTag, Sealer};

impl NodeConfig {
    pub(crate) async fn start(self) -> Result<Node, StartError> {
        // Sockets, tasks and the handle's timeouts would panic without a runtime.
        tokio::runtime::Handle::try_current().map_err(|_| StartError::NoRuntime)?;
        if self.dedicated_thread && self.host.is_none() {
            return thread::start(assemble(self)).await;
        }
        let (node, event_loop) = assemble(self).await?;
        tokio::spawn(event_loop);
        Ok(node)
    }
}

/// Binds the sockets on the current runtime, and returns the handle and the driver's event loop.
async fn assemble(
    options: NodeConfig,
) -> Result<(Node, impl Future<Output = ()> + Send + use<>), StartError> {
    resolve::check(&options.join)?;
    let (sockets, advertised) = listen(&options).await?;
    let address = advertised.address();
    let bound = sockets.listening.reported(address);
    let clock = Clock::start(options.time())?;
    let identity = identity(&options, address);
    let restored = options.store.load();
    let rng_seed = options.random()?;
    tracing::debug!(rng_seed, %bound, %address, "starting the node");
    let recorder = RunRecorder::new(&options, address);
    let mut core = core(identity, &options, &restored, &recorder, rng_seed, &clock)?;
    configure(&mut core, &options, clock.now());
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
    let first_second = match options.store.life() {
        Some(_) => FirstSecond::passed(),
        None => FirstSecond::timed_by(options.time(), options.generation),
    };
    let (requests, inbox) = Inbox::new();
    let coordinates = watch::Sender::new(core.coordinates().clone());
    let responders = Arc::default();
    let sealer = Sealer::new(&options.cluster, options.keyring.clone(), options.sealing);
    let node = Node {
        services,
        snapshot: Arc::clone(publisher.slot()),
        history: publisher.history().clone(),
        interests: publisher.interests().clone(),
        rings: RingCache::default(),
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
        #[cfg(feature = "locks")]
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
        recorder,
        traffic: node.traffic.clone(),
    };
    Ok((node, Driver::new(parts, options).run(inbox)))
}

/// Applies the options that are not part of the core's configuration.
fn configure(core: &mut protocol::Node, options: &NodeConfig, now: Instant) {
    if options.exit_detection {
        core.handle_command(now, Command::EnableWatches, &mut Effects::new());
    }
    if options.expects_scale_downs {
        core.handle_command(now, Command::ExpectScaleDowns, &mut Effects::new());
    }
    if let Some(lease) = options.maintenance.clone() {
        let change = &MetadataChange::BeginMaintenance(lease);
        core.handle(now, Input::Describe { change }, &mut Outbox::new());
    }
}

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
    let targets = resolve::literals(&options.join);
    let work = move || {
        let sockets = Sockets::bind(&bind)?;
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

#[cfg(feature = "daemon")]
impl GossipAddresses {
    /// Fails if a node could not start on these addresses once those in use that `will_be_free`
    /// accepts are closed. Blocks if a name has to be looked up.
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

/// Creates the core and restores the stored state.
fn core(
    identity: Identity,
    options: &NodeConfig,
    restored: &Restored,
    recorder: &RunRecorder,
    rng_seed: u64,
    clock: &Clock,
) -> Result<protocol::Node, StartError> {
    let bootstrap = if options.join.is_empty() && options.join_command.is_none() {
        Bootstrap::Alone
    } else {
        Bootstrap::Join
    };
    let (ages, now) = (options.store.load_ages(), clock.now());
    let mut core = protocol::Node::new(identity, options.config.clone(), bootstrap, rng_seed, now)
        .map_err(|error| match error {
            NodeError::Config(error) => StartError::Config(error),
            NodeError::Metadata(error) => StartError::Metadata(error),
        })?;
    // These inputs produce no output before the first deadline.
    let mut outbox = Outbox::new();
    let is_new = !restored.has_known_others(&options.name);
    // A new node that has not published starts after the events that its seed has.
    if !is_new || !restored.marks.is_empty() || !restored.user_events.is_empty() {
        let known = Input::RestoreEvents {
            events: &restored.user_events,
            marks: &restored.marks,
        };
        core.handle(now, known, &mut outbox);
    }
    if let Some(ring) = &options.keyring {
        core.handle(now, Input::Keyring { ring }, &mut outbox);
    }
    let last = options.store.load_last_run();
    if !recorder.has_moved(&last, &restored.members) {
        if let Some(view) = &last.view {
            core.handle_command(now, Command::RestoreView(view), &mut Effects::new());
        }
        let members = store::remembered(&restored.members, clock.wall_now());
        core.handle(now, Input::Remember { members: &members }, &mut outbox);
    } else if !restored.members.is_empty() {
        tracing::info!(
            "ignoring the saved members, because this node left and has a new join list"
        );
    }
    restore_ages(&mut core, now, &ages, is_new);
    Ok(core)
}

/// A node counts as starting now until it has known another member.
fn restore_ages(core: &mut protocol::Node, now: Instant, ages: &StoredAges, is_new: bool) {
    let effects = &mut Effects::new();
    core.handle_command(now, Command::RestoreEventAges(&ages.events), effects);
    core.handle_command(now, Command::RestorePeerAges(&ages.peers), effects);
    if let Some(age) = is_new.then_some(Duration::ZERO).or(ages.member) {
        let (unix_ms, peers) = (0, &[]);
        core.handle_command(
            now,
            Command::SetFirstStart {
                unix_ms,
                age,
                peers,
            },
            effects,
        );
    }
}
