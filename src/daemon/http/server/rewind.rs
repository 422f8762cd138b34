//! A stream that can wait for input without a buffer, and take back what was read too early.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The most that [`Rewind::fill`] reads. It holds an ordinary request.
pub(super) const FILL_BYTES: usize = 1024;

pub(super) struct Rewind<S> {
    stream: S,
    unread: Bytes,
}

impl<S: AsyncRead + Unpin> Rewind<S> {
    pub(super) fn new(stream: S) -> Self {
        let unread = Bytes::new();
        Rewind { stream, unread }
    }

    /// Waits until there is something to read. Returns `false` if the stream has ended instead.
    pub(super) async fn fill(&mut self) -> bool {
        let read = std::future::poll_fn(|context| {
            if self.unread.is_empty() {
                let mut bytes = [0; FILL_BYTES];
                let mut buffer = ReadBuf::new(&mut bytes);
                // An error leaves the buffer empty, as the end does.
                let _ = ready!(Pin::new(&mut self.stream).poll_read(context, &mut buffer));
                self.unread = Bytes::copy_from_slice(buffer.filled());
            }
            Poll::Ready(!self.unread.is_empty())
        });
        read.await
    }

    /// Makes `bytes` the next to be read.
    pub(super) fn put_back(&mut self, bytes: &[u8]) {
        self.unread = [bytes, &self.unread].concat().into();
    }

    pub(super) fn unread_len(&self) -> usize {
        self.unread.len()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Rewind<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            return Pin::new(&mut self.stream).poll_read(context, buffer);
        }
        let length = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread[..length]);
        // Unlike `split_to`, this frees the allocation once nothing is left.
        self.unread = Bytes::copy_from_slice(&self.unread[length..]);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Rewind<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
