//! Rewrites the heads of responses where hyper has no option for it.
//!
//! - Its empty responses to malformed requests get a problem document.
//! - Responses with Consul's headers get Consul's capitals, because some of its clients compare
//!   names byte by byte. The other routes keep the lower case that their clients know.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::http::StatusCode;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::daemon::http::problem::{KIND, Problem};

/// The header that identifies a response to a malformed request.
const NO_BODY: &[u8] = b"content-length: 0\r\n";

pub(super) struct RewrittenHeads<S> {
    stream: S,
    /// The unsent part of a replacement, and the length of the head that it replaces.
    pending: Option<(Vec<u8>, usize)>,
}

impl<S> RewrittenHeads<S> {
    pub(super) fn new(stream: S) -> Self {
        let pending = None;
        RewrittenHeads { stream, pending }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for RewrittenHeads<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for RewrittenHeads<S> {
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
        let RewrittenHeads { stream, pending } = &mut *self;
        // A head is a slice of its own, and the first.
        let [first, body @ ..] = slices else {
            return Poll::Ready(Ok(0));
        };

        let is_new_head =
            pending.is_none() && first.starts_with(b"HTTP/1.") && first.ends_with(b"\r\n\r\n");
        if is_new_head {
            *pending = with_body(first)
                .or_else(|| with_capitals(first))
                .zip(Some(first.len()));
        }

        while let Some((head, replaced)) = pending {
            // After a response without a body, hyper may have appended the next head.
            let slices = [
                &[IoSlice::new(head), IoSlice::new(&first[*replaced..])],
                body,
            ]
            .concat();
            match ready!(Pin::new(&mut *stream).poll_write_vectored(context, &slices))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written if written < head.len() => drop(head.drain(..written)),
                written => {
                    let consumed = *replaced + written - head.len();
                    *pending = None;
                    return Poll::Ready(Ok(consumed));
                }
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

/// Capitalises each word of the header names, or returns `None` if none of them is Consul's.
fn with_capitals(head: &[u8]) -> Option<Vec<u8>> {
    let is_consul = str::from_utf8(head).ok()?.contains("\nx-consul-");
    let mut head = is_consul.then(|| head.to_vec())?;
    for line in head.split_mut(|&byte| byte == b'\n').skip(1) {
        let name = line.split_mut(|&byte| byte == b':').next()?;
        let words = name.split_mut(|&byte| byte == b'-');
        words
            .filter_map(<[u8]>::first_mut)
            .for_each(u8::make_ascii_uppercase);
    }
    Some(head)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_head_is_rewritten_whatever_the_size_of_the_writes() {
        for size in 1..60 {
            let (writer, mut reader) = tokio::io::duplex(size);
            let write = async {
                let mut stream = RewrittenHeads::new(writer);
                let head = b"HTTP/1.1 200 OK\r\nx-consul-index: a-b\r\n\r\n";
                let mut slices = &mut [IoSlice::new(head), IoSlice::new(b"the body")][..];
                while !slices.is_empty() {
                    let written = stream.write_vectored(slices).await.unwrap();
                    IoSlice::advance_slices(&mut slices, written);
                }
            };
            let mut text = String::new();
            tokio::join!(write, reader.read_to_string(&mut text))
                .1
                .unwrap();
            assert_eq!(
                text,
                "HTTP/1.1 200 OK\r\nX-Consul-Index: a-b\r\n\r\nthe body"
            );
        }
    }
}
