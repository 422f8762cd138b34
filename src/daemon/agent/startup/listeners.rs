//! Binds the addresses of the HTTP and DNS servers, including those that appear after the start.
//!
//! An *optional* address, written with a final `?`, need not exist at the start. It may name an interface or a network.
//! The agent's `ready` line shows only the addresses that exist at the start, with the optional ones last.
//!
//! A list with both `0.0.0.0` and `[::]` also works on a host without IPv6. Once an optional address is bound, the
//! agent ignores changes of its interface, except that it adds an IPv4 address that arrives after an IPv6 one.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};

use super::RunError;
use crate::api::{Problem, ProblemKind};
use crate::daemon::dns;
use crate::daemon::os::listen::{Endpoint, includes};
use crate::daemon::settings::{AgentConfig, ListenAddresses};
use crate::node::AddressSpec;
use crate::util::task::SpawnBoxed;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Tells whether an error in binding an address is expected. A check of the next start excuses the ports that the
/// running agent holds. A real start excuses nothing, and passes `|_, _| false`.
type Excuse<'a> = &'a dyn Fn(SocketAddr, &io::Error) -> bool;

/// The sockets of the HTTP and DNS servers. More arrive until this is dropped.
pub(crate) struct Listeners {
    pub(crate) http: UnboundedReceiver<TcpListener>,
    pub(crate) dns: UnboundedReceiver<dns::Sockets>,
    pub(crate) addresses: Addresses,
    /// The missing addresses of each server.
    pub(crate) problems: [watch::Receiver<Option<Problem>>; 2],
    _retries: JoinSet<()>,
}

/// The bound addresses of [`Listeners`]. The required ones come first, in the order of the settings.
#[derive(Clone)]
pub(crate) struct Addresses {
    pub(crate) http: watch::Receiver<Vec<SocketAddr>>,
    pub(crate) dns: watch::Receiver<Vec<SocketAddr>>,
}

impl Listeners {
    pub(crate) fn bind(settings: &AgentConfig) -> Result<Self, RunError> {
        let (http, http_sockets) = Binder::start(&settings.http, &|_, _| false)?;
        let (dns, dns_sockets) = Binder::start(&settings.dns, &|_, _| false)?;
        let mut retries = JoinSet::new();
        Ok(Listeners {
            http: http_sockets,
            dns: dns_sockets,
            addresses: Addresses {
                http: http.bound.subscribe(),
                dns: dns.bound.subscribe(),
            },
            problems: [
                http.keep_trying(&mut retries),
                dns.keep_trying(&mut retries),
            ],
            _retries: retries,
        })
    }

    /// Finds the error that [`Listeners::bind`] would return. The result keeps the sockets open.
    pub(super) fn check(
        settings: &AgentConfig,
        excuse: Excuse<'_>,
    ) -> Result<impl Sized + use<>, RunError> {
        let http = Binder::<TcpListener>::start(&settings.http, excuse)?;
        Ok((http, Binder::<dns::Sockets>::start(&settings.dns, excuse)?))
    }
}

/// The sockets that a server needs for one address.
trait Server: Sized + Send + 'static {
    const NAME: &str;

    fn open(endpoint: Endpoint) -> io::Result<(SocketAddr, Self)>;
    fn error(address: SocketAddr, source: io::Error) -> RunError;
}

impl Server for TcpListener {
    const NAME: &str = "HTTP";

    fn open(endpoint: Endpoint) -> io::Result<(SocketAddr, Self)> {
        let listener = endpoint.tcp()?;
        Ok((listener.local_addr()?, listener))
    }

    fn error(address: SocketAddr, source: io::Error) -> RunError {
        RunError::HttpBind { address, source }
    }
}

impl Server for dns::Sockets {
    const NAME: &str = "DNS";

    fn open(endpoint: Endpoint) -> io::Result<(SocketAddr, Self)> {
        Self::bind(endpoint).map(|sockets| (sockets.address, sockets))
    }

    fn error(address: SocketAddr, source: io::Error) -> RunError {
        RunError::DnsBind { address, source }
    }
}

/// Supplies one server with its sockets.
struct Binder<S> {
    sockets: UnboundedSender<S>,
    bound: watch::Sender<Vec<SocketAddr>>,
    /// The addresses of the settings, as far as they could be resolved at the start. If they include `0.0.0.0`, a
    /// socket for `[::]` on the same port must leave IPv4 to that one.
    configured: Vec<SocketAddr>,
    /// The optional addresses that are not served yet.
    missing: Vec<AddressSpec>,
    /// The optional interfaces that are served over IPv6. Their IPv4 address may come later, as with DHCP.
    without_ipv4: Vec<AddressSpec>,
}

impl<S: Server> Binder<S> {
    fn start(
        addresses: &ListenAddresses,
        excuse: Excuse<'_>,
    ) -> Result<(Self, UnboundedReceiver<S>), RunError> {
        let (sockets, receiver) = unbounded_channel();
        let mut binder = Binder {
            sockets,
            bound: watch::Sender::default(),
            configured: addresses.current().collect(),
            missing: addresses.optional.clone(),
            without_ipv4: Vec::new(),
        };
        for &address in &addresses.required {
            binder
                .bind(address, excuse)
                .map_err(|error| S::error(address, error))?;
        }
        binder.bind_missing(excuse)?;
        Ok((binder, receiver))
    }

    fn bind(&self, address: SocketAddr, excuse: Excuse<'_>) -> io::Result<()> {
        // An earlier socket may have this address already, or a wildcard that covers it.
        let serves = |&bound: &SocketAddr| bound == address || includes(bound, address);
        if self.bound.borrow().iter().any(serves) {
            return Ok(());
        }
        let endpoint = Endpoint::among(address, &self.configured);
        match S::open(endpoint) {
            Ok((bound, socket)) => {
                self.bound.send_modify(|all| all.push(bound));
                // The server is gone only while the agent stops.
                let _ = self.sockets.send(socket);
                Ok(())
            }
            // `[::]` is left out on a kernel without IPv6.
            Err(error) if endpoint.is_unsupported_wildcard(&error) || excuse(address, &error) => {
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Tries every missing address. Fails if one exists but cannot be bound.
    fn bind_missing(&mut self, excuse: Excuse<'_>) -> Result<(), RunError> {
        let mut result = Ok(());
        self.missing.append(&mut self.without_ipv4);
        for spec in std::mem::take(&mut self.missing) {
            if let Some(address) = spec.local_address() {
                match self.bind(address, excuse) {
                    // An interface or network that has only an IPv6 address so far is tried again for IPv4.
                    Ok(()) if address.is_ipv6() && spec.ip().is_none() => {
                        self.without_ipv4.push(spec);
                        continue;
                    }
                    Ok(()) => continue,
                    // The address is not usable yet, so it stays missing.
                    Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {}
                    Err(error) => result = Err(S::error(address, error)),
                }
            }
            self.missing.push(spec);
        }
        result
    }

    /// Retries in one of `tasks` until no address is missing, and reports a problem until then.
    fn keep_trying(mut self, tasks: &mut JoinSet<()>) -> watch::Receiver<Option<Problem>> {
        let (sender, receiver) = watch::channel(None);
        self.report(&sender, None);
        tasks.spawn_boxed(async move {
            while !(self.missing.is_empty() && self.without_ipv4.is_empty()) {
                tokio::time::sleep(RETRY_INTERVAL).await;
                // Listing the interfaces is slow on a host with thousands of containers.
                let attempt = spawn_blocking(move || (self.bind_missing(&|_, _| false), self));
                let Ok((result, binder)) = attempt.await else {
                    return;
                };
                self = binder;
                self.report(&sender, result.err());
            }
        });
        receiver
    }

    fn report(&self, sender: &watch::Sender<Option<Problem>>, error: Option<RunError>) {
        let problem = (!self.missing.is_empty()).then(|| {
            let missing = Vec::from_iter(self.missing.iter().map(AddressSpec::to_string));
            let title = format!("{} is not served on {}", S::NAME, missing.join(", "));
            let absent = "this host has no such address yet, and the agent keeps trying; bring up \
                          the interface, or correct the address and restart the agent";
            let message = error.map_or(absent.into(), |error| error.to_string());
            Problem::from_message(ProblemKind::ListenerMissing, title, &message)
        });
        if sender.send_replace(problem.clone()) != problem {
            match problem {
                Some(problem) => tracing::warn!("{problem}"),
                None => tracing::info!("{} is now served on all of its addresses", S::NAME),
            }
        }
    }
}
