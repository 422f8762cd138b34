//! Hands incoming queries to the application and returns its answers to the driver.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::member::NodeName;
use crate::protocol::{QueryAnswer, QueryToken, ReceivedQuery};

/// The maximum number of unread queries per responder.
const UNREAD_MAX: usize = 64;

pub(in crate::node) type Answer = (QueryToken, QueryAnswer);
type NameFilter = Box<dyn Fn(&str) -> bool + Send + Sync>;

/// A query that awaits this node's answer. Dropping it unanswered reports a failure to the *origin*, the member that
/// sent it.
#[derive(Debug)]
pub struct IncomingQuery {
    query: ReceivedQuery,
    received: Instant,
    /// Sent on drop. The methods that set it consume the query, so it is sent at once.
    answer: Option<QueryAnswer>,
    answers: mpsc::UnboundedSender<Answer>,
}

impl IncomingQuery {
    pub(in crate::node) fn new(
        query: ReceivedQuery,
        answers: mpsc::UnboundedSender<Answer>,
    ) -> Self {
        IncomingQuery {
            query,
            received: Instant::now(),
            answer: None,
            answers,
        }
    }

    /// The query's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.query.name
    }

    /// The query's payload.
    #[must_use]
    pub fn payload(&self) -> &[u8] {
        &self.query.payload
    }

    /// The member that sent the query.
    #[must_use]
    pub fn origin(&self) -> &NodeName {
        &self.query.origin
    }

    /// The query's sequence number, counted from the origin's start.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.query.id
    }

    /// The time until the origin stops waiting. A later answer is discarded.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.query.timeout.saturating_sub(self.received.elapsed())
    }

    /// Sends a response. Above [`QUERY_BYTES_MAX`](crate::member::QUERY_BYTES_MAX), the origin
    /// receives a failure instead.
    pub fn respond(mut self, response: impl Into<Vec<u8>>) {
        self.answer = Some(QueryAnswer::Response(response.into()));
    }

    /// Reports a failure. The origin receives the first 1,024 bytes of `reason`.
    pub fn fail(mut self, reason: impl Into<String>) {
        self.answer = Some(QueryAnswer::Failed(reason.into()));
    }

    /// Reports that this node has no handler for the query.
    pub fn decline(mut self) {
        self.answer = Some(QueryAnswer::NoHandler);
    }
}

impl Drop for IncomingQuery {
    fn drop(&mut self) {
        // The origin has stopped waiting.
        if self.remaining().is_zero() {
            return;
        }
        let dropped = || QueryAnswer::Failed("the handler ended without responding".into());
        let answer = self.answer.take().unwrap_or_else(dropped);
        // An error means that the node has stopped.
        let _ = self.answers.send((self.query.token, answer));
    }
}

/// Receives the queries for which it was [registered](crate::node::Node::responder), until it is
/// dropped. It does not keep the node running.
#[derive(Debug)]
pub struct Responder(mpsc::Receiver<IncomingQuery>);

impl Responder {
    pub(in crate::node) fn register(registry: &Weak<Responders>, accepts: NameFilter) -> Self {
        let (queue, receiver) = mpsc::channel(UNREAD_MAX);
        // If the node has stopped, `queue` is dropped here, and the responder ends at once.
        if let Some(registry) = registry.upgrade() {
            registry.live().push(Registration { accepts, queue });
        }
        Responder(receiver)
    }

    /// Waits for the next query that has not timed out. Returns `None` once the node has stopped.
    /// Cancel safe.
    pub async fn next(&mut self) -> Option<IncomingQuery> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Responder {
    type Item = IncomingQuery;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<IncomingQuery>> {
        loop {
            match ready!(self.0.poll_recv(cx)) {
                Some(query) if query.remaining().is_zero() => {}
                next => return Poll::Ready(next),
            }
        }
    }
}

struct Registration {
    accepts: NameFilter,
    queue: mpsc::Sender<IncomingQuery>,
}

/// The registered responders, oldest first. The driver owns it, so they end when the node stops.
#[derive(Default)]
pub(in crate::node) struct Responders(Mutex<Vec<Registration>>);

impl Responders {
    /// Locks the registrations, and removes those whose `Responder` was dropped.
    fn live(&self) -> MutexGuard<'_, Vec<Registration>> {
        let mut registrations = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        registrations.retain(|registration| !registration.queue.is_closed());
        registrations
    }

    /// Passes `query` to the oldest responder that accepts its name.
    pub(in crate::node) fn dispatch(&self, query: IncomingQuery) {
        let registrations = self.live();
        let Some(responder) = registrations
            .iter()
            .find(|responder| (responder.accepts)(query.name()))
        else {
            return query.decline();
        };
        if let Err(refused) = responder.queue.try_send(query) {
            refused
                .into_inner()
                .fail("the handler is not keeping up with its queries; retry later");
        }
    }
}
