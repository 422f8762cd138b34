//! Accepts connections and serves the routes on them, until told to stop.

pub(crate) mod connection;
pub(crate) mod exchange;
mod parse_errors;
mod rewind;
mod session;
pub(crate) mod slots;

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use self::connection::{Connection, Listener};
use self::session::Sessions;
use self::slots::{Admission, ConnectionState, Slot, Slots};
use super::agent::Agent;
use crate::daemon::credentials::identity::principal_of;
use crate::daemon::telemetry::counters::Refusal;
use crate::node::Refusals;

/// The TLS handshake timeout.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The encrypted bytes that a connection may hold for a slow reader.
const TLS_BUFFER_BYTES: usize = 32 * 1024;

/// State shared by the connection tasks.
struct Server {
    app: Agent,
    sessions: Sessions,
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
        Server {
            sessions: Sessions::new(app.app.clone(), router, idle_timeout),
            app,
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
        let mut connection = Connection::new(stream, slot, self.idle_timeout, &self.app);
        let Some(config) = self.app.credentials.tls() else {
            return self.sessions.serve(&mut connection, &state).await;
        };
        // The boxes keep the large TLS state out of the task.
        if let Some(mut stream) = Box::pin(self.handshake(config.into(), connection, &state)).await
        {
            self.sessions.serve(&mut *stream, &state).await;
        }
    }

    async fn handshake(
        &self,
        acceptor: TlsAcceptor,
        connection: Connection,
        state: &ConnectionState,
    ) -> Option<Box<TlsStream<Connection>>> {
        match timeout(HANDSHAKE_TIMEOUT, acceptor.accept(connection)).await {
            Ok(Ok(mut stream)) => {
                let tls = stream.get_mut().1;
                tls.set_buffer_limit(Some(TLS_BUFFER_BYTES));
                if let Some(certificate) = tls.peer_certificates().and_then(<[_]>::first) {
                    state.identify(principal_of(certificate));
                }
                return Some(Box::new(stream));
            }
            Ok(Err(error)) => tracing::debug!(%error, "a TLS handshake failed"),
            Err(_) => {}
        }
        self.app.metrics.counter(Refusal::Handshake).increment(1);
        None
    }
}
