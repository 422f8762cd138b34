//! One request and its response, charged to the memory budgets whatever their route.
//!
//! A *budget* is a number of bytes that all clients share. A *permit* holds some of them until it is dropped, and a
//! `Charge` collects the permits of one request. The *head* of a request is its request line and headers.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::{HeaderValue, Method, Request, header};
use axum::response::{IntoResponse, Response};
use http_body::{Frame, SizeHint};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;

use super::slots::{Busy, ConnectionState};
use crate::daemon::http::budgets::held::{Charge, hold};
use crate::daemon::http::budgets::{Budgets, Limit, NO_RESPONSE_MEMORY, Permit, Shortage};
use crate::daemon::http::caller::Hangup;
use crate::daemon::http::extract::body::{BODY_TIMEOUT, METADATA_BODY_BYTES_MAX};
use crate::daemon::http::render::SMALL_BYTES;
use crate::telemetry::counters::Refusal;
use crate::util::mutex::locked;

/// The budget that the heads and bodies of all requests share.
const REQUEST_BYTES_MAX: usize = 12 << 20;
/// Further room that only bodies may use. Blocking queries hold their heads for minutes, and must not crowd out writes.
const RESERVED_BYTES: usize = 6 << 20;
const NO_REQUEST_MEMORY: Shortage = Shortage(
    Refusal::Memory,
    "the memory for requests with large headers or bodies is in use; retry later or send less",
);
/// The costs of a head and of a body that are not charged, so that small requests always run.
const FREE_HEAD_BYTES: usize = 12 * 1024;
const FREE_BODY_BYTES: usize = 16 * 1024;
/// Each byte is charged several times, for the copies that parsing makes.
const COPIES: usize = 3;
/// The cost of a query parameter, a header or a piece of a body, besides its text.
const ITEM_BYTES: usize = 96;
/// A head that costs more than this may have enlarged the connection's read buffer, which starts at 8 KiB.
const LARGE_HEAD_BYTES: usize = COPIES * 8 * 1024;

/// Passes requests to the router.
pub(super) struct Exchanges {
    router: TowerToHyperService<Router>,
    requests: Limit,
    budgets: Arc<Budgets>,
}

impl Exchanges {
    pub(super) fn new(router: Router, budgets: Arc<Budgets>) -> Self {
        Exchanges {
            router: TowerToHyperService::new(router),
            requests: Limit::new(REQUEST_BYTES_MAX, NO_REQUEST_MEMORY).with_reserve(RESERVED_BYTES),
            budgets,
        }
    }

    /// Answers a request. The connection is *busy*, which protects it from eviction, until the response is dropped.
    pub(super) fn answer(
        &self,
        request: Request<Incoming>,
        state: &Arc<ConnectionState>,
    ) -> impl Future<Output = Result<Response<Download>, !>> {
        let _busy = state.busy();
        let head = head_cost(&request);
        // A lack of memory may replace only the response to a read. A write has already taken effect, and `/metrics`
        // must be able to show the shortage.
        let may_refuse = request.method() == Method::GET && request.uri().path() != "/metrics";

        async move {
            let response = self.route(request, head, state).await;
            let refuse = |shortage| self.budgets.refuse(shortage).into_response();
            // The connection is closed if a refused body may be unread, or to free a buffer that a large head has
            // grown.
            let is_last = response.is_none() || head > LARGE_HEAD_BYTES;
            let mut response = response.unwrap_or_else(|| refuse(NO_REQUEST_MEMORY));

            // A body that is produced in pieces has no exact size. Its producer charges it, so it counts as 0 here.
            let size = response.body().size_hint().exact().unwrap_or(0) as usize;
            let mut permit = None;
            if size > SMALL_BYTES {
                permit = self.budgets.responses.try_take(size).map(Arc::new);
                if permit.is_none() && may_refuse {
                    response = refuse(NO_RESPONSE_MEMORY);
                }
            }

            if is_last {
                let close = HeaderValue::from_static("close");
                response.headers_mut().insert(header::CONNECTION, close);
            }
            Ok(response.map(|body| Download {
                body,
                permit,
                _busy,
            }))
        }
    }

    /// Returns `None` if the budget has no room for the request, whose head costs `head`.
    async fn route(
        &self,
        mut request: Request<Incoming>,
        head: usize,
        state: &Arc<ConnectionState>,
    ) -> Option<Response> {
        let charge = Charge::default();
        let refused = Arc::default();
        if head > FREE_HEAD_BYTES {
            charge.add(self.requests.try_hold(head - FREE_HEAD_BYTES)?);
        }

        let extensions = request.extensions_mut();
        extensions.insert(charge.clone());
        extensions.insert(Arc::clone(state));
        extensions.insert(Hangup(state.has_hung_up.subscribe()));
        let request = request.map(|body| {
            if body.is_end_stream() {
                Body::empty()
            } else {
                Body::new(Upload {
                    body: Some(body),
                    refused: Arc::clone(&refused),
                    free: FREE_BODY_BYTES,
                    budget: self.requests.clone(),
                    charge: charge.clone(),
                    state: Arc::clone(state),
                })
            }
        });

        let Ok(response) = self.router.call(request).await;
        drop(charge);
        let Some(rest) = locked(&refused).take() else {
            return Some(response);
        };

        // The body was refused halfway. The rest is read and discarded, because closing at once would reset the
        // connection and the client would not learn the reason.
        state.pause();
        let mut rest = Limited::new(rest, METADATA_BODY_BYTES_MAX);
        let discard = async { while rest.frame().await.is_some_and(|frame| frame.is_ok()) {} };
        let _ = tokio::time::timeout(BODY_TIMEOUT, discard).await;
        None
    }
}

/// Estimates the memory that a head takes once it is parsed.
fn head_cost(request: &Request<Incoming>) -> usize {
    let target = request
        .uri()
        .path_and_query()
        .map_or("", |target| target.as_str());
    let headers = request.headers().iter();
    let headers = headers.map(|(name, value)| name.as_str().len() + value.len());
    target
        .split('&')
        .map(str::len)
        .chain(headers)
        .map(cost)
        .sum()
}

fn cost(bytes: usize) -> usize {
    COPIES * bytes + ITEM_BYTES
}

/// A request body that is charged as it arrives, so that announcing one reserves nothing.
struct Upload {
    body: Option<Incoming>,
    /// Takes over `body` if the budget has no room for it.
    refused: Arc<Mutex<Option<Incoming>>>,
    /// The part of `FREE_BODY_BYTES` that is left.
    free: usize,
    budget: Limit,
    charge: Charge,
    state: Arc<ConnectionState>,
}

impl Upload {
    /// Charges a piece of the body and returns a copy of it. If there is no room, the unread rest moves to `refused`.
    fn pay(&mut self, data: &Bytes) -> io::Result<Bytes> {
        let owed = cost(data.len()).saturating_sub(self.free);
        self.free = self.free.saturating_sub(cost(data.len()));
        let Some(permit) = self.budget.try_take(owed) else {
            *locked(&self.refused) = self.body.take();
            return Err(io::ErrorKind::OutOfMemory.into());
        };
        self.charge.add(permit);
        // Even one byte of the original would keep a whole read buffer alive.
        Ok(Bytes::copy_from_slice(data))
    }
}

impl HttpBody for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let next = self
            .body
            .as_mut()
            .map(|body| Pin::new(body).poll_frame(context));
        match next {
            Some(Poll::Ready(frame)) => Poll::Ready(frame.map(|frame| {
                let data = frame.map_err(io::Error::other)?.into_data();
                self.pay(&data.unwrap_or_default()).map(Frame::data)
            })),
            Some(Poll::Pending) if !*self.state.has_hung_up.borrow() => {
                self.state.pause();
                Poll::Pending
            }
            // The body was refused, or the client has hung up before its end.
            _ => Poll::Ready(Some(Err(io::ErrorKind::UnexpectedEof.into()))),
        }
    }

    fn size_hint(&self) -> SizeHint {
        self.body
            .as_ref()
            .map(Incoming::size_hint)
            .unwrap_or_default()
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        // Nothing waits for the body any more, so a pause in it ends.
        self.state.resume();
    }
}

/// A response body. Its memory stays charged to the budget until the last of its pieces has been sent.
pub(super) struct Download {
    body: Body,
    permit: Option<Arc<Permit>>,
    _busy: Busy,
}

impl HttpBody for Download {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        frame.map_ok(|frame| match self.permit.clone() {
            Some(permit) => frame.map_data(|data| hold(data, permit)),
            None => frame,
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
