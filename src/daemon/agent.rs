//! Starts the standalone agent and runs it until shutdown.

pub(super) mod process;
mod program;
mod restart;
mod seeds;
mod shutdown;
pub(super) mod startup;

use std::io::{self, Write};
use std::sync::Arc;

use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};

use self::process::ready::Ready;
use self::process::reload::{Inbox, Reloader};
use self::process::signals::{Hangups, Requests, Restarts, StdinRole};
use self::process::supervisor::Supervisor;
use self::process::{admin_socket, ready, socket, supervisor};
use self::restart::Restarter;
pub(crate) use self::shutdown::Ending;
use self::shutdown::{Announcement, Serving};
use super::alerts::{self, Alerts, Records};
use super::credentials::Credentials;
use super::diagnostics::history::History;
use super::handlers::Callers;
use super::os::descriptors;
use super::services::checks::Certificates;
use super::services::cluster_catalog::{Views, retirement};
use super::services::local_registry::{Registry, Restored};
use super::{dns, http, router};

use self::startup::check::Running;
use self::startup::next::NextStart;
use self::startup::{Addresses, Listeners, RunError};
use super::settings::{AgentConfig, LinkMarking, Loader};
use crate::api::Problem;
use crate::member::{Attribute, Keyring, Metadata};
use crate::node::{Node, NodeConfig, StartError, Store};
use crate::store::SqliteStore;
use crate::telemetry;
use crate::telemetry::{Metrics, Telemetry};
use crate::util::task::{SpawnBoxed, spawn_boxed};

/// Runs an agent until a signal, an HTTP request or the end of stdin makes it leave or restart. When
/// `hangups` reports SIGHUP, the settings are reloaded with `reread`.
pub(crate) async fn run(
    settings: AgentConfig,
    stdin: StdinRole,
    (hangups, restarts): (Hangups, Restarts),
    reread: Loader,
) -> Result<Ending, RunError> {
    // First come the steps that can fail on bad settings, so that the cluster never hears of an agent that cannot run.
    startup::require_key(&settings)?;
    let mut requests = Requests::listen(stdin, hangups, restarts).map_err(RunError::System)?;
    let log = super::logging::init(settings.log_format, &settings.log_level)?;
    log_warnings(&settings);
    descriptors::raise_limit();
    let supervisor = Arc::new(Supervisor::of_environment());

    let http_writes = startup::decide_writes(&settings)?;
    let credentials = startup::load_credentials(&settings)?;
    let check_certificates = Certificates::load(&settings.check_tls, settings.name.as_str())?;
    let store = startup::open_store(&settings)?;
    let (restored, metadata) = startup::restore_services(&settings, &store)?;
    // Trial runs on loopback reuse names and ports, so the members that such a run has saved are forgotten.
    startup::end_experiment(&settings, &store, &restored);
    let keyring = startup::load_keys(&settings, &store)?;
    let listeners = Listeners::bind(&settings)?;
    let bound = listeners.addresses;

    // The node starts to gossip here, and the services that depend on it follow.
    let (telemetry, metrics) = start_telemetry(&store)?;
    let node = start_node(&settings, &store, metadata, &restored, keyring, telemetry).await?;
    // From now on, the event log names the tags and services that each update changes.
    node.log_changed_keys().await;
    // This keeps the node's join list equal to `join` plus the output of `join_command`.
    let seeds = seeds::Follower::start(&node, &settings);
    let (callers, records) = start_handlers(&node, &settings, &store);
    dedicate(&node).await;

    // `registry` has this node's services and runs their checks. `views` has those of the whole cluster, for lookups.
    let registry = registry(restored, check_certificates, node.clone());
    let views = Arc::new(Views::new(settings.keep_suspects, &node));
    let locks = super::locks::Service::start(&node, &settings, &metrics).await;

    // `running` can test whether the agent would start again with its present files. Restarts and reloads use it.
    let running = Running::new(reread, &settings, node.snapshot().node.bound, &bound);
    let (restarter, restart_requests) = Restarter::new(running.clone(), registry.clone());
    let (inbox, reloads) = Inbox::new(requests.reloads(), &settings);
    let mut reloading = serve_sockets(&settings, &bound, (&reloads, &credentials));

    let (history, _background) = start_background(&node, &views, &store, &metrics, &credentials);
    let (names, unresolved) = serve_dns(listeners.dns, &bound, &node, &views, &metrics, &settings);
    // The HTTP API needs all of the above. `next` reports a problem if the agent could not start again.
    let next = NextStart::new(&running, &settings, &node);
    let subsystems = router::Subsystems {
        node: node.clone(),
        store: Arc::clone(&store),
        metrics: Arc::clone(&metrics),
        reported: problem_sources(&seeds, &history, next, listeners.problems, unresolved),
        history,
        registry: registry.clone(),
        views: Arc::clone(&views),
        locks: locks.gateway(),
        restarts: restart_requests,
        reloads,
        dns: bound.dns.borrow().first().copied(),
        connections: settings.http_connections,
        writes: http_writes,
        credentials: Arc::clone(&credentials),
        access: http::Rules::of(&settings),
    };
    let api = router::Api::new(listeners.http, subsystems);

    // The listeners are already bound, so a client that reacts to the ready line waits until the server starts below.
    let _supervised = announce(&node, &bound, &settings, &supervisor);
    let reloader = Reloader {
        running,
        seeds,
        registry: registry.clone(),
        node: node.clone(),
        log: log.level(),
        metrics,
        store: Arc::clone(&store),
        credentials,
        callers,
        alerts: Alerts::start(api.app(), records, &settings.recipients),
        supervisor: Arc::clone(&supervisor),
    };

    let serving = Serving {
        server: (!settings.http.is_off()).then(|| Server::start(api)),
        names,
        views,
        registry,
        restarter,
        store,
        supervisor,
        leave_timeout: settings.leave_timeout,
        on_sigterm: Announcement::on_sigterm(&settings),
    };
    reloading.spawn_boxed(reloader.serve(settings, inbox));
    let outcome = serving.until_shutdown(&node, &mut requests).await;
    locks.stop().await;
    outcome
}

/// Tells the node that it runs in an agent, and is not embedded in another program. It then refreshes the failure
/// detector's phi values and the round-trip times only while a client wants them. After it has left the cluster, it
/// keeps its last table usable for lookups until the process exits.
async fn dedicate(node: &Node) {
    node.sample_on_demand().await;
    node.last_until_exit().await;
}

/// Starts the event handlers and webhooks. The caller does this right after the node starts, so that the first queries
/// find their handlers.
///
/// Returns the delivery tasks, and the records of which problems each target has been told about. Alerts share those.
fn start_handlers(
    node: &Node,
    settings: &AgentConfig,
    store: &Arc<SqliteStore>,
) -> (Callers, Arc<Records>) {
    // The built-in responder for `rumord service retire` comes first, because the handlers take every remaining query.
    spawn_boxed(retirement::serve(node));
    let records = Arc::new(Records::default());
    let callers = Callers::start_on(node, &settings.recipients, store.clone(), records.clone());
    (callers, records)
}

/// Collects the parts of the agent that report problems of their own through the API. `unresolved` has the DNS
/// server's failed lookups.
fn problem_sources(
    seeds: &seeds::Follower,
    history: &History,
    next: NextStart,
    [http, dns]: [watch::Receiver<Option<Problem>>; 2],
    unresolved: dns::Unresolved,
) -> Vec<Box<dyn http::ProblemSource>> {
    vec![
        Box::new(seeds.problem()),
        Box::new(history.address_problem()),
        Box::new(next),
        Box::new(http),
        Box::new(dns),
        Box::new(unresolved),
    ]
}

impl http::ProblemSource for dns::Unresolved {
    fn problems(&self) -> http::PendingProblems {
        Box::pin(std::future::ready(Vec::from_iter(self.problem())))
    }
}

/// Serves the Unix sockets on which local commands request a reload or the admin token, until the set is dropped.
fn serve_sockets(
    settings: &AgentConfig,
    bound: &Addresses,
    (reloads, credentials): (&http::Reloads, &Arc<Credentials>),
) -> JoinSet<()> {
    let server = socket::Server {
        reloads: reloads.clone(),
        credentials: Arc::clone(credentials),
        config: settings.origin.paths.clone(),
        http: bound.http.clone(),
    };
    let mut tasks = server.start(settings);
    tasks.spawn_boxed(admin_socket::start(
        bound.http.clone(),
        Arc::clone(credentials),
    ));
    tasks
}

/// Runs the tasks for the history, catalog and metrics until the set is dropped.
fn start_background(
    node: &Node,
    views: &Arc<Views>,
    store: &Arc<SqliteStore>,
    metrics: &Arc<Metrics>,
    credentials: &Arc<Credentials>,
) -> (History, JoinSet<()>) {
    let mut tasks = JoinSet::new();
    let (history, recording) = History::start(node, store, metrics, Arc::clone(credentials));
    tasks.spawn_boxed(recording);
    tasks.spawn_boxed(Arc::clone(views).follow(node.clone()));
    tasks.spawn_boxed(telemetry::upkeep(Arc::clone(metrics)));
    tasks.spawn_boxed(telemetry::measure_convergence(
        node.converged(),
        Arc::clone(metrics),
    ));
    (history, tasks)
}

/// A running HTTP server.
struct Server {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Server {
    fn start(api: router::Api) -> Self {
        let (stop, stopped) = oneshot::channel();
        let shutdown = async {
            let _ = stopped.await;
        };
        Server {
            stop,
            task: spawn_boxed(api.serve(shutdown)),
        }
    }

    /// Ends blocking queries and waits briefly for responses in progress.
    async fn stop(self) {
        let _ = self.stop.send(());
        if let Err(error) = self.task.await {
            tracing::error!(%error, "the HTTP server failed");
        }
    }
}

/// Logs the warnings about the settings, and one if tokens could be intercepted on the network.
fn log_warnings(settings: &AgentConfig) {
    for warning in &settings.warnings {
        tracing::warn!("{warning}");
    }
    let security = &settings.http_security;
    if let Some(address) = settings
        .http
        .possible()
        .find(|address| !address.ip().is_loopback())
        && security.tokens.is_some()
        && security.certificate.is_none()
    {
        tracing::warn!(
            %address,
            "HTTP tokens are sent unencrypted; set --tls-cert and --tls-key"
        );
    }
}

/// Serves DNS until the set is dropped, unless it is off.
fn serve_dns(
    sockets: UnboundedReceiver<dns::Sockets>,
    bound: &Addresses,
    node: &Node,
    views: &Arc<Views>,
    metrics: &Arc<Metrics>,
    settings: &AgentConfig,
) -> (Option<JoinSet<()>>, dns::Unresolved) {
    let unresolved = dns::Unresolved::default();
    if settings.dns.is_off() {
        return (None, unresolved);
    }

    let node = node.clone();
    let views = Arc::clone(views);
    let served = dns::Served {
        table: Arc::new(move || views.latest(&node)),
        zone: settings.dns_zone.clone(),
        policy: settings.dns_policy,
        metrics: Arc::clone(metrics),
    };

    let mut server = JoinSet::new();
    let networks = settings.dns_forward_from.clone();
    let options = dns::Options {
        recursors: settings.recursors.clone(),
        unresolved: unresolved.clone(),
        may_forward: Box::new(move |ip| networks.iter().any(|network| network.contains(ip))),
        http: bound.http.clone(),
    };
    server.spawn_boxed(dns::serve(sockets, served, options));
    (Some(server), unresolved)
}

/// Starts the node's observer, and makes `store` report to the same metrics.
fn start_telemetry(store: &SqliteStore) -> Result<(Arc<Telemetry>, Arc<Metrics>), RunError> {
    let telemetry = Arc::new(Telemetry::start().map_err(RunError::System)?);
    let metrics = telemetry.metrics();
    store.count_in(&metrics);
    Ok((telemetry, metrics))
}

/// Starts the protocol on its own thread, where no other work of the agent can delay it.
async fn start_node(
    settings: &AgentConfig,
    store: &Arc<SqliteStore>,
    mut metadata: Metadata,
    restored: &Restored,
    keyring: Option<Keyring>,
    observer: Arc<Telemetry>,
) -> Result<Node, StartError> {
    // Two settings reach the other members as reserved tags: how long to remember this member after it has gone, and
    // which of its handlers and webhooks receive alerts.
    if let Some(retention) = settings.ephemeral {
        let key = Attribute::Ephemeral.key().into();
        metadata.tags.insert(key, retention.as_secs().to_string());
    }
    if let Some(value) = alerts::initial_attribute(&settings.recipients) {
        metadata.tags.insert(Attribute::Alerts.key().into(), value);
    }

    let config = NodeConfig {
        name: settings.name.clone(),
        cluster: settings.cluster.clone(),
        join: settings.join.clone(),
        tags: (&metadata.tags).into(),
        services: metadata.services,
        generation: store.generation(),
        node_id: store.node_id(),
        config: settings.protocol.clone(),
        keyring: keyring.map(Arc::new),
        sealing: settings.sealing.mode(),
        insecure: settings.insecure,
        leave_timeout: settings.leave_timeout,
        store: Arc::clone(store) as Arc<dyn Store>,
        observer,
        addresses: settings.gossip.clone(),
        exit_detection: settings.exit_detection,
        mark_faulty_link: settings.mark_faulty_link != LinkMarking::Off,
        omit_when_marked: settings.mark_faulty_link == LinkMarking::Omit,
        doubt_timeout: settings.doubt_timeout,
        // With this setting, a member that is stopped for good announces a restart too, and then never returns.
        expects_scale_downs: settings.restart_on_sigterm,
        dedicated_thread: true,
        maintenance: restored.window(),
        join_command: settings.join_command.clone(),
        // Only tests replace the system's network with a virtual host.
        host: None,
    };

    // The store queues a delivery of each event to these handlers and webhooks, so it needs them before the first
    // event.
    store.tell(settings.targets());
    config.start().await
}

/// Starts the registry of this node's services, which passes each change to the node for gossip.
fn registry(restored: Restored, certificates: Certificates, node: Node) -> Registry {
    Registry::start(restored, certificates, move |changes, expected| {
        let node = node.clone();
        Box::pin(async move { node.change_services(changes, expected).await })
    })
}

/// Prints the ready line and keeps the service manager informed until the set is dropped. A closed
/// stdout is not fatal.
fn announce(
    node: &Node,
    bound: &Addresses,
    settings: &AgentConfig,
    supervisor: &Arc<Supervisor>,
) -> JoinSet<()> {
    let snapshot = node.snapshot();
    let [http, dns] = [&bound.http, &bound.dns].map(|addresses| addresses.borrow().clone());
    let ready = Ready {
        name: snapshot.local.clone(),
        gossip: snapshot.node.bound,
        http: http.first().copied(),
        dns: dns.first().copied(),
    };
    let further = [("http", &http), ("dns", &dns)]
        .map(|(name, addresses)| ready::further_addresses(name, addresses))
        .concat();

    let mut stdout = io::stdout().lock();
    if let Err(error) = writeln!(stdout, "{ready}{further}").and_then(|()| stdout.flush()) {
        tracing::warn!(%error, "cannot print the ready line");
    }
    let data_dir = settings.data_dir.as_deref().unwrap_or("off".as_ref());
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"), commit = super::build::commit(),
        name = %ready.name, cluster = %snapshot.cluster,
        gossip = %ready.gossip, http = ready::list(&http),
        dns = ready::list(&dns), data_dir = %data_dir.display(), "agent started"
    );

    supervisor.ready();
    let mut tasks = JoinSet::new();
    tasks.spawn_boxed(supervisor::watch(Arc::clone(supervisor), node.clone()));
    tasks.spawn_boxed(supervisor::report(Arc::clone(supervisor), node.clone()));
    tasks
}
