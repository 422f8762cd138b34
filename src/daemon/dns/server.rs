//! Serves DNS over UDP and TCP on one port.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::answer::{Answer, Transport, answer};
use super::datagrams::Datagrams;
use super::policy::Policy;
use super::zone::Zone;
use crate::daemon::catalog::{Catalog, View};
use crate::daemon::descriptors;
use crate::daemon::telemetry::Metrics;
use crate::daemon::telemetry::counters::DnsOutcome;

/// Maximum TCP connections. Beyond this, the oldest is closed.
const STREAMS_MAX: usize = 128;
/// The TCP timeout for reading a query or writing a response.
const TCP_TIMEOUT: Duration = Duration::from_secs(10);
/// With port 0, how many free TCP ports are tried until their UDP port is free too.
const PORT_TRIES: usize = 64;
/// The pause after a socket error, which prevents a busy loop.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

/// Both sockets, on the same port.
pub(in crate::daemon) struct Sockets {
    udp: Datagrams,
    tcp: TcpListener,
    pub(in crate::daemon) address: SocketAddr,
}

/// State shared by the UDP and TCP servers.
#[derive(Clone)]
pub(in crate::daemon) struct Served {
    /// Returns the view of the latest snapshot.
    pub(in crate::daemon) table: Arc<dyn Fn() -> View + Send + Sync>,
    /// The zone.
    pub(in crate::daemon) zone: Zone,
    pub(in crate::daemon) policy: Policy,
    pub(in crate::daemon) metrics: Arc<Metrics>,
}

impl Sockets {
    /// Binds both. Port 0 takes any port that is free for both.
    pub(in crate::daemon) async fn bind(address: SocketAddr) -> io::Result<Self> {
        let tries = if address.port() == 0 { PORT_TRIES } else { 1 };
        let mut last = io::ErrorKind::AddrInUse.into();
        for _ in 0..tries {
            match bind_pair(address).await {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => last = error,
                bound => return bound,
            }
        }
        Err(last)
    }
}

async fn bind_pair(address: SocketAddr) -> io::Result<Sockets> {
    let tcp = TcpListener::bind(address).await?;
    let address = tcp.local_addr()?;
    let udp = Datagrams::bind(address).await?;
    Ok(Sockets { udp, tcp, address })
}

/// Serves queries until the future is dropped.
pub(in crate::daemon) async fn serve(sockets: Sockets, served: Served) {
    tokio::join!(
        serve_udp(sockets.udp, &served),
        serve_tcp(sockets.tcp, &served)
    );
}

impl Served {
    fn answer(&self, bytes: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let view = (self.table)();
        let catalog = Catalog::of(&view);
        // If randomness is unavailable, the order is fixed.
        let seed = getrandom::u64().unwrap_or_default();
        let Answer { bytes, outcome } =
            answer(bytes, transport, (&self.zone, self.policy), catalog, seed);
        self.metrics.counter(outcome).increment(1);
        bytes
    }
}

/// Handles queries sequentially: each takes microseconds, and no work can accumulate.
async fn serve_udp(mut datagrams: Datagrams, served: &Served) {
    loop {
        let (question, client) = match datagrams.receive().await {
            Ok(received) => received,
            Err(error) => {
                tracing::debug!(%error, "failed to receive a DNS query");
                sleep(ERROR_PAUSE).await;
                continue;
            }
        };
        let Some(answer) = served.answer(question, Transport::Udp(client.from.ip())) else {
            continue;
        };
        // If the send buffer is full, drop the response; the client will retry.
        if let Err(error) = datagrams.answer(&answer, &client) {
            served.metrics.counter(DnsOutcome::Unsent).increment(1);
            tracing::debug!(%error, from = %client.from, "failed to send a DNS response");
        }
    }
}

async fn serve_tcp(listener: TcpListener, served: &Served) {
    let streams_max = descriptors::shares().dns.min(STREAMS_MAX);
    let mut streams = JoinSet::new();
    let mut ages = VecDeque::<AbortHandle>::new();
    loop {
        let stream = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = streams.join_next() => {
                ages.retain(|stream| !stream.is_finished());
                continue;
            }
        };
        let Ok((stream, _)) = stream else {
            // Probably out of file descriptors.
            sleep(ERROR_PAUSE).await;
            continue;
        };
        if ages.len() >= streams_max
            && let Some(oldest) = ages.pop_front()
        {
            oldest.abort();
        }
        ages.push_back(streams.spawn(serve_connection(stream, served.clone())));
    }
}

/// Answers queries until the client disconnects or times out.
async fn serve_connection(mut stream: TcpStream, served: Served) {
    let _ = stream.set_nodelay(true);
    while let Ok(Ok(question)) = timeout(TCP_TIMEOUT, receive(&mut stream)).await {
        // Close the connection if the message is not a query.
        let Some(answer) = served.answer(&question, Transport::Tcp) else {
            return;
        };
        match timeout(TCP_TIMEOUT, send(&mut stream, &answer)).await {
            Ok(Ok(())) => {}
            _ => return served.metrics.counter(DnsOutcome::Unsent).increment(1),
        }
    }
}

async fn receive(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let length = stream.read_u16().await?;
    let mut bytes = vec![0; usize::from(length)];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}

async fn send(stream: &mut TcpStream, answer: &[u8]) -> io::Result<()> {
    let length = u16::try_from(answer.len()).map_err(io::Error::other)?;
    stream
        .write_all(&[&length.to_be_bytes(), answer].concat())
        .await
}
