//! Answers a client that has closed its sending side, as `socat` and `nc -N` do at the end of their input.
//!
//! Neither value of hyper's `half_close` option will do. Without it, hyper abandons such a request. With it, hyper
//! reads nothing until it has responded, so a client that disconnects while it waits for a lock would still get the
//! lock. This stream therefore reports the end of the input twice. The request's handler learns of it at once, through
//! `hang_up`, and stops waiting. hyper learns of it only once the response has been sent.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use super::slots::ConnectionState;

/// One less than hyper's initial buffer. After a read that fills it, hyper would enlarge it for the whole connection.
const READ_BYTES_MAX: u64 = 8 * 1024 - 1;

pub(super) struct HalfClose<S> {
    stream: S,
    state: Arc<ConnectionState>,
    /// Whether the client's input has ended.
    has_ended: bool,
    /// Whether all that hyper has written has also been flushed.
    is_flushed: bool,
    /// Wakes the read from which the end is withheld.
    reader: Option<Waker>,
}

impl<S> HalfClose<S> {
    pub(super) fn new(stream: S, state: Arc<ConnectionState>) -> Self {
        HalfClose {
            stream,
            state,
            has_ended: false,
            is_flushed: true,
            reader: None,
        }
    }

    /// Whether hyper may learn of the end of the input, because no response is outstanding.
    fn is_finished(&self) -> bool {
        self.has_ended && self.is_flushed && !self.state.is_busy()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for HalfClose<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.has_ended {
            let filled = buffer.filled().len();
            match ready!(pin!((&mut self.stream).take(READ_BYTES_MAX)).poll_read(context, buffer)) {
                // A read of no bytes is the end of the input.
                Ok(()) if buffer.filled().len() == filled => {}
                // A TLS client has closed without `close_notify`.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
                result => return Poll::Ready(result),
            }
            self.has_ended = true;
            self.state.hang_up();
        }
        if self.is_finished() {
            return Poll::Ready(Ok(()));
        }
        self.reader = Some(context.waker().clone());
        Poll::Pending
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for HalfClose<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.is_flushed = false;
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.is_flushed = true;
        if self.is_finished()
            && let Some(reader) = self.reader.take()
        {
            reader.wake();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
