//! The listener's limits, and connections that time out when their client pauses in a message.
//!
//! A client can pause within the *head* of a request (its request line and headers), or stop reading a response. Both
//! are reported to `ConnectionState`, because a paused connection may be evicted to make room for another.
//!
//! On Linux, a connection is also closed if its client does not acknowledge sent data for 40 s, as when its host has
//! vanished. An idle client is probed after 20 s. If the request line and headers exceed 8 KiB, the agent closes the
//! connection after responding.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::{Instant, Sleep, sleep};

use super::slots::ConnectionState;
use crate::daemon::http::access::{Hosts, Peer};
use crate::daemon::http::state::App;
use crate::daemon::os::descriptors;
use crate::system::sockets;
use crate::telemetry::counters::Refusal;

/// The default limits on open connections, which keep their buffers within the shipped memory limit. A connection with
/// TLS takes more memory. A further connection evicts an idle one or waits.
const CONNECTIONS_MAX: usize = 5184;
const TLS_CONNECTIONS_MAX: usize = 2304;
/// One connection in this many is reserved for non-blocking requests.
const RESERVED_SHARE: usize = 9;
/// The time allowed for the rest of a request's headers, and for reading any part of a response.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The silence after which TCP begins to probe a client.
const KEEPALIVE_TIME: Duration = Duration::from_secs(20);
/// The silence after which TCP gives up (`TCP_USER_TIMEOUT`). Linux then ignores the configured count of probes, so
/// their interval is chosen for four to fit before this timeout.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(40);
/// The time a client may go without reading a response while others lack the memory for theirs.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The minimum wait before a connection may be evicted.
const GRACE: Duration = Duration::from_millis(100);

/// The `wanted` or default number of connections, as far as the limit on open files allows.
pub(crate) fn connections_max(wanted: Option<usize>, has_tls: bool) -> usize {
    let default = if has_tls {
        TLS_CONNECTIONS_MAX
    } else {
        CONNECTIONS_MAX
    };
    descriptors::shares().http.min(wanted.unwrap_or(default))
}

/// TCP listeners with shared connection limits.
pub(crate) struct Listener {
    /// Each socket comes with the `Host` headers that requests to it may have.
    pub(crate) sockets: Vec<(TcpListener, Hosts)>,
    /// Delivers sockets to add to `sockets`. A host may gain an address while the server runs.
    pub(crate) arriving: UnboundedReceiver<TcpListener>,
    pub(crate) connections_max: usize,
    pub(crate) pause_timeout: Duration,
    pub(crate) grace: Duration,
}

/// An accepted connection.
pub(crate) struct Connection {
    stream: TcpStream,
    state: Arc<ConnectionState>,
    app: App,
    pause_timeout: Duration,
    /// Whether anything has been read since the last write, which means that a new request has begun.
    has_read: bool,
    /// Runs while the head of a request is incomplete. Bytes that trickle in do not restart it.
    head_timer: Option<Pin<Box<Sleep>>>,
    /// Set while writes would block.
    stall: Option<Stall>,
}

/// A period in which the client reads nothing.
struct Stall {
    since: Instant,
    timer: Pin<Box<Sleep>>,
    /// The number of requests that had lacked memory when the period began. If that grows, this client's unread
    /// response may be the cause.
    shortages: u64,
}

fn with_hosts(socket: TcpListener) -> (TcpListener, Hosts) {
    let hosts = socket.local_addr().map_or(Hosts::Loopback, Hosts::of);
    (socket, hosts)
}

impl Listener {
    /// Takes connections from `sockets`, at most `connections_max` at once.
    pub(crate) fn new(
        sockets: impl IntoIterator<Item = TcpListener>,
        connections_max: usize,
    ) -> Self {
        Listener {
            sockets: sockets.into_iter().map(with_hosts).collect(),
            // This channel is closed, so no further sockets arrive.
            arriving: unbounded_channel().1,
            connections_max,
            pause_timeout: PAUSE_TIMEOUT,
            grace: GRACE,
        }
    }

    /// Accepts a connection. The sockets take turns, so that a flood on one does not block the others.
    pub(crate) async fn accept(&mut self) -> io::Result<(TcpStream, Peer)> {
        poll_fn(|context| {
            while let Poll::Ready(Some(socket)) = self.arriving.poll_recv(context) {
                self.sockets.push(with_hosts(socket));
            }
            for _ in 0..self.sockets.len() {
                self.sockets.rotate_left(1);
                let (socket, hosts) = &self.sockets[0];
                if let Poll::Ready((stream, from)) = socket.poll_accept(context)? {
                    configure(&stream);
                    let peer = Peer {
                        ip: from.ip().to_canonical(),
                        hosts: *hosts,
                        is_check: false.into(),
                    };
                    return Poll::Ready(Ok((stream, peer)));
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Maximum concurrent blocking queries. Leaves connections free for health checks and commands.
    pub(crate) fn blocked_reads_max(&self) -> usize {
        self.connections_max - self.connections_max.div_ceil(RESERVED_SHARE)
    }

    /// Overrides [`PAUSE_TIMEOUT`].
    #[cfg(test)]
    pub(crate) fn with_pause_timeout(self, pause_timeout: Duration) -> Self {
        Listener {
            pause_timeout,
            ..self
        }
    }
}

/// Sets the options of an accepted socket. If they were set on the listener to be inherited, they would miss the
/// clients that had already connected while the agent was starting.
fn configure(stream: &TcpStream) {
    // Responses are written in large pieces, so Nagle's algorithm would only delay them.
    let _ = stream.set_nodelay(true);
    let socket = socket2::SockRef::from(stream);
    // The kernel would queue megabytes for each slow reader, and charge them to the container.
    sockets::limit_unsent(&socket, 128 * 1024);

    // Keepalive and the user timeout end the connections of hosts that have vanished.
    let keepalive = socket2::TcpKeepalive::new()
        .with_time(KEEPALIVE_TIME)
        .with_interval((SILENCE_TIMEOUT - KEEPALIVE_TIME) / 4);
    let _ = socket.set_tcp_keepalive(&keepalive);
    sockets::limit_silence(&socket, SILENCE_TIMEOUT);
}

impl Connection {
    pub(crate) fn new(
        stream: TcpStream,
        state: &Arc<ConnectionState>,
        pause_timeout: Duration,
        app: &App,
    ) -> Self {
        Connection {
            stream,
            state: Arc::clone(state),
            app: app.clone(),
            pause_timeout,
            has_read: false,
            head_timer: None,
            stall: None,
        }
    }

    /// Records that the client's last message was complete, and whether its next one `has_begun`.
    pub(crate) fn end_message(&mut self, has_begun: bool) {
        self.has_read = has_begun;
        if self.head_timer.take().is_some() {
            self.state.resume();
        }
    }

    /// Fails once a client that reads nothing has timed out or is in the way of others.
    fn poll_stall<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        self.state.pause();
        let shortages = self.app.budgets.shortages.load(Ordering::Relaxed);
        let stall = self.stall.get_or_insert_with(|| Stall {
            since: Instant::now(),
            timer: Box::pin(sleep(STALL_TIMEOUT.min(self.pause_timeout))),
            shortages,
        });
        // Nothing wakes this task when another request lacks memory. After the first `STALL_TIMEOUT`, the timer
        // therefore repeats at short intervals to compare the counter.
        while stall.timer.as_mut().poll(context).is_ready() {
            if stall.shortages != shortages || stall.since.elapsed() >= self.pause_timeout {
                self.app.metrics.counter(Refusal::Slow).increment(1);
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            stall
                .timer
                .as_mut()
                .reset(Instant::now() + STALL_TIMEOUT / 4);
        }
        Poll::Pending
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let result = Pin::new(&mut this.stream).poll_read(context, buffer);
        this.has_read |= result.is_ready();
        // Only a client that stops within the head of a request is timed here. An idle one has sent nothing, and a busy
        // connection is past the head.
        if result.is_ready() || !this.has_read || this.state.is_busy() {
            return result;
        }
        this.state.pause();
        let timer = this
            .head_timer
            .get_or_insert_with(|| Box::pin(sleep(this.pause_timeout)));
        timer
            .as_mut()
            .poll(context)
            .map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    /// Without vectored writes, hyper copies each body into a buffer that the connection keeps.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // The server writes only in response to a complete message.
        self.end_message(false);
        let result = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        if result.is_pending() {
            return self.poll_stall(context);
        }
        if self.stall.take().is_some() {
            self.state.resume();
        }
        result
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_client_that_connects_before_the_server_starts_can_time_out_too() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let _early = TcpStream::connect(address).await.unwrap();
        let mut listener = Listener::new([socket], 8);
        let _late = TcpStream::connect(address).await.unwrap();
        for client in ["early", "late"] {
            let (stream, _) = listener.accept().await.unwrap();
            let socket = socket2::SockRef::from(&stream);
            assert!(socket.keepalive().unwrap(), "{client}");
            #[cfg(target_os = "linux")]
            assert_eq!(socket.tcp_user_timeout().unwrap(), Some(SILENCE_TIMEOUT));
        }
    }
}
