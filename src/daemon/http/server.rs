//! Accepts connections and serves the routes on them, until told to stop.

pub(crate) mod connection;
mod parse_errors;
pub(crate) mod slots;

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use self::connection::{Connection, Listener};
use self::parse_errors::WithErrorBodies;
use self::slots::{Admission, ConnectionState, Slot, Slots};
use super::agent::Agent;
use crate::daemon::credentials::identity::principal_of;
use crate::daemon::telemetry::counters::Refusal;
use crate::node::Refusals;

/// The TLS handshake timeout.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a request's headers. Also limits each connection's buffers.
const HEAD_BYTES_MAX: usize = 32 * 1024;

/// State shared by the connection tasks.
struct Server {
    app: Agent,
    router: TowerToHyperService<Router>,
    protocol: http1::Builder,
    idle_timeout: Duration,
}

/// Serves `router` until `shutdown` completes, then closes idle connections and waits for the rest.
pub(crate) async fn run(
    listener: Listener,
    app: Agent,
    router: Router,
    shutdown: impl Future<Output = ()>,
) {
    let slots = Slots::new(listener.connections_max, listener.grace);
    let server = Arc::new(Server::new(app, router, listener.idle_timeout));
    let mut connections = JoinSet::new();
    let mut refusals = Refusals::new("an HTTP connection");
    let mut shutdown = pin!(shutdown);
    loop {
        let accepted = tokio::select! {
            accepted = listener.socket.accept() => accepted,
            () = &mut shutdown => break,
        };
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                refusals.endure(&error).await;
                continue;
            }
        };
        let slot = tokio::select! {
            slot = server.admit(&slots, peer.ip()) => slot,
            () = &mut shutdown => break,
        };
        if let Some(slot) = slot {
            connections.spawn(Arc::clone(&server).serve_connection(stream, slot));
        }
        while connections.try_join_next().is_some() {}
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

impl Server {
    fn new(app: Agent, router: Router, idle_timeout: Duration) -> Self {
        let mut protocol = http1::Builder::new();
        protocol
            .timer(TokioTimer::new())
            .header_read_timeout(idle_timeout)
            .max_header_size(HEAD_BYTES_MAX)
            .max_buf_size(HEAD_BYTES_MAX);
        Server {
            app,
            router: TowerToHyperService::new(router),
            protocol,
            idle_timeout,
        }
    }

    /// Acquires a connection slot for `peer`.
    async fn admit(&self, slots: &Arc<Slots>, peer: IpAddr) -> Option<Slot> {
        match slots.admit(peer).await {
            Admission::Slot(slot) => Some(slot),
            Admission::AfterEviction(slot) => {
                self.app.metrics.counter(Refusal::Slow).increment(1);
                Some(slot)
            }
            Admission::None => {
                self.app.metrics.counter(Refusal::Share).increment(1);
                None
            }
        }
    }

    /// Serves one connection to its end.
    async fn serve_connection(self: Arc<Self>, stream: TcpStream, slot: Slot) {
        let state = Arc::clone(slot.state());
        let connection = Connection::new(
            stream,
            slot,
            self.idle_timeout,
            Arc::clone(&self.app.metrics),
        );
        match self.app.credentials.tls() {
            // The box keeps the large TLS state out of the tasks of plain connections.
            Some(config) => Box::pin(self.serve_tls(config.into(), connection, state)).await,
            None => self.serve(connection, state).await,
        }
    }

    async fn serve_tls(
        &self,
        acceptor: TlsAcceptor,
        connection: Connection,
        state: Arc<ConnectionState>,
    ) {
        match timeout(HANDSHAKE_TIMEOUT, acceptor.accept(connection)).await {
            Ok(Ok(stream)) => {
                let chain = stream.get_ref().1.peer_certificates();
                if let Some(certificate) = chain.and_then(<[_]>::first) {
                    state.identify(principal_of(certificate));
                }
                self.serve(stream, state).await;
            }
            Ok(Err(error)) => {
                tracing::debug!(%error, "a TLS handshake failed");
                self.app.metrics.counter(Refusal::Handshake).increment(1);
            }
            Err(_) => self.app.metrics.counter(Refusal::Handshake).increment(1),
        }
    }

    async fn serve<S>(&self, stream: S, state: Arc<ConnectionState>)
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let routes = service_fn(|mut request: hyper::Request<Incoming>| {
            request.extensions_mut().insert(Arc::clone(&state));
            self.router.call(request)
        });
        let stream = TokioIo::new(WithErrorBodies::new(stream));
        let served = self.protocol.serve_connection(stream, routes);
        let mut served = pin!(served);
        tokio::select! {
            // Connection errors affect only their client.
            _ = served.as_mut() => return,
            () = self.app.stopping() => served.as_mut().graceful_shutdown(),
        }
        let _ = served.await;
    }
}
