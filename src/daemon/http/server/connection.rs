//! Connections: a bounded number of them, none of which can idle or dawdle for ever.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, Sleep};

use super::slots::{ConnectionState, Place};

/// Most connections at once; for a further one another gives way, or it waits.
pub(crate) const CONNECTIONS_MAX: usize = 576;
/// One connection in so many is not for blocked reads.
const RESERVED_SHARE: usize = 9;
/// How long a client may take to send the whole head of a request, counted from the connection's
/// start or the last answer, and how long it may leave an answer untouched.
const PATIENCE: Duration = Duration::from_secs(30);

/// How long a connection may wait for its request in any case.
const GRACE: Duration = Duration::from_millis(100);

/// A listener, and what its connections may cost.
pub(crate) struct Listener {
    pub(crate) listener: TcpListener,
    pub(crate) connections_max: usize,
    pub(crate) patience: Duration,
    pub(crate) grace: Duration,
}

/// One accepted connection, holding its place.
pub(crate) struct Connection {
    stream: TcpStream,
    place: Place,
    /// Runs out when the client has dawdled.
    patience: Pin<Box<Sleep>>,
    length: Duration,
    /// The phase that `patience` is counted for.
    phase: u64,
    /// Whether the client did not take the last bytes at once.
    is_stuck: bool,
}

impl Listener {
    /// Takes connections from `listener`, at most `connections_max` at once.
    pub(crate) fn new(listener: TcpListener, connections_max: usize) -> Self {
        Listener {
            listener,
            connections_max,
            patience: PATIENCE,
            grace: GRACE,
        }
    }

    /// Reads that may wait for a change at a time: fewer than connections, so that health checks
    /// and commands find a place whatever the readers do.
    pub(crate) fn blocked_reads_max(&self) -> usize {
        self.connections_max - self.connections_max.div_ceil(RESERVED_SHARE)
    }

    /// The same with another patience.
    #[cfg(test)]
    pub(crate) fn with_patience(self, patience: Duration) -> Self {
        Listener { patience, ..self }
    }
}

impl Connection {
    pub(crate) fn new(stream: TcpStream, place: Place, length: Duration) -> Self {
        // Answers are written in one piece; waiting for more would only delay them.
        let _ = stream.set_nodelay(true);
        Connection {
            stream,
            place,
            patience: Box::pin(tokio::time::sleep(length)),
            length,
            phase: 0,
            is_stuck: false,
        }
    }

    /// Fails once the connection is cut, or patience has run out; there is no limit to the latter
    /// while a request is being answered.
    ///
    /// The clock runs all the time, because nobody polls a connection when its answer is done.
    fn poll_patience<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        if self.place.seat().poll_cut(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        loop {
            let phase = self.place.seat().phase();
            if phase != self.phase {
                self.phase = phase;
                self.restart();
            }
            ready!(self.patience.as_mut().poll(context));
            if !ConnectionState::is_busy(phase) {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            self.restart();
        }
    }

    fn restart(&mut self) {
        let deadline = Instant::now() + self.length;
        self.patience.as_mut().reset(deadline);
    }

    /// The client has taken some bytes.
    fn note_taken(&mut self) {
        self.restart();
        if std::mem::take(&mut self.is_stuck) {
            self.place.seat().note_progress();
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
            Poll::Ready(result) => Poll::Ready(result),
            // Bytes that trickle in do not restart the clock.
            Poll::Pending => self.poll_patience(context),
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match Pin::new(&mut self.stream).poll_write(context, bytes) {
            Poll::Ready(result) => {
                self.note_taken();
                Poll::Ready(result)
            }
            Poll::Pending => {
                self.is_stuck = true;
                self.poll_patience(context)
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
