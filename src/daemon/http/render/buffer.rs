//! Encoded responses that count against the memory budget while they exist.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Bytes;
use futures_core::Stream;

use super::output::CHUNK_BYTES;
use crate::daemon::http::budgets::{Limit, Permit};

/// Responses up to this size need no budget, because a socket takes them at once.
pub(crate) const SMALL_BYTES: usize = 16 * 1024;
/// The largest response that is buffered. Two of them fit the budget of 16 MiB, with room to spare for smaller ones.
const BUFFER_BYTES_MAX: usize = 6 << 20;

/// A complete response body.
#[derive(Default)]
pub(crate) struct Buffer {
    chunks: Vec<Vec<u8>>,
    len: usize,
    /// The hash of the body, if the rendering function asked for one.
    pub(crate) hash: Option<u64>,
    /// Its share of the memory budget, which is returned when the buffer is dropped.
    permits: Vec<Permit>,
}

impl Buffer {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Adds the reservation that its [`Draft`] relied on.
    pub(super) fn paid_with(mut self, reserved: Option<Permit>) -> Arc<Self> {
        self.permits.extend(reserved);
        Arc::new(self)
    }

    /// The chunks. Each keeps the whole buffer alive.
    pub(crate) fn pieces(self: Arc<Self>) -> impl Iterator<Item = Bytes> + Send {
        Pieces::new(self, None)
    }
}

/// A buffer that is being filled.
pub(super) struct Draft<'a> {
    budget: &'a Limit,
    /// The bytes that the budget has granted.
    paid: usize,
    len: usize,
    /// `None` once memory has run out. The rest is then only measured.
    buffer: Option<Buffer>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(budget: &'a Limit, prepaid: usize) -> Self {
        Draft {
            budget,
            paid: prepaid,
            len: 0,
            buffer: Some(Buffer::default()),
        }
    }

    /// Adds `chunk`, and takes the memory for it from the budget. If the budget refuses, all chunks are dropped.
    /// Returns whether the response is still small enough to buffer, even in that case.
    pub(super) fn push(&mut self, chunk: Vec<u8>) -> bool {
        self.len += chunk.len();
        self.buffer = self.buffer.take().and_then(|mut buffer| {
            if self.len > self.paid.max(SMALL_BYTES) {
                let owed = self.len - self.paid;
                buffer.permits.push(self.budget.try_take(owed)?);
                self.paid = self.len;
            }
            buffer.chunks.push(chunk);
            Some(buffer)
        });
        self.len <= BUFFER_BYTES_MAX
    }

    /// Returns `Ok(None)` if the response is too large to buffer. If memory ran out, the error is the number of bytes
    /// to reserve for the next attempt.
    pub(super) fn finish(self, hash: Option<u64>) -> Result<Option<Buffer>, usize> {
        let len = self.len;
        match self.buffer {
            _ if len > BUFFER_BYTES_MAX => Ok(None),
            Some(buffer) => Ok(Some(Buffer {
                len,
                hash,
                ..buffer
            })),
            // The response may grow a little before the next attempt.
            None => Err(len + CHUNK_BYTES),
        }
    }
}

/// Yields the chunks of a buffer without copying them. The field is the next one to yield.
pub(super) struct Pieces(Piece);

/// A chunk, with what must stay alive until it has been written to the socket.
#[derive(Clone)]
struct Piece {
    buffer: Arc<Buffer>,
    position: usize,
    /// The connection's place among the limited number that may be sending a large response.
    _sender_permit: Option<Arc<Permit>>,
}

impl Pieces {
    pub(super) fn new(buffer: Arc<Buffer>, sender_permit: Option<Permit>) -> Self {
        Pieces(Piece {
            buffer,
            position: 0,
            _sender_permit: sender_permit.map(Arc::new),
        })
    }
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.buffer.chunks[self.position]
    }
}

impl Iterator for Pieces {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let Pieces(next) = self;
        let piece = (next.position < next.buffer.chunks.len()).then(|| next.clone())?;
        next.position += 1;
        Some(Bytes::from_owner(piece))
    }
}

impl Stream for Pieces {
    type Item = Result<Bytes, !>;

    fn poll_next(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Poll::Ready(self.get_mut().next().map(Ok))
    }
}
