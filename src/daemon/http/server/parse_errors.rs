//! Adds a problem document to the empty error responses that hyper sends for malformed requests.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::http::StatusCode;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::daemon::http::problem::{KIND, Problem};

/// The header that identifies such a response.
const NO_BODY: &[u8] = b"content-length: 0\r\n";

/// A stream that rewrites those responses.
pub(super) struct WithErrorBodies<S> {
    stream: S,
    /// The replacement response, and the number of bytes already sent.
    answer: Option<(Vec<u8>, usize)>,
}

impl<S> WithErrorBodies<S> {
    pub(super) fn new(stream: S) -> Self {
        let answer = None;
        WithErrorBodies { stream, answer }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WithErrorBodies<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WithErrorBodies<S> {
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
        let WithErrorBodies { stream, answer } = &mut *self;
        // A response without a body is the only slice.
        let bytes = match slices {
            [head] => &head[..],
            _ => &[],
        };
        if answer.is_none() {
            *answer = with_body(bytes).map(|answer| (answer, 0));
        }
        while let Some((text, sent)) = answer {
            if *sent == text.len() {
                *answer = None;
                return Poll::Ready(Ok(bytes.len()));
            }
            match ready!(Pin::new(&mut *stream).poll_write(context, &text[*sent..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => *sent += written,
            }
        }
        Pin::new(stream).poll_write_vectored(context, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Returns the response with a body added, or `None` if it needs no change.
fn with_body(answer: &[u8]) -> Option<Vec<u8>> {
    let status = answer.strip_prefix(b"HTTP/1.1 ")?.get(..3)?;
    let status = StatusCode::from_bytes(status).ok()?;
    let detail = match status {
        StatusCode::BAD_REQUEST => "malformed request: expected HTTP/1.1 or HTTP/1.0",
        StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE => {
            "the request has more than 100 headers or more than 32 KiB of headers"
        }
        _ => return None,
    };
    let offset = answer
        .windows(NO_BODY.len())
        .position(|part| part == NO_BODY)?;
    let body = Problem::new(status, detail).into_answer().body;
    let fields = format!("content-type: {KIND}\r\ncontent-length: {}\r\n", body.len());
    let (head, rest) = (&answer[..offset], &answer[offset + NO_BODY.len()..]);
    Some([head, fields.as_bytes(), rest, &body].concat())
}
