//! Accepts connections and serves the routes on them, until told to stop.
//!
//! Each connection gets one of the [`slots`] and a task. hyper reads it through a [`Connection`], which times out a
//! client that pauses in a message, then through TLS if that is configured, and through [`HalfClose`]. It hands each
//! request to [`Exchanges`], which charges it to the memory budgets and calls the router.

pub(crate) mod connection;
mod exchange;
mod half_close;
pub(super) mod slots;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use self::connection::{Connection, Listener};
use self::exchange::Exchanges;
use self::half_close::HalfClose;
use self::slots::{ConnectionSlots, ConnectionState, Slot};
use super::access::Peer;
use super::agent::Agent;
use crate::daemon::credentials::identity::principal_of;
use crate::node::Refusals;
use crate::telemetry::counters::Refusal;
use crate::util::task::SpawnBoxed;

/// Maximum size of a request's headers. Also limits each connection's buffers.
const HEAD_BYTES_MAX: usize = 32 * 1024;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The encrypted bytes that a connection may hold for a slow reader.
const TLS_BUFFER_BYTES: usize = 32 * 1024;

/// State shared by the connection tasks.
struct Server {
    app: Agent,
    exchanges: Exchanges,
    pause_timeout: Duration,
}

/// Serves `router` until `shutdown` completes, then closes idle connections and waits for the rest.
pub(crate) async fn run(
    mut listener: Listener,
    app: Agent,
    router: Router,
    shutdown: impl Future<Output = ()>,
) {
    let metrics = Arc::clone(&app.metrics);
    let slots = ConnectionSlots::new(listener.connections_max, listener.grace, metrics);
    let server = Arc::new(Server {
        exchanges: Exchanges::new(router, Arc::clone(&app.budgets)),
        app,
        pause_timeout: listener.pause_timeout,
    });

    let mut connections = JoinSet::new();
    let mut accept_errors = Refusals::new("an HTTP connection");
    let mut shutdown = pin!(shutdown);
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = &mut shutdown => break,
        };
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // The pause prevents a busy loop while the process has no free descriptors.
                accept_errors.endure(&error).await;
                continue;
            }
        };

        // If all slots are taken, this waits until another connection ends or can be evicted.
        let slot = tokio::select! {
            slot = slots.admit(peer.ip) => slot,
            () = &mut shutdown => break,
        };
        if let Some(slot) = slot {
            connections.spawn_boxed(Arc::clone(&server).serve_connection(
                stream,
                peer.into(),
                slot,
            ));
        } else {
            // The peer's address already has its share of the slots.
            server.app.metrics.counter(Refusal::Share).increment(1);
        }

        // The set keeps each finished task until it is joined.
        while connections.try_join_next().is_some() {}
    }

    // New clients are refused at once, instead of waiting in the backlog until the last request ends.
    drop(listener);
    while connections.join_next().await.is_some() {}
}

impl Server {
    /// Serves one connection until it ends or is evicted.
    async fn serve_connection(self: Arc<Self>, stream: TcpStream, peer: Arc<Peer>, slot: Slot) {
        let state = slot.state();
        let connection = Connection::new(stream, state, self.pause_timeout, &self.app);
        let served = async {
            let Some(config) = self.app.credentials.tls() else {
                return self.serve_requests(connection, &peer, state).await;
            };
            // The TLS state is large. Unboxed, it would enlarge the task of every plain connection too.
            if let Some(stream) = Box::pin(self.handshake(config.into(), connection, state)).await {
                self.serve_requests(stream, &peer, state).await;
            }
        };
        tokio::select! {
            biased;
            () = served => {}
            () = state.evicted() => {}
        }
    }

    /// The errors of a connection affect only its client, so they are not reported.
    async fn serve_requests(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        peer: &Arc<Peer>,
        state: &Arc<ConnectionState>,
    ) {
        let stream = HalfClose::new(stream, Arc::clone(state));
        let service = service_fn(|mut request: Request<Incoming>| {
            request.extensions_mut().insert(Arc::clone(peer));
            self.exchanges.answer(request, state)
        });
        let mut served = pin!(
            http1::Builder::new()
                // hyper's timeout would also close idle connections, so `Connection` times the headers instead.
                .header_read_timeout(None)
                .max_header_size(HEAD_BYTES_MAX)
                .max_buf_size(HEAD_BYTES_MAX)
                // Shell scripts written for Consul look for `X-Consul-Index` in that spelling.
                .title_case_headers(true)
                .serve_connection(TokioIo::new(stream), service)
        );

        tokio::select! {
            biased;
            _ = &mut served => return,
            () = self.app.stopping() => served.as_mut().graceful_shutdown(),
        }
        // After `graceful_shutdown`, hyper still completes the request in progress.
        let _ = served.await;
    }

    /// Performs the TLS handshake, and records the principal (the client's name) from its certificate, if it has one.
    async fn handshake(
        &self,
        acceptor: TlsAcceptor,
        connection: Connection,
        state: &ConnectionState,
    ) -> Option<Box<TlsStream<Connection>>> {
        match timeout(HANDSHAKE_TIMEOUT, acceptor.accept(connection)).await {
            Ok(Ok(mut stream)) => {
                let (connection, tls) = stream.get_mut();
                // `Connection` sees only bytes, so it takes the handshake for an unfinished request and would time it
                // out. It is told that this has ended, and whether a real request arrived with the last bytes.
                let has_request_begun = !tls.wants_read();
                connection.end_message(has_request_begun);
                tls.set_buffer_limit(Some(TLS_BUFFER_BYTES));
                if let Some(certificate) = tls.peer_certificates().and_then(<[_]>::first) {
                    state.identify(principal_of(certificate));
                }
                return Some(Box::new(stream));
            }
            Ok(Err(error)) => tracing::debug!(%error, "a TLS handshake failed"),
            Err(_timeout) => {}
        }
        self.app.metrics.counter(Refusal::Handshake).increment(1);
        None
    }
}
