//! Encodes responses whose size depends on the cluster, within the budgets for time and memory.
//!
//! A handler passes a function that writes the response to an [`Output`]. The result is buffered, so that clients can
//! share it, and counts against [`Budgets::responses`] until the last of them has read it. If it is *oversized*, that
//! is, too large to buffer, the function runs again on a thread of its own, at the pace of the client.
//!
//! Renderings take turns on the `Workers`. The `Lane` selects the queue, which keeps those with a client's regular
//! expression apart from the rest. The `Cause` says whether a new request is waiting, or a change has woken a blocking
//! query. A `Meter` stops a rendering that exceeds its processor time.

mod buffer;
mod output;
pub(crate) mod response_cache;

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use futures_core::Stream;
use tokio::sync::mpsc;

pub(crate) use self::buffer::{Buffer, SMALL_BYTES};
use self::buffer::{Draft, Pieces};
pub(crate) use self::output::Output;
use super::budgets::work::{Cause, Lane, Meter, Workers};
use super::budgets::{Budgets, Limit, NO_RESPONSE_MEMORY, Permit, work};
use super::error::ApiError;

/// The processor time for a response that is too large to buffer. It is a generous bound, because such a response has a
/// thread of its own and delays no other.
const OVERSIZED_SLICE: Duration = Duration::from_secs(30);
/// The largest response that [`Renderer::hash`] reads to its end. A blocking query hashes its result at every change,
/// so this bounds that cost.
const HASHED_BYTES_MAX: usize = 32 << 20;
/// Maximum connections that are sending a large buffered response.
const SENDERS_MAX: usize = 128;
/// Maximum oversized responses at once. Each occupies a thread for as long as its client reads.
const OVERSIZED_MAX: usize = 4;

/// A function that writes a response. It may run several times, on any thread.
pub(crate) type Render<T> = Arc<dyn Fn(&mut Output<'_>) -> Result<T, ApiError> + Send + Sync>;

/// The outcome of rendering.
#[derive(Clone)]
pub(crate) enum Content {
    Buffered(Arc<Buffer>),
    /// It has to be rendered again for each client.
    Oversized,
}

/// Runs the rendering functions of one server.
pub(crate) struct Renderer {
    budgets: Arc<Budgets>,
    pub(crate) workers: Workers,
    senders: Limit,
    oversized: Limit,
}

impl Renderer {
    pub(crate) fn new(budgets: Arc<Budgets>) -> Self {
        let workers = Workers::new(Arc::clone(&budgets));
        Renderer {
            budgets,
            workers,
            senders: Limit::new(SENDERS_MAX, NO_RESPONSE_MEMORY),
            oversized: Limit::new(OVERSIZED_MAX, NO_RESPONSE_MEMORY),
        }
    }

    /// Responds with the JSON that `render` writes.
    pub(crate) async fn json(
        &self,
        lane: Lane,
        render: impl Fn(&mut Output<'_>) -> Result<(), ApiError> + Send + Sync + 'static,
    ) -> Result<Response, ApiError> {
        let render: Render<()> = Arc::new(render);
        let ((), content) = self.render(lane, Cause::Request, &render).await?;
        self.respond(content, &render).await
    }

    /// Runs `render` into a buffer. The first attempt takes memory as it goes. If that runs out, the attempt only
    /// measures the response. A second one then runs, after a wait for a reservation of that size.
    pub(crate) async fn render<T: Send + 'static>(
        &self,
        lane: Lane,
        cause: Cause,
        render: &Render<T>,
    ) -> Result<(T, Content), ApiError> {
        let mut reserved: Option<Permit> = None;
        loop {
            let render = Arc::clone(render);
            let budgets = Arc::clone(&self.budgets);
            let prepaid = reserved.as_ref().map_or(0, Permit::num_permits);
            let job = move |meter: &Meter| {
                let mut draft = Draft::new(&budgets.responses, prepaid);
                let (value, hash) = Output::fill(meter, &mut |chunk| draft.push(chunk), &*render)?;
                Ok((value, draft.finish(hash)))
            };
            match self.workers.run(lane, cause, job).await? {
                (value, Ok(Some(buffer))) => {
                    return Ok((value, Content::Buffered(buffer.paid_with(reserved))));
                }
                (value, Ok(None)) => return Ok((value, Content::Oversized)),
                // The response has outgrown even its reservation, and gets no third attempt.
                (_, Err(_)) if reserved.is_some() => {
                    return Err(self.budgets.refuse(NO_RESPONSE_MEMORY));
                }
                (_, Err(needed)) => {
                    reserved = Some(self.budgets.wait(&self.budgets.responses, needed).await?);
                }
            }
        }
    }

    /// Runs `render` only for its hash. Returns `None` if that takes too many bytes or too long.
    pub(crate) async fn hash<T: Send + 'static>(
        &self,
        lane: Lane,
        cause: Cause,
        render: &Render<T>,
    ) -> Option<(T, u64)> {
        let render = Arc::clone(render);
        let job = move |meter: &Meter| {
            let mut len = 0;
            let mut measure = |chunk: Vec<u8>| {
                len += chunk.len();
                len <= HASHED_BYTES_MAX
            };
            let (value, hash) = Output::fill(meter, &mut measure, &*render)?;
            let is_complete = len <= HASHED_BYTES_MAX;
            Ok((value, if is_complete { hash } else { None }))
        };
        let (value, hash) = self.workers.run(lane, cause, job).await.ok()?;
        Some((value, hash?))
    }

    /// Sends `content`, which came from `render`, as JSON.
    pub(crate) async fn respond<T: 'static>(
        &self,
        content: Content,
        render: &Render<T>,
    ) -> Result<Response, ApiError> {
        let json = HeaderValue::from_static("application/json");
        let kind = [(header::CONTENT_TYPE, json)];
        let Content::Buffered(buffer) = content else {
            return Ok((kind, self.stream(Arc::clone(render)).await?).into_response());
        };
        if buffer.len() <= SMALL_BYTES {
            // A small response is a single chunk.
            let whole = Pieces::new(buffer, None).next().unwrap_or_default();
            return Ok((kind, Body::from(whole)).into_response());
        }
        let sender_permit = self.budgets.wait(&self.senders, 1).await?;
        let length = [(header::CONTENT_LENGTH, HeaderValue::from(buffer.len()))];
        let body = Body::from_stream(Pieces::new(buffer, Some(sender_permit)));
        Ok((kind, length, body).into_response())
    }

    /// Renders an oversized response on a thread of its own. The channel holds one chunk, so the client sets the pace.
    async fn stream<T: 'static>(&self, render: Render<T>) -> Result<Body, ApiError> {
        let permit = self.budgets.wait(&self.oversized, 1).await?;
        let (sender, mut rest) = mpsc::channel(1);
        tokio::task::spawn_blocking(move || {
            let mut send = |chunk: Vec<u8>| sender.blocking_send(Ok(Some(chunk.into()))).is_ok();
            let result = Output::fill(&Meter::new(OVERSIZED_SLICE), &mut send, &*render);
            // An error means that the client has gone.
            let _ = sender.blocking_send(result.map(|_| None));
            drop(permit);
        });
        // Until the first chunk, a failure can still get its own status.
        let first = rest.recv().await.ok_or_else(work::interrupted)??;
        Ok(Body::from_stream(Streamed { first, rest }))
    }
}

/// The body of an oversized response.
struct Streamed {
    first: Option<Bytes>,
    /// `Ok(None)` marks the end.
    rest: mpsc::Receiver<Result<Option<Bytes>, ApiError>>,
}

impl Stream for Streamed {
    type Item = io::Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Some(Ok(first)));
        }
        self.rest.poll_recv(context).map(|next| match next {
            Some(Ok(chunk)) => chunk.map(Ok),
            // This aborts the connection, so the client knows that the response is incomplete.
            Some(Err(_)) | None => Some(Err(io::ErrorKind::Interrupted.into())),
        })
    }
}
