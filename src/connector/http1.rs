//! HTTP/1.1 connections.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::JoinSet;

use super::{Encryption, Endpoint, Error, Stream};

/// Maximum number of headers in a response.
const HEADERS_MAX: usize = 1024;
/// Maximum size of the read buffer, and so of a response's head.
const BUFFER_BYTES_MAX: usize = 64 * 1024;

/// A connection for one request at a time. It must be kept until a response's body has been read.
pub(crate) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// Dropping the set closes the connection.
    _driver: JoinSet<hyper::Result<()>>,
}

impl Connection {
    pub(crate) async fn open(
        endpoint: &Endpoint,
        tls: Option<&dyn Encryption>,
    ) -> Result<Self, Error> {
        let stream = TokioIo::new(Lenient {
            stream: endpoint.open(tls, "http/1.1").await?,
            request: Progress::Unsent,
        });
        let handshake = Builder::new()
            .allow_obsolete_multiline_headers_in_responses(true)
            .max_headers(HEADERS_MAX)
            .max_buf_size(BUFFER_BYTES_MAX)
            .handshake(stream);
        let (sender, connection) = handshake.await?;
        let mut _driver = JoinSet::new();
        _driver.spawn(connection);
        Ok(Connection { sender, _driver })
    }

    /// Sends a request and waits for the head of the response.
    pub(crate) async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, Error> {
        self.sender.ready().await?;
        Ok(self.sender.send_request(request).await?)
    }
}

/// Adapts the responses of careless servers to hyper.
///
/// Delays reads until the request has been sent whole. Some servers respond sooner. hyper rejects a
/// response that precedes its request, and dropping a response would cut off the request's body.
struct Lenient {
    stream: Box<dyn Stream>,
    request: Progress,
}

#[derive(PartialEq, Eq)]
enum Progress {
    Unsent,
    Sending,
    Sent(Position),
}

/// A position in a response.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    LineStart,
    HeaderName,
    RestOfLine,
    Body,
}

impl Position {
    /// Advances over `bytes`, and replaces spaces in header names. Go accepts those, whereas hyper
    /// can only ignore all malformed lines or none.
    fn repair_names(&mut self, bytes: &mut [u8]) {
        use Position::{Body, HeaderName, LineStart, RestOfLine};
        for byte in bytes {
            match (*self, *byte) {
                (Body, _) => return,
                (LineStart, b'\r' | b'\n') => *self = Body,
                (_, b'\n') => *self = LineStart,
                (LineStart, b' ' | b'\t') | (_, b':') => *self = RestOfLine,
                (LineStart, _) => *self = HeaderName,
                (HeaderName, b' ') => *byte = b'_',
                (HeaderName | RestOfLine, _) => {}
            }
        }
    }
}

impl AsyncRead for Lenient {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Lenient { stream, request } = &mut *self;
        let Progress::Sent(position) = request else {
            return Poll::Pending;
        };
        let start = buffer.filled().len();
        ready!(Pin::new(stream).poll_read(cx, buffer))?;
        position.repair_names(&mut buffer.filled_mut()[start..]);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Lenient {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.request = Progress::Sending;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        if self.request == Progress::Sending {
            self.request = Progress::Sent(Position::RestOfLine);
            // The same task reads, and its delayed read registered no waker.
            cx.waker().wake_by_ref();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
