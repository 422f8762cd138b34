//! Serves DNS over UDP and TCP, on one port for each address.

mod datagrams;
pub(super) mod responder;
pub(super) mod unresolved;

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::net::tcp::WriteHalf;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use self::datagrams::Datagrams;
use self::responder::{Options, Responder, Served, Step};
use super::context::{Client, Transport};
use crate::daemon::os::descriptors;
use crate::daemon::os::listen::Endpoint;
use crate::node::dns::framing;
use crate::util::mutex::locked;
use crate::util::task::SpawnBoxed;

/// Maximum TCP connections on all addresses. Beyond this, the oldest is closed.
const STREAMS_MAX: usize = 128;
/// The TCP timeout for reading a query or writing a response.
const TCP_TIMEOUT: Duration = Duration::from_secs(10);
/// With port 0, how many free TCP ports are tried until their UDP port is free too.
const PORT_TRIES: usize = 64;
/// The pause after a socket error, which prevents a busy loop.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

/// Both sockets, on the same port.
pub(crate) struct Sockets {
    udp: Datagrams,
    tcp: TcpListener,
    pub(crate) address: SocketAddr,
}

/// The open connections, oldest first.
type Streams = Arc<Mutex<VecDeque<AbortHandle>>>;

impl Sockets {
    /// Binds both. Port 0 takes any port that is free for both.
    pub(crate) fn bind(endpoint: Endpoint) -> io::Result<Self> {
        let tries = if endpoint.address.port() == 0 {
            PORT_TRIES
        } else {
            1
        };
        let mut last = io::ErrorKind::AddrInUse.into();
        for _ in 0..tries {
            match bind_pair(endpoint) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => last = error,
                bound => return bound,
            }
        }
        Err(last)
    }
}

fn bind_pair(endpoint: Endpoint) -> io::Result<Sockets> {
    let tcp = endpoint.tcp()?;
    let address = tcp.local_addr()?;
    let udp = Datagrams::bind(Endpoint {
        address,
        ..endpoint
    })?;
    Ok(Sockets { udp, tcp, address })
}

/// Serves queries on each pair of `sockets` that arrives, until the future is dropped. All addresses share the limits.
pub(crate) async fn serve(
    mut sockets: UnboundedReceiver<Sockets>,
    served: Served,
    options: Options,
) {
    let responder = Arc::new(Responder::new(served, options));
    let streams = Streams::default();
    let mut tasks = JoinSet::new();
    while let Some(Sockets { udp, tcp, address }) = sockets.recv().await {
        tasks.spawn_boxed(serve_udp(udp, address, Arc::clone(&responder)));
        tasks.spawn_boxed(serve_tcp(tcp, Arc::clone(&streams), Arc::clone(&responder)));
    }
    tasks.join_all().await;
}

/// Handles queries sequentially, because each takes microseconds. Those that wait for a recursor,
/// an upstream name server, are set aside.
async fn serve_udp(mut datagrams: Datagrams, address: SocketAddr, responder: Arc<Responder>) {
    let mut waiting = JoinSet::new();
    loop {
        let (answer, sender) = tokio::select! {
            received = datagrams.receive() => {
                let (query, sender) = match received {
                    Ok(received) => received,
                    Err(error) => {
                        tracing::debug!(%error, "failed to receive a DNS query");
                        sleep(ERROR_PAUSE).await;
                        continue;
                    }
                };

                // Only a wildcard socket reports the destination of a datagram.
                let local = sender.to.or(Some(address.ip()));
                match responder.start(query, Client::new(Transport::Udp, sender.from.ip(), local)) {
                    Step::Done(answer) => (answer, sender),
                    Step::Deferred(deferred) => {
                        waiting.spawn(async move { (deferred.wait().await, sender) });
                        continue;
                    }
                }
            }
            Some(Ok((resumed, sender))) = waiting.join_next() => (responder.finish(resumed), sender),
        };

        // If the send buffer is full, drop the response; the client will retry.
        if let Some(answer) = answer
            && let Err(error) = datagrams.answer(&answer, &sender)
        {
            responder.count_unsent();
            tracing::debug!(%error, from = %sender.from, "failed to send a DNS response");
        }
    }
}

async fn serve_tcp(listener: TcpListener, streams: Streams, responder: Arc<Responder>) {
    let streams_max = descriptors::shares().dns.min(STREAMS_MAX);
    let mut tasks = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = tasks.join_next() => continue,
        };
        let Ok((stream, peer)) = accepted else {
            // Probably out of file descriptors.
            sleep(ERROR_PAUSE).await;
            continue;
        };
        let mut streams = locked(&streams);
        streams.retain(|stream| !stream.is_finished());
        if streams.len() >= streams_max
            && let Some(oldest) = streams.pop_front()
        {
            oldest.abort();
        }
        streams.push_back(tasks.spawn_boxed(serve_connection(
            stream,
            peer,
            Arc::clone(&responder),
        )));
    }
}

/// Answers queries until the client disconnects, times out or sends something else. A query that
/// waits for a recursor is overtaken by later ones (RFC 7766 6.2.1.1). The result exists only
/// so that `?` can end the connection.
async fn serve_connection(
    mut stream: TcpStream,
    peer: SocketAddr,
    responder: Arc<Responder>,
) -> Option<()> {
    let _ = stream.set_nodelay(true);
    let local = stream.local_addr().ok().map(|local| local.ip());
    let client = Client::new(Transport::Tcp, peer.ip(), local);
    let (mut reader, mut writer) = stream.split();

    let mut waiting = JoinSet::new();
    loop {
        // The read must outlive each `select!`, because cancelling it would lose a partly received query.
        let mut next = pin!(timeout(TCP_TIMEOUT, framing::receive(&mut reader)));
        let received = loop {
            tokio::select! {
                received = &mut next => break received,
                Some(Ok(resumed)) = waiting.join_next() => {
                    send(&mut writer, &responder.finish(resumed)?, &responder).await?;
                }
            }
        };

        let Ok(Ok(query)) = received else { break };
        match responder.start(&query, client) {
            Step::Done(answer) => send(&mut writer, &answer?, &responder).await?,
            Step::Deferred(deferred) => drop(waiting.spawn(deferred.wait())),
        }
    }

    // The client may have closed only its own direction.
    while let Some(Ok(resumed)) = waiting.join_next().await {
        send(&mut writer, &responder.finish(resumed)?, &responder).await?;
    }
    Some(())
}

/// Returns `None` if the connection is no longer usable.
async fn send(writer: &mut WriteHalf<'_>, answer: &[u8], responder: &Responder) -> Option<()> {
    let sent = timeout(TCP_TIMEOUT, framing::send(writer, answer)).await;
    let sent = sent.ok().and_then(Result::ok);
    if sent.is_none() {
        responder.count_unsent();
    }
    sent
}
