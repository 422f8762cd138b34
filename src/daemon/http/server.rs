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
use self::parse_errors::Explained;
use self::slots::{Admission, ConnectionState, Place, Slots};
use super::state::App;
use crate::daemon::credentials::identity::principal_of;
use crate::daemon::telemetry::Refusal;
use crate::node::Refusals;

/// How long the handshake of TLS may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Largest head of a request, in bytes; it has at most 100 headers. Also what a connection holds
/// of a request's body and of an answer that its client does not take.
const HEAD_BYTES_MAX: usize = 32 * 1024;

/// What the task of a connection needs.
struct Server {
    app: App,
    router: TowerToHyperService<Router>,
    protocol: http1::Builder,
    patience: Duration,
}

/// Serves `router` on `bounded` until `shutdown` is over and every connection has ended; idle ones
/// end at once.
pub(crate) async fn run(
    bounded: Listener,
    app: App,
    router: Router,
    shutdown: impl Future<Output = ()>,
) {
    let places = Slots::new(bounded.connections_max, bounded.grace);
    let server = Arc::new(Server::new(app, router, bounded.patience));
    let mut connections = JoinSet::new();
    let mut refusals = Refusals::new("an HTTP connection");
    let mut shutdown = pin!(shutdown);
    loop {
        let accepted = tokio::select! {
            accepted = bounded.listener.accept() => accepted,
            () = &mut shutdown => break,
        };
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                refusals.endure(&error).await;
                continue;
            }
        };
        let place = tokio::select! {
            place = server.admit(&places, peer.ip()) => place,
            () = &mut shutdown => break,
        };
        if let Some(place) = place {
            connections.spawn(Arc::clone(&server).converse(stream, place));
        }
        while connections.try_join_next().is_some() {}
    }
    drop(bounded);
    while connections.join_next().await.is_some() {}
}

impl Server {
    fn new(app: App, router: Router, patience: Duration) -> Self {
        let mut protocol = http1::Builder::new();
        protocol
            .timer(TokioTimer::new())
            .header_read_timeout(patience)
            .max_header_size(HEAD_BYTES_MAX)
            .max_buf_size(HEAD_BYTES_MAX);
        Server {
            app,
            router: TowerToHyperService::new(router),
            protocol,
            patience,
        }
    }

    /// Finds a place for a connection of `peer`.
    async fn admit(&self, places: &Arc<Slots>, peer: IpAddr) -> Option<Place> {
        match places.admit(peer).await {
            Admission::Place(place) => Some(place),
            Admission::InsteadOf(place) => {
                self.app.metrics.refused(Refusal::Slow);
                Some(place)
            }
            Admission::None => {
                self.app.metrics.refused(Refusal::Share);
                None
            }
        }
    }

    /// Serves one connection to its end.
    async fn converse(self: Arc<Self>, stream: TcpStream, place: Place) {
        let seat = Arc::clone(place.seat());
        let connection = Connection::new(stream, place, self.patience);
        let Some(config) = self.app.credentials.tls() else {
            return self.serve(connection, seat).await;
        };
        let handshake = TlsAcceptor::from(config).accept(connection);
        match timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(Ok(stream)) => {
                let chain = stream.get_ref().1.peer_certificates();
                if let Some(certificate) = chain.and_then(<[_]>::first) {
                    seat.identify(principal_of(certificate));
                }
                self.serve(stream, seat).await;
            }
            Ok(Err(error)) => {
                tracing::debug!(%error, "a TLS handshake failed");
                self.app.metrics.refused(Refusal::Handshake);
            }
            Err(_) => self.app.metrics.refused(Refusal::Handshake),
        }
    }

    async fn serve<S>(&self, stream: S, seat: Arc<ConnectionState>)
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let routes = service_fn(|mut request: hyper::Request<Incoming>| {
            request.extensions_mut().insert(Arc::clone(&seat));
            self.router.call(request)
        });
        let stream = TokioIo::new(Explained::new(stream));
        let served = self.protocol.serve_connection(stream, routes);
        let mut served = pin!(served);
        tokio::select! {
            // What goes wrong on a connection is its client's affair.
            _ = served.as_mut() => return,
            () = self.app.stopping() => served.as_mut().graceful_shutdown(),
        }
        let _ = served.await;
    }
}
