//! The listener's limits, and connections with idle timeouts.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, Sleep};

use super::slots::{ConnectionState, Slot};
use crate::daemon::descriptors;
use crate::daemon::telemetry::Metrics;
use crate::daemon::telemetry::counters::Refusal;

/// Maximum open connections. A further one evicts an idle connection or waits. At about 16 KiB
/// each, they fit into the memory limit of the Kubernetes manifests.
const CONNECTIONS_MAX: usize = 5184;
/// One connection in this many is reserved for non-blocking requests.
const RESERVED_SHARE: usize = 9;
/// The time allowed for sending a request's headers, counted from the connection's start or the
/// previous response. Also the time a client may go without reading a response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The minimum wait before a connection may be evicted.
const GRACE: Duration = Duration::from_millis(100);

/// The number of connections that the process's limit on open files allows.
pub(crate) fn connections_max() -> usize {
    descriptors::shares().http.min(CONNECTIONS_MAX)
}

/// A TCP listener with connection limits.
pub(crate) struct Listener {
    pub(crate) socket: TcpListener,
    pub(crate) connections_max: usize,
    pub(crate) idle_timeout: Duration,
    pub(crate) grace: Duration,
}

/// An accepted connection and its slot.
pub(crate) struct Connection {
    stream: TcpStream,
    slot: Slot,
    /// The idle timer.
    timer: Pin<Box<Sleep>>,
    length: Duration,
    /// The phase in which the timer was started.
    phase: u64,
    /// Whether the last write would have blocked.
    is_stuck: bool,
    /// Whether the last transfer was a successful read.
    has_read: bool,
    metrics: Arc<Metrics>,
}

impl Listener {
    /// Takes connections from `listener`, at most `connections_max` at once.
    pub(crate) fn new(listener: TcpListener, connections_max: usize) -> Self {
        Listener {
            socket: listener,
            connections_max,
            idle_timeout: IDLE_TIMEOUT,
            grace: GRACE,
        }
    }

    /// Maximum concurrent blocking queries. Leaves connections free for health checks and commands.
    pub(crate) fn blocked_reads_max(&self) -> usize {
        self.connections_max - self.connections_max.div_ceil(RESERVED_SHARE)
    }

    /// Overrides the idle timeout.
    #[cfg(test)]
    pub(crate) fn with_idle_timeout(self, idle_timeout: Duration) -> Self {
        Listener {
            idle_timeout,
            ..self
        }
    }
}

impl Connection {
    pub(crate) fn new(
        stream: TcpStream,
        slot: Slot,
        length: Duration,
        metrics: Arc<Metrics>,
    ) -> Self {
        // Responses are written whole, so Nagle's algorithm would only delay them.
        let _ = stream.set_nodelay(true);
        Connection {
            stream,
            slot,
            timer: Box::pin(tokio::time::sleep(length)),
            length,
            phase: 0,
            is_stuck: false,
            has_read: false,
            metrics,
        }
    }

    /// Fails once the connection is evicted or times out. It never times out during a request.
    ///
    /// The timer keeps running even then, because nothing else polls the connection after the
    /// response is complete.
    fn poll_timeout<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        if self.slot.state().poll_evicted(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        loop {
            let phase = self.slot.state().phase();
            if phase != self.phase {
                self.phase = phase;
                self.restart();
            }
            ready!(self.timer.as_mut().poll(context));
            if !ConnectionState::is_busy(phase) {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            self.restart();
        }
    }

    fn restart(&mut self) {
        let deadline = Instant::now() + self.length;
        self.timer.as_mut().reset(deadline);
    }

    /// Records a successful write.
    fn record_write(&mut self) {
        self.restart();
        self.has_read = false;
        if std::mem::take(&mut self.is_stuck) {
            self.slot.state().note_progress();
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.stream).poll_read(context, buffer) {
            Poll::Ready(result) => {
                self.has_read = true;
                Poll::Ready(result)
            }
            Poll::Pending => {
                if std::mem::take(&mut self.has_read) && self.slot.state().note_incomplete() {
                    self.metrics.counter(Refusal::Slow).increment(1);
                }
                // Bytes that trickle in do not restart the clock.
                self.poll_timeout(context)
            }
        }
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
        match Pin::new(&mut self.stream).poll_write_vectored(context, slices) {
            Poll::Ready(result) => {
                self.record_write();
                Poll::Ready(result)
            }
            Poll::Pending => {
                self.is_stuck = true;
                self.poll_timeout(context)
            }
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
