//! Starts the standalone agent and runs it until shutdown.

mod restart;
mod shutdown;

use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::io::Errno;
use thiserror::Error;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};

use self::restart::Restarter;
pub(crate) use self::shutdown::Ending;
use self::shutdown::Serving;
use super::catalog::Views;
use super::credentials::{CredentialError, Credentials};
use super::descriptors;
use super::dns;
use super::files;
use super::handlers::Callers;
use super::http::{self, Membership, State, Writes};
use super::keyring::{self, KeyringError, RingFile};
use super::process::ready::Ready;
use super::process::reload::{self, Inbox, Reloader, Reread};
use super::process::signals::{Hangups, Requests, Restarts, StdinRole};
use super::process::supervisor::{self, Supervisor};
use super::registry::{self, DataDir, Registry, Restored, Window};
use super::seeds::{self, Sources};
use super::settings::{AgentConfig, Loader, Settings};
use super::store::{SqliteStore, StoreError};
use super::telemetry::{self, LoggingError, Metrics, Telemetry};
use crate::member::{Attribute, Generation, Keyring, Lease, Metadata, NodeId};
use crate::node::{Fault, Node, Options, Prepared, StartError, Store};

/// The length of the accept queue. All watchers may connect at once after a restart.
const HTTP_BACKLOG: i32 = 4096;

/// The reason why an agent failed to start or to shut down gracefully.
#[derive(Debug, Error)]
pub enum RunError {
    /// Logging cannot start.
    #[error(transparent)]
    Logging(#[from] LoggingError),
    /// The data directory cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The HTTP address is in use or is not local.
    #[error(
        "cannot serve HTTP on {address} ({source}); free the port or choose another with --http"
    )]
    HttpBind {
        /// The configured address.
        address: SocketAddr,
        /// The underlying error.
        source: io::Error,
    },
    /// The DNS address is in use, is not local, or needs privileges.
    #[error(
        "cannot serve DNS on {address} ({source}); free the port or choose another with --dns; \
         ports below 1024 need CAP_NET_BIND_SERVICE"
    )]
    DnsBind {
        /// The configured address.
        address: SocketAddr,
        /// The underlying error.
        source: io::Error,
    },
    /// Writes are enabled without authentication on a non-loopback address.
    #[error(
        "--http-writes on would allow unauthenticated writes on {0}; set --http-token-file or \
         --tls-client-ca, use --http-writes auto, or listen on loopback (127.0.0.1)"
    )]
    OpenWrites(SocketAddr),
    /// The keys cannot be used.
    #[error(transparent)]
    Keys(#[from] KeyringError),
    /// A file with tokens, certificates or keys cannot be used.
    #[error(transparent)]
    Credentials(#[from] CredentialError),
    /// The node did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A thread, signal handler or random number was unavailable.
    #[error("cannot start ({0}); check the process's resource limits")]
    System(io::Error),
    /// The node stopped without having been asked to.
    #[error("the node stopped unexpectedly; check the log and restart the agent")]
    NodeStopped,
    /// A second signal interrupted the graceful shutdown.
    #[error("shutdown forced by {cause}; other members may declare this node dead")]
    Cut {
        /// The signal.
        cause: &'static str,
        /// 128 plus its number.
        code: u8,
    },
}

impl RunError {
    /// The process's exit code: 78 for a bad configuration, 1 for other failures, 128 plus the
    /// signal's number when a second signal ended the agent.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            RunError::Logging(LoggingError::Level(_))
            | RunError::OpenWrites(_)
            | RunError::Keys(_)
            | RunError::Credentials(_) => 78,
            RunError::Store(error) => error.exit_code(),
            RunError::Start(error) if error.fault() == Fault::Caller => 78,
            RunError::Cut { code, .. } => *code,
            RunError::Logging(_)
            | RunError::HttpBind { .. }
            | RunError::DnsBind { .. }
            | RunError::Start(_)
            | RunError::System(_)
            | RunError::NodeStopped => 1,
        }
    }

    /// Whether a file or directory is unavailable for a reason that may pass, although the error
    /// has the exit code of a bad configuration.
    pub(crate) fn is_unavailable(&self) -> bool {
        match self {
            RunError::Credentials(error) | RunError::Keys(KeyringError::Unread(error)) => {
                error.is_unavailable()
            }
            RunError::Store(StoreError::Directory { source, .. }) => files::may_pass(source),
            RunError::Store(StoreError::InUse { .. }) => true,
            _ => false,
        }
    }
}

/// Runs an agent until it leaves the cluster because of a signal, an HTTP request or the end of
/// stdin. When `hangups` reports SIGHUP, the settings are reloaded with `reread`.
///
/// # Errors
/// See [`RunError`].
pub async fn run(
    settings: Settings,
    stdin: StdinRole,
    (hangups, reread): (Hangups, Reread),
) -> Result<(), RunError> {
    let reread = Arc::new(move || reread().map(AgentConfig::from));
    run_configured(settings.into(), stdin, (hangups, None), reread).await?;
    Ok(())
}

/// Like [`run`], including the settings that [`Settings`] has no field for. An agent with
/// [`Restarts`] can also end for an announced restart.
pub(crate) async fn run_configured(
    settings: AgentConfig,
    stdin: StdinRole,
    (hangups, restarts): (Hangups, Option<Restarts>),
    reread: Loader,
) -> Result<Ending, RunError> {
    let mut requests = Requests::listen(stdin, hangups, restarts).map_err(RunError::System)?;
    let log = telemetry::init_logging(settings.log_format, &settings.log_level)?;
    settings.log_warnings();
    descriptors::raise_limit();
    let supervisor = Arc::new(Supervisor::of_environment());
    let writes = decide_writes(&settings)?;
    let credentials = load_credentials(&settings)?;
    let store = open_store(&settings)?;
    let (restored, metadata) = restore_services(&settings, &store)?;
    let keyring = load_keys(&settings, &store)?;
    let listener = bind_http(settings.http).await?;
    let names = bind_dns(settings.dns).await?;
    let (telemetry, metrics) = start_telemetry(&store)?;
    store.tell(settings.targets.clone());
    let options = Options {
        keyring,
        observer: telemetry,
        ..options(&settings, &store, metadata)
    };
    let node = start_node(&settings, options, restored.window.as_ref()).await?;
    node.log_changed_keys().await;
    let (seeds, _following) = follow_seeds(&node, &settings);
    // Started at once, so that the first queries find their handlers.
    let callers = start_callers(&node, &settings, &store);
    node.sample_on_demand().await;
    let state = State {
        node: Arc::new(node.clone()),
        store: Arc::clone(&store),
        metrics: Arc::clone(&metrics),
        writes,
        credentials: Arc::clone(&credentials),
        dns: names.as_ref().map(|sockets| sockets.address),
    };
    let registry = registry(restored, node.clone());
    let views = Arc::new(Views::new(settings.keep_suspects, &node));
    let locks = super::locks::Service::start(&node, &settings, &metrics).await;
    let (restarter, restarts) = Restarter::new(&settings, reread.clone(), registry.clone()).await;
    let (inbox, reloads) = Inbox::new(requests.reloads());
    let mut reloading = serve_reload_socket(&requests, &reloads);
    let subsystems = http::Subsystems {
        registry: registry.clone(),
        views: Arc::clone(&views),
        locks: locks.gateway(),
        restarts: requests.allows_restarts().then_some(restarts),
        reloads: Some(reloads),
        key_file: settings.key_file.clone(),
        connections: settings.http_connections,
    };
    let dns = state.dns;
    let names = names.map(|sockets| serve_dns(sockets, &state, views.clone(), &settings.dns_zone));
    let server =
        listener.map(|(listener, address)| Server::start(listener, address, state, subsystems));
    announce(&node, server.as_ref().map(|server| server.address), dns);
    supervisor.ready();
    let _background = start_background(&node, views, &metrics, &supervisor);
    let reloader = Reloader {
        reread,
        seeds,
        registry: registry.clone(),
        node: node.clone(),
        log: log.level(),
        metrics,
        store: Arc::clone(&store),
        credentials,
        callers,
        supervisor: Arc::clone(&supervisor),
    };
    let serving = Serving {
        server,
        names,
        registry,
        restarter,
        store,
        supervisor,
        leave_timeout: settings.leave_timeout,
    };
    reloading.spawn(reloader.serve(settings, inbox));
    let outcome = serving.until_shutdown(&node, &mut requests).await;
    locks.stop().await;
    outcome
}

/// Keeps the node's join list up to date until the set is dropped.
fn follow_seeds(node: &Node, settings: &AgentConfig) -> (watch::Sender<Sources>, JoinSet<()>) {
    let (sender, sources) = watch::channel(Sources::of(settings));
    let mut tasks = JoinSet::new();
    tasks.spawn(seeds::follow(node.clone(), sources));
    (sender, tasks)
}

/// Serves the reload socket until the set is dropped, if the process is nothing but an agent.
fn serve_reload_socket(requests: &Requests, reloads: &http::Reloads) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    if requests.allows_restarts()
        && let Some(listener) = reload::socket::listen()
    {
        tasks.spawn(reload::socket::serve(listener, reloads.clone()));
    }
    tasks
}

/// Runs the tasks for the catalog, metrics and the service manager until the set is dropped.
fn start_background(
    node: &Node,
    views: Arc<Views>,
    metrics: &Arc<Metrics>,
    supervisor: &Arc<Supervisor>,
) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    tasks.spawn(http::follow_catalog(views, Arc::new(node.clone())));
    tasks.spawn(telemetry::upkeep(Arc::clone(metrics)));
    tasks.spawn(telemetry::measure_convergence(
        node.converged(),
        Arc::clone(metrics),
    ));
    tasks.spawn(supervisor::watch(Arc::clone(supervisor), node.clone()));
    tasks.spawn(supervisor::report(Arc::clone(supervisor), node.clone()));
    tasks
}

/// A running HTTP server.
struct Server {
    address: SocketAddr,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Server {
    fn start(
        listener: TcpListener,
        address: SocketAddr,
        state: State,
        subsystems: http::Subsystems,
    ) -> Self {
        let (stop, stopped) = oneshot::channel();
        let shutdown = async {
            let _ = stopped.await;
        };
        Server {
            address,
            stop,
            task: tokio::spawn(http::serve_agent(listener, state, subsystems, shutdown)),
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

fn decide_writes(settings: &Settings) -> Result<Writes, RunError> {
    let Some(address) = settings.http else {
        return Ok(Writes::Off);
    };
    let decided = Writes::decide(settings.http_writes, address, &settings.http_security);
    decided.ok_or(RunError::OpenWrites(address))
}

fn load_credentials(settings: &AgentConfig) -> Result<Arc<Credentials>, CredentialError> {
    let credentials = Credentials::load(&settings.http_security)?;
    warn_about_plaintext_tokens(settings);
    Ok(Arc::new(
        credentials.protecting_reads(settings.protects_reads()),
    ))
}

/// Warns if bearer tokens could be intercepted on the network.
fn warn_about_plaintext_tokens(settings: &Settings) {
    let security = &settings.http_security;
    if let Some(address) = settings.http.filter(|address| !address.ip().is_loopback())
        && security.tokens.is_some()
        && security.certificate.is_none()
    {
        tracing::warn!(
            %address,
            "HTTP tokens are sent unencrypted; set --tls-cert and --tls-key"
        );
    }
}

async fn bind_http(
    address: Option<SocketAddr>,
) -> Result<Option<(TcpListener, SocketAddr)>, RunError> {
    let Some(address) = address else {
        return Ok(None);
    };
    let refuse = |source| RunError::HttpBind { address, source };
    let listener = match TcpListener::bind(address).await {
        // `[::]` means every address, also on a kernel without IPv6.
        Err(error)
            if address.ip().is_unspecified()
                && Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT) =>
        {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await
        }
        result => result,
    };
    let listener = listener.map_err(refuse)?;
    socket2::SockRef::from(&listener)
        .listen(HTTP_BACKLOG)
        .map_err(refuse)?;
    let bound = listener.local_addr().map_err(refuse)?;
    Ok(Some((listener, bound)))
}

async fn bind_dns(address: Option<SocketAddr>) -> Result<Option<dns::Sockets>, RunError> {
    let Some(address) = address else {
        return Ok(None);
    };
    let bound = dns::Sockets::bind(address).await;
    bound
        .map(Some)
        .map_err(|source| RunError::DnsBind { address, source })
}

/// Serves DNS until the set is dropped.
fn serve_dns(
    sockets: dns::Sockets,
    state: &State,
    views: Arc<Views>,
    zone: &dns::Zone,
) -> JoinSet<()> {
    let node = Arc::clone(&state.node);
    let served = dns::Served {
        table: Arc::new(move || views.latest(|| node.snapshot())),
        zone: zone.clone(),
        metrics: Arc::clone(&state.metrics),
    };
    let mut server = JoinSet::new();
    server.spawn(dns::serve(sockets, served));
    server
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
    options: Options,
    window: Option<&Window>,
) -> Result<Node, StartError> {
    let prepared = Prepared {
        addresses: settings.gossip.clone(),
        exit_detection: settings.exit_detection,
        dedicated_thread: true,
        maintenance: window.map(|window| Lease {
            length: window.remaining,
            reason: window.reason.clone(),
        }),
        expects_seeds: settings.join_command.is_some(),
        options,
    };
    prepared.start().await
}

/// Builds the node's options, except for the keyring and the observer.
fn options(settings: &AgentConfig, store: &Arc<SqliteStore>, mut metadata: Metadata) -> Options {
    if let Some(retention) = settings.ephemeral {
        let key = Attribute::Ephemeral.key().into();
        metadata.tags.insert(key, retention.as_secs().to_string());
    }
    Options {
        cluster: settings.cluster.clone(),
        bind: settings.bind,
        advertise: settings.advertise,
        join: settings.join.clone(),
        tags: metadata.tags,
        services: metadata.services,
        config: settings.protocol.clone(),
        sealing: settings.sealing.mode(),
        leave_timeout: settings.leave_timeout,
        store: Arc::clone(store) as Arc<dyn Store>,
        ..Options::new(settings.name.clone(), store.generation(), store.node_id())
    }
}

fn valid_definitions(settings: &AgentConfig) -> Result<registry::Definitions, StartError> {
    let definitions = settings.all_definitions().map_err(StartError::Instances)?;
    definitions
        .validate(&settings.tags)
        .map_err(|error| StartError::Instances(error.to_string()))?;
    Ok(definitions)
}

/// Runs the startup checks that change nothing, so that a running agent can repeat them.
fn check_startup(settings: &AgentConfig) -> Result<(), RunError> {
    decide_writes(settings)?;
    Credentials::load(&settings.http_security)?;
    valid_definitions(settings)?;
    let kept = settings.data_dir.as_deref().map(RingFile::of);
    keyring::load(settings.key_file.as_deref(), kept.as_ref())?;
    Ok(())
}

/// Combines the configured and the saved tags and services.
fn restore_services(
    settings: &AgentConfig,
    store: &SqliteStore,
) -> Result<(Restored, Metadata), RunError> {
    let data_dir = settings.data_dir.as_deref().map(|path| DataDir {
        path,
        previous: store.previous_generation,
        generation: store.generation(),
    });
    let definitions = valid_definitions(settings)?;
    Restored::load(&settings.tags, &definitions, data_dir).map_err(|error| {
        RunError::Store(StoreError::File {
            path: settings
                .data_dir
                .clone()
                .unwrap_or_default()
                .join(registry::FILE_NAME),
            reason: error.to_string(),
        })
    })
}

fn registry(restored: Restored, node: Node) -> Registry {
    Registry::start(restored, move |changes, expected| {
        Membership::change_services(&node, changes, expected)
    })
}

/// Loads the gossip keys and has the store save later changes to them.
fn load_keys(
    settings: &Settings,
    store: &SqliteStore,
) -> Result<Option<Arc<Keyring>>, KeyringError> {
    let kept = settings.data_dir.as_deref().map(RingFile::of);
    let ring = keyring::load(settings.key_file.as_deref(), kept.as_ref())?;
    if let Some(kept) = kept {
        store.keep_keyring(kept);
    }
    Ok(ring.map(Arc::new))
}

/// The store in the data directory. Without one it is in memory, the generation comes from the
/// clock, and the node id is random.
fn open_store(settings: &AgentConfig) -> Result<Arc<SqliteStore>, RunError> {
    let (cluster, now) = (&settings.cluster, unix_seconds());
    let random = random()?;
    let store = match &settings.data_dir {
        Some(dir) => SqliteStore::open(dir, cluster, now, || random)?,
        None => SqliteStore::in_memory(cluster, Generation(now), NodeId(random))?,
    };
    store.set_retention(
        settings.protocol.event_retention,
        settings.event_retention_size,
    );
    store.evict_stored_entries();
    Ok(Arc::new(store))
}

fn unix_seconds() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default().as_secs()
}

fn random() -> Result<u64, RunError> {
    getrandom::u64().map_err(no_random)
}

fn no_random(error: getrandom::Error) -> RunError {
    RunError::System(io::Error::other(error.to_string()))
}

/// Prints the ready line. A closed stdout is not fatal.
fn announce(node: &Node, http: Option<SocketAddr>, dns: Option<SocketAddr>) {
    let snapshot = node.snapshot();
    let ready = Ready {
        name: snapshot.local.clone(),
        gossip: snapshot.node.bound,
        http,
        dns,
    };
    let mut stdout = io::stdout().lock();
    if let Err(error) = writeln!(stdout, "{ready}").and_then(|()| stdout.flush()) {
        tracing::warn!(%error, "cannot print the ready line");
    }
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"), commit = super::build::commit(),
        name = %ready.name, cluster = %snapshot.cluster,
        gossip = %ready.gossip, http = ready.http.map(tracing::field::display),
        dns = ready.dns.map(tracing::field::display), "agent started"
    );
}

fn start_callers(node: &Node, settings: &AgentConfig, store: &Arc<SqliteStore>) -> Callers {
    let (targets, options) = (&settings.targets, &settings.target_options);
    Callers::start_on(node, targets, options, store.clone())
}
