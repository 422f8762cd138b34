//! The sockets: questions as datagrams and over streams, on one port.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::super::catalog::Catalog;
use super::super::telemetry::{DnsOutcome, Metrics};
use super::answer::{Answer, Carrier, answer};
use super::datagrams::Datagrams;
use super::zone::Zone;
use crate::node::Snapshot;

/// Streams at once; for a further one the oldest gives way.
const STREAMS_MAX: usize = 128;
/// How long a stream may take for a question, and for taking its answer.
const PATIENCE: Duration = Duration::from_secs(10);
/// With port 0, how many free TCP ports are tried until their UDP port is free too.
const PORT_TRIES: usize = 64;
/// Pause after an error of a socket, which may come again at once.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

/// Both sockets, on the same port.
pub(in crate::daemon) struct Sockets {
    udp: Datagrams,
    tcp: TcpListener,
    /// Where they listen.
    pub(in crate::daemon) address: SocketAddr,
}

/// What is served.
#[derive(Clone)]
pub(in crate::daemon) struct Served {
    /// Gives the newest table.
    pub(in crate::daemon) table: Arc<dyn Fn() -> Arc<Snapshot> + Send + Sync>,
    /// The zone.
    pub(in crate::daemon) zone: Zone,
    /// Where questions are counted.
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

/// Answers until it is dropped.
pub(in crate::daemon) async fn serve(sockets: Sockets, served: Served) {
    tokio::join!(
        over_datagrams(sockets.udp, &served),
        over_streams(sockets.tcp, &served)
    );
}

impl Served {
    fn answer(&self, bytes: &[u8], carrier: Carrier) -> Option<Vec<u8>> {
        let snapshot = (self.table)();
        let catalog = Catalog::of(&snapshot);
        // Without randomness the order is that of the table.
        let seed = getrandom::u64().unwrap_or_default();
        let Answer { bytes, outcome } = answer(bytes, carrier, &self.zone, catalog, seed);
        self.metrics.asked(outcome);
        bytes
    }
}

/// One after the other: an answer takes microseconds, and what is not waited for cannot pile up.
async fn over_datagrams(mut datagrams: Datagrams, served: &Served) {
    loop {
        let (question, asker) = match datagrams.receive().await {
            Ok(received) => received,
            Err(error) => {
                tracing::debug!(%error, "failed to receive a DNS query");
                sleep(ERROR_PAUSE).await;
                continue;
            }
        };
        let Some(answer) = served.answer(question, Carrier::Datagram) else {
            continue;
        };
        // An answer that does not go out at once is as good as lost on the way.
        if let Err(error) = datagrams.answer(&answer, &asker) {
            served.metrics.asked(DnsOutcome::Unsent);
            tracing::debug!(%error, from = %asker.from, "failed to send a DNS response");
        }
    }
}

async fn over_streams(listener: TcpListener, served: &Served) {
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
            // No descriptor is free: some may be, in a moment.
            sleep(ERROR_PAUSE).await;
            continue;
        };
        if ages.len() >= STREAMS_MAX
            && let Some(oldest) = ages.pop_front()
        {
            oldest.abort();
        }
        ages.push_back(streams.spawn(converse(stream, served.clone())));
    }
}

/// Answers one question after the other, until the client ends or takes too long.
async fn converse(mut stream: TcpStream, served: Served) {
    let _ = stream.set_nodelay(true);
    while let Ok(Ok(question)) = timeout(PATIENCE, receive(&mut stream)).await {
        // Who sends something else than questions is not listened to any longer.
        let Some(answer) = served.answer(&question, Carrier::Stream) else {
            return;
        };
        match timeout(PATIENCE, send(&mut stream, &answer)).await {
            Ok(Ok(())) => {}
            _ => return served.metrics.asked(DnsOutcome::Unsent),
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
