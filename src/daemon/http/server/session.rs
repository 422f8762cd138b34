//! Speaks HTTP on one connection, and frees its buffers while it has no use for them.
//!
//! A connection in hyper has three buffers of 8 KiB, which thousands of blocking queries cannot
//! afford. Such a request is therefore detached: hyper's state is dropped, and the handler waits
//! alone. A new state writes the response and is dropped in turn. Only the few connections in
//! [`Pool::Resident`] keep theirs between requests, which is faster; all others detach every one.

use std::convert::Infallible;
use std::future::{pending, poll_fn, ready};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use axum::Router;
use axum::http::{Method, Request, Version};
use axum::response::Response;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use super::exchange::{Exchange, closes, closing};
use super::parse_errors::WithErrorBodies;
use super::rewind::{FILL_BYTES, Rewind};
use super::slots::ConnectionState;
use crate::daemon::http::permits::Pool;
use crate::daemon::http::state::App;
use crate::daemon::mutex::locked;

/// Maximum size of a request's headers. Also limits each connection's buffers.
const HEAD_BYTES_MAX: usize = 32 * 1024;

/// The router and HTTP settings that all connections of one server share.
pub(super) struct Sessions {
    app: App,
    router: TowerToHyperService<Router>,
    protocol: http1::Builder,
    /// Writes the response to a detached request.
    replay: http1::Builder,
}

impl Sessions {
    pub(super) fn new(app: App, router: Router, idle_timeout: Duration) -> Self {
        let mut protocol = http1::Builder::new();
        protocol
            .timer(TokioTimer::new())
            .header_read_timeout(idle_timeout)
            .max_header_size(HEAD_BYTES_MAX)
            .max_buf_size(HEAD_BYTES_MAX);
        let mut replay = http1::Builder::new();
        replay
            .half_close(true)
            .header_read_timeout(None)
            .max_buf_size(HEAD_BYTES_MAX);
        Sessions {
            app,
            router: TowerToHyperService::new(router),
            protocol,
            replay,
        }
    }

    /// Serves requests until the connection ends. Its errors affect only its client.
    pub(super) async fn serve<S>(&self, stream: &mut S, state: &Arc<ConnectionState>)
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let mut stream = Rewind::new(stream);
        loop {
            let has_request = tokio::select! {
                biased;
                is_open = stream.fill() => is_open,
                () = self.app.stopping() => false,
            };
            if !has_request {
                let _ = stream.shutdown().await;
                return;
            }
            // The boxes keep hyper's state out of the task.
            let Some(exchange) = Box::pin(self.attend(&mut stream, state)).await else {
                return;
            };
            if !self.finish(&mut stream, exchange).await {
                return;
            }
        }
    }

    /// Serves requests until one is detached or the connection ends.
    async fn attend<S>(
        &self,
        stream: &mut Rewind<S>,
        state: &Arc<ConnectionState>,
    ) -> Option<Exchange>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let resident = self.app.permits.try_take(Pool::Resident, 1);
        let detached = Arc::new(Mutex::new(None));
        let routes = service_fn(|request: Request<Incoming>| {
            let exchange = Exchange::begin(request, &self.router, &self.app.permits, state);
            respond_or_detach(exchange, resident.is_some(), Arc::clone(&detached))
        });
        let io = TokioIo::new(WithErrorBodies::new(&mut *stream));
        let mut served = self.protocol.serve_connection(io, routes);
        let (mut stopping, mut is_stopping) = (pin!(self.app.stopping()), false);
        let exchange = poll_fn(|context| {
            loop {
                if Pin::new(&mut served).poll(context).is_ready() {
                    return Poll::Ready(None);
                }
                if let Some(exchange) = locked(&detached).take() {
                    return Poll::Ready(Some(exchange));
                }
                if is_stopping || stopping.as_mut().poll(context).is_pending() {
                    return Poll::Pending;
                }
                is_stopping = true;
                Pin::new(&mut served).graceful_shutdown();
            }
        });
        let exchange = exchange.await?;
        let pipelined = served.into_parts().read_buf;
        stream.put_back(&pipelined);
        Some(exchange)
    }

    /// Answers a detached request. Returns whether the connection stays open.
    async fn finish<S>(&self, stream: &mut Rewind<S>, mut exchange: Exchange) -> bool
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let permits = &self.app.permits;
        let pipelined = stream.unread_len().saturating_sub(FILL_BYTES);
        let Some(_permit) = permits.try_take(Pool::HeadBytes, pipelined) else {
            drop(permits.refuse(Pool::HeadBytes));
            return false;
        };
        let disconnected = async {
            if stream.fill().await {
                pending::<()>().await;
            }
        };
        let response = tokio::select! {
            biased;
            response = &mut exchange.response => response,
            () = disconnected => return false,
        };
        let head = match (exchange.method == Method::HEAD, exchange.version) {
            (false, Version::HTTP_10) => "GET / HTTP/1.0\r\n\r\n",
            (true, Version::HTTP_10) => "HEAD / HTTP/1.0\r\n\r\n",
            (false, _) => "GET / HTTP/1.1\r\n\r\n",
            (true, _) => "HEAD / HTTP/1.1\r\n\r\n",
        };
        let is_last = exchange.closes
            || exchange.version == Version::HTTP_10
            || closes(response.headers())
            || self.app.stop.has_changed().is_err();
        Box::pin(self.reply(stream, head, response, is_last)).await
    }

    /// Has hyper frame `response` as the answer to `head`, which stands in for the request.
    async fn reply<S>(&self, stream: &mut S, head: &str, response: Response, is_last: bool) -> bool
    where
        S: AsyncWrite + Unpin,
    {
        let response = Mutex::new(Some(if is_last { closing(response) } else { response }));
        let service = service_fn(move |_: Request<Incoming>| {
            ready(Ok::<_, Infallible>(
                locked(&response).take().unwrap_or_default(),
            ))
        });
        let io = TokioIo::new(tokio::io::join(head.as_bytes(), stream));
        let mut served = self.replay.serve_connection(io, service);
        if is_last {
            let _ = served.await;
            return false;
        }
        let sent = poll_fn(|context| served.poll_without_shutdown(context));
        sent.await.is_ok()
    }
}

/// Gives hyper the response, or moves `exchange` to `detached` and never completes.
fn respond_or_detach(
    exchange: Exchange,
    is_resident: bool,
    detached: Arc<Mutex<Option<Exchange>>>,
) -> impl Future<Output = Result<Response, Infallible>> + Send + Unpin {
    let mut running = Some(exchange);
    poll_fn(move |context| {
        let Some(exchange) = &mut running else {
            return Poll::Pending;
        };
        match exchange.response.as_mut().poll(context) {
            Poll::Ready(response) if is_resident => return Poll::Ready(Ok(response)),
            Poll::Ready(response) if !exchange.is_read() => {
                return Poll::Ready(Ok(closing(response)));
            }
            Poll::Ready(response) => exchange.response = Box::pin(ready(response)),
            Poll::Pending if !exchange.is_read() => return Poll::Pending,
            // Every write waits a moment for the node or the store.
            Poll::Pending if is_resident && exchange.method != Method::GET => return Poll::Pending,
            Poll::Pending => {}
        }
        *locked(&detached) = running.take();
        Poll::Pending
    })
}
