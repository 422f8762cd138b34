//! HTTP/1.1 connections.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{Encryption, Endpoint, Error, Stream, connect_to_any, within};

/// The ALPN name of HTTP/1.1.
const PROTOCOL: &str = "http/1.1";
/// Maximum number of headers in a response. This is a generous bound, well above hyper's default of 100.
const HEADERS_MAX: usize = 1024;
/// Maximum size of the read buffer, and so of a response's head.
const BUFFER_BYTES_MAX: usize = 64 * 1024;

/// A connection for one request at a time. It must be kept until a response's body has been read.
#[derive(Debug)]
pub(crate) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// The task that performs the connection's I/O. Dropping the set aborts it, which closes the socket.
    _driver: JoinSet<hyper::Result<()>>,
}

impl Connection {
    pub(crate) async fn open(
        endpoint: &Endpoint,
        tls: Option<&dyn Encryption>,
    ) -> Result<Self, Error> {
        Self::over(endpoint.open(tls, PROTOCOL).await?).await
    }

    /// Like [`Connection::open`], but connecting and the TLS handshake may each take only `limit`. A host that
    /// does not answer gives [`Error::Connect`], and a server that accepts and then stalls [`Error::Timeout`].
    pub(crate) async fn open_within(
        limit: Duration,
        endpoint: &Endpoint,
        tls: Option<&dyn Encryption>,
    ) -> Result<Self, Error> {
        let addresses = endpoint.resolve().await?;
        let connected = timeout(limit, connect_to_any(addresses)).await;
        let stream = connected
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            .map_err(Error::Connect)?;
        Self::over(within(limit, endpoint.prepare(stream, tls, PROTOCOL)).await?).await
    }

    async fn over(stream: Box<dyn Stream>) -> Result<Self, Error> {
        let stream = TokioIo::new(RequestFirst {
            stream,
            request: Progress::Unsent,
        });
        let handshake = Builder::new()
            // Consul's checks accept folded lines and spaces in the names of headers, so a service that passes there
            // must pass here too.
            .allow_obsolete_multiline_headers_in_responses(true)
            .ignore_invalid_headers_in_responses(true)
            .max_headers(HEADERS_MAX)
            .max_buf_size(BUFFER_BYTES_MAX)
            .handshake(stream);
        let (sender, connection) = handshake.await?;
        let mut _driver = JoinSet::new();
        _driver.spawn(connection);
        Ok(Connection { sender, _driver })
    }

    /// Whether the connection can take another request, which it cannot once the server has closed it.
    pub(crate) async fn is_reusable(&mut self) -> bool {
        self.sender.ready().await.is_ok()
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

/// Delays reads until the request has been sent whole.
///
/// Health responders that run under xinetd or `nc -l`, such as Percona's `clustercheck`, respond without reading.
/// hyper rejects a response that it reads before the request has begun. A response that it reads during the request is
/// harmful too: the caller may then drop the connection, which cuts off the request's body.
struct RequestFirst {
    stream: Box<dyn Stream>,
    request: Progress,
}

/// How far the request has been written. A flush after a write marks its end.
#[derive(PartialEq, Eq)]
enum Progress {
    Unsent,
    Sending,
    Sent,
}

impl AsyncRead for RequestFirst {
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

impl AsyncWrite for RequestFirst {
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
            // `poll_read` returned `Pending` without registering a waker. One task both reads and writes, so waking
            // the writer makes it read again.
            cx.waker().wake_by_ref();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
