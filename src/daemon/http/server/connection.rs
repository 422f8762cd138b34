//! The listener's limits, and connections with idle timeouts.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, Sleep};

use super::slots::{ConnectionState, Slot};
use crate::daemon::descriptors;
use crate::daemon::http::permits::{Permit, Permits, Pool};
use crate::daemon::http::state::App;
use crate::daemon::telemetry::Metrics;
use crate::daemon::telemetry::counters::Refusal;

/// Maximum open connections. A further one evicts an idle connection or waits. One that waits takes
/// about 7 KiB, or 15 KiB with TLS.
const CONNECTIONS_MAX: usize = 5184;
const TLS_CONNECTIONS_MAX: usize = 2304;
/// One connection in this many is reserved for non-blocking requests.
const RESERVED_SHARE: usize = 9;
/// The time allowed for sending a request's headers, counted from the connection's start or the
/// previous response. Also the time a client may go without reading a response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time a client may go without reading a response while others lack the memory for theirs.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The part of an incomplete head or handshake that is not charged to the memory budget.
const FREE_RECEIVED_BYTES: usize = 8 * 1024;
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
    /// Set while writes would block.
    stall: Option<Stall>,
    /// The bytes read in this phase, and the budget that they have taken.
    received: usize,
    charge: Option<Permit>,
    /// Whether the last transfer was a successful read.
    has_read: bool,
    permits: Arc<Permits>,
    metrics: Arc<Metrics>,
}

/// A period in which the client reads nothing.
struct Stall {
    timer: Pin<Box<Sleep>>,
    /// The count of shortages at its start.
    shortages: u64,
}

impl Listener {
    /// Takes connections from `listener`, at most `connections_max` at once.
    pub(crate) fn new(listener: TcpListener, connections_max: usize) -> Self {
        // The kernel would queue megabytes for each slow reader, and charge them to the container.
        #[cfg(target_os = "linux")]
        let _ = socket2::SockRef::from(&listener).set_tcp_notsent_lowat(128 * 1024);
        Listener {
            socket: listener,
            connections_max,
            idle_timeout: IDLE_TIMEOUT,
            grace: GRACE,
        }
    }

    /// Applies the lower limit for connections with TLS.
    pub(crate) fn limit_for_tls(&mut self) {
        self.connections_max = self.connections_max.min(TLS_CONNECTIONS_MAX);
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
    pub(crate) fn new(stream: TcpStream, slot: Slot, length: Duration, app: &App) -> Self {
        // Responses are written in large pieces, so Nagle's algorithm would only delay them.
        let _ = stream.set_nodelay(true);
        Connection {
            stream,
            slot,
            timer: Box::pin(tokio::time::sleep(length)),
            length,
            phase: 0,
            stall: None,
            received: 0,
            charge: None,
            has_read: false,
            permits: Arc::clone(&app.permits),
            metrics: Arc::clone(&app.metrics),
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
            let phase = self.update_phase();
            ready!(self.timer.as_mut().poll(context));
            if !ConnectionState::is_busy(phase) {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            self.restart();
        }
    }

    fn update_phase(&mut self) -> u64 {
        let phase = self.slot.state().phase();
        if phase != self.phase {
            (self.phase, self.received, self.charge) = (phase, 0, None);
            self.restart();
        }
        phase
    }

    /// Counts the connection among those that hold buffers for a slow client.
    fn note_incomplete(&self) {
        if self.slot.state().note_incomplete() {
            self.metrics.counter(Refusal::Slow).increment(1);
        }
    }

    /// Charges the buffer of a large incomplete head. Bodies are charged as they are parsed.
    fn charge_head(&mut self) -> io::Result<()> {
        if !ConnectionState::is_busy(self.update_phase()) && self.received > FREE_RECEIVED_BYTES {
            self.charge = None;
            self.charge = self.permits.try_take(Pool::HeadBytes, 2 * self.received);
            if self.charge.is_none() {
                self.metrics.counter(Refusal::Memory).increment(1);
                return Err(io::ErrorKind::OutOfMemory.into());
            }
        }
        Ok(())
    }

    /// Fails once a client that reads nothing is in the way of others.
    fn poll_stall(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        if self.stall.is_none() {
            self.note_incomplete();
        }
        let shortages = self.permits.shortages.load(Ordering::Relaxed);
        let stall = self.stall.get_or_insert_with(|| Stall {
            timer: Box::pin(tokio::time::sleep(STALL_TIMEOUT)),
            shortages,
        });
        while stall.timer.as_mut().poll(context).is_ready() {
            if stall.shortages != shortages {
                self.metrics.counter(Refusal::Slow).increment(1);
                return Err(io::ErrorKind::TimedOut.into());
            }
            stall
                .timer
                .as_mut()
                .reset(Instant::now() + STALL_TIMEOUT / 4);
        }
        Ok(())
    }

    fn restart(&mut self) {
        let deadline = Instant::now() + self.length;
        self.timer.as_mut().reset(deadline);
    }

    /// Records a successful write.
    fn record_write(&mut self) {
        self.restart();
        self.has_read = false;
        if self.stall.take().is_some() {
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
        let filled = buffer.filled().len();
        match Pin::new(&mut self.stream).poll_read(context, buffer) {
            Poll::Ready(result) => {
                self.update_phase();
                self.received += buffer.filled().len() - filled;
                self.has_read = true;
                Poll::Ready(result)
            }
            Poll::Pending => {
                if std::mem::take(&mut self.has_read) {
                    self.note_incomplete();
                    self.charge_head()?;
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
                self.poll_stall(context)?;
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
