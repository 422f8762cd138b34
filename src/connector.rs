//! Outgoing connections for webhooks, health checks, the commands, and programs that follow an agent's member table.
//!
//! Connections are direct: proxy variables are ignored. Nothing is pooled, and dropping a future or
//! a [`Connection`] closes its socket.

mod error;
mod http1;
#[cfg(feature = "daemon")]
pub(crate) mod request;
#[cfg(any(feature = "daemon", feature = "follower-tls"))]
pub(crate) mod tls;
#[cfg(feature = "daemon")]
pub(crate) mod url;

use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;
use std::{fmt, io};

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

pub(crate) use self::error::Error;
pub(crate) use self::http1::Connection;
use crate::node::{Resolver, Stale};

/// Time to wait for one address of a host before also trying the next. Happy Eyeballs (RFC 8305) recommends this value.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// A connection with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A TLS client. As a trait, it keeps the TLS library out of builds that do not need it.
pub(crate) trait Encryption: Sync {
    /// Secures a connection to `host`. `protocol` is the ALPN name of what will be sent.
    fn handshake<'a>(
        &'a self,
        stream: TcpStream,
        host: &'a str,
        protocol: &'a str,
    ) -> Handshake<'a>;
}

pub(crate) type Handshake<'a> =
    Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send + 'a>>;

/// A host name or IP address, and a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    /// An IPv6 address is in brackets.
    host: String,
    port: u16,
}

impl Endpoint {
    /// An empty host means `localhost`.
    pub(crate) fn new(host: &str, port: u16) -> Self {
        let host = if host.is_empty() { "localhost" } else { host }.to_owned();
        Endpoint { host, port }
    }

    fn bare_host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    /// All of the connector's name lookups happen here. If the name server does not answer, the host's last known
    /// addresses are used.
    async fn resolve(&self) -> Result<Vec<SocketAddr>, Error> {
        static RESOLVER: Resolver = Resolver::new();
        let addresses = RESOLVER.resolve(self.bare_host(), self.port, Stale::Accept);
        addresses.await.map_err(Error::Resolve)
    }

    /// Opens a TCP connection.
    pub(crate) async fn connect(&self) -> Result<TcpStream, Error> {
        let addresses = self.resolve().await?;
        connect_to_any(addresses).await.map_err(Error::Connect)
    }

    /// Opens a connection for the protocol with this ALPN name.
    pub(crate) async fn open(
        &self,
        tls: Option<&dyn Encryption>,
        protocol: &str,
    ) -> Result<Box<dyn Stream>, Error> {
        self.prepare(self.connect().await?, tls, protocol).await
    }

    /// Sets the options of a new connection, and performs the TLS handshake if there is one.
    async fn prepare(
        &self,
        stream: TcpStream,
        tls: Option<&dyn Encryption>,
        protocol: &str,
    ) -> Result<Box<dyn Stream>, Error> {
        stream.set_nodelay(true).map_err(Error::Connect)?;
        let Some(tls) = tls else {
            return Ok(Box::new(stream));
        };
        let handshake = tls.handshake(stream, self.bare_host(), protocol);
        handshake.await.map_err(Error::Tls)
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// Returns the first connection or the last error. Attempts overlap, so that an address that drops
/// packets does not use up the caller's timeout.
async fn connect_to_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut addresses = addresses.into_iter();
    let mut attempts = JoinSet::new();
    let mut newest: Option<AbortHandle> = None;
    let mut last_error = io::Error::other("the host has no address");
    loop {
        if let Some(address) = addresses.next() {
            // A host may take two sockets at most. If two attempts are running, the newer one is aborted to make room,
            // and the older one continues.
            if let Some(newest) = newest
                && attempts.len() > 1
            {
                newest.abort();
            }
            newest = Some(attempts.spawn(TcpStream::connect(address)));
        }
        let next_finished = async {
            loop {
                // A `JoinError` comes from an attempt that was aborted above, and is skipped.
                if let Ok(attempt) = attempts.join_next().await? {
                    return Some(attempt);
                }
            }
        };
        match timeout(ATTEMPT_DELAY, next_finished).await {
            Ok(Some(Ok(stream))) => return Ok(stream),
            Ok(Some(Err(error))) => last_error = error,
            // No attempt is running, and no address was left to start one.
            Ok(None) => return Err(last_error),
            Err(_still_waiting) => {}
        }
    }
}

/// Runs `operation`, or fails with [`Error::Timeout`] after `limit`.
pub(crate) async fn within<T>(
    limit: Duration,
    operation: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let result = timeout(limit, operation).await;
    result.unwrap_or(Err(Error::Timeout(limit)))
}

#[cfg(all(test, feature = "daemon"))]
mod tests;
