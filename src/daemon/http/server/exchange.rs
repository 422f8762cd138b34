//! One request and its response, charged to the memory budgets whatever their route.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::{HeaderValue, Method, Request, Version, header};
use axum::response::{IntoResponse, Response};
use http_body::{Frame, SizeHint};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;

use super::slots::ConnectionState;
use crate::daemon::http::extract::body::{BODY_TIMEOUT, METADATA_BODY_BYTES_MAX};
use crate::daemon::http::held::{Charge, hold};
use crate::daemon::http::permits::{Permit, Permits, Pool};
use crate::daemon::http::render::SMALL_BYTES;
use crate::daemon::http::state::Pending;
use crate::daemon::mutex::locked;

/// The costs of a head and of a body that are not charged, so that small requests always run.
const FREE_HEAD_BYTES: usize = 4 * 1024;
const FREE_BODY_BYTES: usize = 16 * 1024;
/// Each byte is charged several times, for the copies that parsing makes.
const HEAD_COPIES: usize = 2;
const BODY_COPIES: usize = 3;
/// The cost of a query parameter, a header or a piece of a body, besides its text.
const ITEM_BYTES: usize = 96;
/// The buffers of a connection that is sending a response.
const SENDING_BYTES: usize = 32 * 1024;

/// A request in progress.
pub(super) struct Exchange {
    pub(super) response: Pending<Response>,
    pub(super) method: Method,
    pub(super) version: Version,
    /// Whether the client has asked to close the connection afterwards.
    pub(super) closes: bool,
    /// `None` if the request has no body.
    intake: Option<Arc<Intake>>,
}

/// The progress of reading a request's body.
#[derive(Default)]
struct Intake {
    is_read: AtomicBool,
    /// Kept until the response exists, because the handler holds what it has parsed.
    charge: Charge,
    /// The rest of a body that the budget had no room for.
    refused: Mutex<Option<Incoming>>,
}

impl Exchange {
    pub(super) fn begin(
        mut request: Request<Incoming>,
        router: &TowerToHyperService<Router>,
        permits: &Arc<Permits>,
        state: &Arc<ConnectionState>,
    ) -> Self {
        let (method, version) = (request.method().clone(), request.version());
        let closes = closes(request.headers());
        let intake = (!request.body().is_end_stream()).then(Arc::<Intake>::default);
        // A write has taken effect, and the metrics must show the shortage.
        let may_refuse = method == Method::GET && request.uri().path() != "/metrics";
        let mut head = match head_cost(&request).saturating_sub(FREE_HEAD_BYTES) {
            0 => Some(None),
            owed => permits.try_take(Pool::HeadBytes, owed).map(Some),
        };
        let mut write_charge = None;
        if method != Method::GET {
            let kept = intake
                .as_ref()
                .map_or_else(Charge::default, |it| it.charge.clone());
            kept.add(head.as_mut().and_then(Option::take));
            request.extensions_mut().insert(kept.clone());
            write_charge = Some(kept);
        }
        request.extensions_mut().insert(Arc::clone(state));
        let request = request.map(|body| match &intake {
            Some(intake) => Body::new(Upload::new(body, permits, intake)),
            None => Body::empty(),
        });
        let routed = head.map(|head| ((head, write_charge), Box::pin(router.call(request))));
        let (permits, state, upload) = (Arc::clone(permits), Arc::clone(state), intake.clone());
        let response = async move {
            let Some((_permits, routed)) = routed else {
                return closing(permits.refuse(Pool::HeadBytes).into_response());
            };
            let Ok(response) = routed.await;
            let Some(rest) = upload.and_then(|intake| intake.finish()) else {
                return charge(response, &permits, may_refuse);
            };
            Box::pin(discard(rest, &state)).await;
            closing(permits.refuse(Pool::BodyBytes).into_response())
        };
        Exchange {
            response: Box::pin(response),
            method,
            version,
            closes,
            intake,
        }
    }

    /// Whether the whole request has arrived.
    pub(super) fn is_read(&self) -> bool {
        let intake = self.intake.as_ref();
        intake.is_none_or(|intake| intake.is_read.load(Ordering::Acquire))
    }
}

/// Whether a message has `Connection: close`.
pub(super) fn closes(headers: &header::HeaderMap) -> bool {
    let values = headers.get_all(header::CONNECTION).iter();
    let mut options = values.flat_map(|value| value.as_bytes().split(|&byte| byte == b','));
    options.any(|option| option.trim_ascii().eq_ignore_ascii_case(b"close"))
}

/// Makes `response` the last on its connection.
pub(crate) fn closing(mut response: Response) -> Response {
    let close = HeaderValue::from_static("close");
    response.headers_mut().insert(header::CONNECTION, close);
    response
}

/// The size of a request's target and headers.
pub(crate) fn head_bytes<B>(request: &Request<B>) -> usize {
    let target = request.uri().path_and_query().map_or("", |it| it.as_str());
    let headers = request.headers().iter();
    let headers = headers.map(|(name, value)| name.as_str().len() + value.len());
    target.len() + headers.sum::<usize>()
}

fn head_cost(request: &Request<Incoming>) -> usize {
    let target = request.uri().path_and_query().map_or("", |it| it.as_str());
    let parameters = target.bytes().filter(|&byte| byte == b'&').count();
    let items = parameters + request.headers().len();
    HEAD_COPIES * head_bytes(request) + ITEM_BYTES * items
}

/// Reads the rest of a refused body. Closing at once would reset the connection, and the client
/// would not learn the reason.
async fn discard(rest: Incoming, state: &Arc<ConnectionState>) {
    let _busy = state.busy();
    let mut rest = Limited::new(rest, METADATA_BODY_BYTES_MAX);
    let read = async { while rest.frame().await.is_some_and(|frame| frame.is_ok()) {} };
    let _ = tokio::time::timeout(BODY_TIMEOUT, read).await;
}

/// Charges a large response until it is sent. Those from `render` and streams have no exact size
/// here, and are charged where they are made.
fn charge(response: Response, permits: &Permits, may_refuse: bool) -> Response {
    let size = response.body().size_hint().exact().unwrap_or(0) as usize;
    if size <= SMALL_BYTES {
        return response;
    }
    match permits.try_take(Pool::ResponseBytes, size + SENDING_BYTES) {
        Some(permit) => {
            let permit = Arc::new(permit);
            response.map(|body| Body::new(Download { body, permit }))
        }
        None if may_refuse => permits.refuse(Pool::ResponseBytes).into_response(),
        None => response,
    }
}

impl Intake {
    /// Frees the body's memory. Returns its rest if it was refused.
    fn finish(&self) -> Option<Incoming> {
        self.charge.release();
        locked(&self.refused).take()
    }
}

/// A request body that is charged as it arrives, so that announcing one reserves nothing.
struct Upload {
    /// `None` once it has been refused.
    body: Option<Incoming>,
    free: usize,
    permits: Arc<Permits>,
    intake: Arc<Intake>,
}

impl Upload {
    fn new(body: Incoming, permits: &Arc<Permits>, intake: &Arc<Intake>) -> Self {
        Upload {
            body: Some(body),
            free: FREE_BODY_BYTES,
            permits: Arc::clone(permits),
            intake: Arc::clone(intake),
        }
    }

    fn pay(&mut self, bytes: usize) -> Option<()> {
        let cost = BODY_COPIES * bytes + ITEM_BYTES;
        let owed = cost.saturating_sub(self.free);
        self.free -= cost - owed;
        if owed > 0 {
            let permit = self.permits.try_take(Pool::BodyBytes, owed)?;
            self.intake.charge.add([permit]);
        }
        Some(())
    }
}

impl HttpBody for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let refused = || Poll::Ready(Some(Err(io::ErrorKind::OutOfMemory.into())));
        let Some(body) = &mut self.body else {
            return refused();
        };
        let Some(frame) = ready!(Pin::new(body).poll_frame(context)) else {
            self.intake.is_read.store(true, Ordering::Release);
            return Poll::Ready(None);
        };
        let frame = frame.map_err(io::Error::other)?;
        if self.pay(frame.data_ref().map_or(0, Bytes::len)).is_none() {
            let rest = self.body.take();
            *locked(&self.intake.refused) = rest;
            return refused();
        }
        // Even one byte of the original would keep a whole read buffer alive.
        let copy = frame.map_data(|data| Bytes::copy_from_slice(&data));
        Poll::Ready(Some(Ok(copy)))
    }

    fn size_hint(&self) -> SizeHint {
        self.body
            .as_ref()
            .map(Incoming::size_hint)
            .unwrap_or_default()
    }
}

/// A response body whose pieces share a permit.
struct Download {
    body: Body,
    permit: Arc<Permit>,
}

impl HttpBody for Download {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        frame.map_ok(|frame| frame.map_data(|data| hold(data, Arc::clone(&self.permit))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
