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
        let stream = TokioIo::new(WriteFirst {
            stream: endpoint.open(tls, "http/1.1").await?,
            request: Progress::Unsent,
        });
        let handshake = Builder::new()
            .allow_obsolete_multiline_headers_in_responses(true)
            .allow_spaces_after_header_name_in_responses(true)
            .ignore_invalid_headers_in_responses(true)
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

/// Delays reads until the request has been sent whole. Some servers respond sooner. hyper rejects a
/// response that precedes its request, and dropping a response would cut off the request's body.
struct WriteFirst {
    stream: Box<dyn Stream>,
    request: Progress,
}

#[derive(PartialEq, Eq)]
enum Progress {
    Unsent,
    Sending,
    Sent,
}

impl AsyncRead for WriteFirst {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.request != Progress::Sent {
            return Poll::Pending;
        }
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for WriteFirst {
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
            self.request = Progress::Sent;
            // The same task reads, and its delayed read registered no waker.
            cx.waker().wake_by_ref();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
