//! Connects the core's queries to callers and responders.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{Semaphore, mpsc};

use crate::node::queries::replies::ReplySender;
use crate::node::queries::responder::{Answer, IncomingQuery, Responders};
use crate::protocol::{Event, ReceivedQuery};

/// The maximum total size of the responses that callers have not read yet. It bounds the memory that slow callers can
/// hold, and fits 2,048 responses of the largest size.
const UNREAD_BYTES_MAX: usize = 128 << 20;

/// Routes the replies to local queries, and the queries of other members.
pub(super) struct QueryRouter {
    /// The callers of this node's running queries, by query id.
    open: BTreeMap<u64, ReplySender>,
    /// Has one permit for each byte of [`UNREAD_BYTES_MAX`].
    unread_budget: Arc<Semaphore>,
    responders: Arc<Responders>,
    answer_sender: mpsc::UnboundedSender<Answer>,
    /// Holds at most one answer for each query that the core has admitted.
    answers: mpsc::UnboundedReceiver<Answer>,
}

impl QueryRouter {
    pub(super) fn new(responders: Arc<Responders>) -> Self {
        let (answer_sender, answers) = mpsc::unbounded_channel();
        QueryRouter {
            open: BTreeMap::new(),
            unread_budget: Arc::new(Semaphore::new(UNREAD_BYTES_MAX)),
            responders,
            answer_sender,
            answers,
        }
    }

    /// Registers the caller of a query that the core has started.
    pub(super) fn open(&mut self, id: u64, replies: ReplySender) {
        self.open.insert(id, replies);
    }

    /// Waits for an answer from a responder.
    pub(super) async fn next_answer(&mut self) -> Option<Answer> {
        self.answers.recv().await
    }

    pub(super) fn queued_answer(&mut self) -> Option<Answer> {
        self.answers.try_recv().ok()
    }

    /// Forwards `event` if it concerns a local query.
    pub(super) fn on_event(&mut self, event: Event) {
        match event {
            Event::QueryReplied { id, reply } => {
                if let Some(replies) = self.open.get(&id) {
                    replies.send(reply, &self.unread_budget);
                }
            }
            Event::QueryFinished { id } => {
                self.open.remove(&id);
            }
            _ => {}
        }
    }

    /// Passes a query to its responder.
    pub(super) fn dispatch(&self, query: ReceivedQuery) {
        tracing::debug!(name = ?query.name, origin = %query.origin, "query received");
        self.responders
            .dispatch(IncomingQuery::new(query, self.answer_sender.clone()));
    }
}
