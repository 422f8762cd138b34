//! Connects the core's queries to callers and responders.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::member::QueryError;
use crate::node::queries::replies::ReplySender;
use crate::node::queries::responder::{Answer, IncomingQuery, Responders};
use crate::protocol::Notification;

/// The maximum total size of the responses that callers have not read yet.
const UNREAD_BYTES_MAX: usize = 128 << 20;

/// The channels to the caller of a query.
pub(in crate::node) struct Caller {
    pub(in crate::node) started: oneshot::Sender<Result<(), QueryError>>,
    pub(in crate::node) replies: ReplySender,
}

/// Routes the core's query notifications.
pub(super) struct QueryRouter {
    /// The caller whose query the core is starting.
    starting: Option<Caller>,
    open: BTreeMap<u64, ReplySender>,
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
            starting: None,
            open: BTreeMap::new(),
            unread_budget: Arc::new(Semaphore::new(UNREAD_BYTES_MAX)),
            responders,
            answer_sender,
            answers,
        }
    }

    /// Registers the caller of the query that the core starts next.
    pub(super) fn begin(&mut self, caller: Caller) {
        self.starting = Some(caller);
    }

    /// Waits for an answer from a responder.
    pub(super) async fn next_answer(&mut self) -> Option<Answer> {
        self.answers.recv().await
    }

    pub(super) fn queued_answer(&mut self) -> Option<Answer> {
        self.answers.try_recv().ok()
    }

    /// Forwards `notification` if it concerns a query.
    pub(super) fn route(&mut self, notification: Notification) {
        match notification {
            Notification::QueryStarted(result) => {
                if let Some(caller) = self.starting.take() {
                    if let Ok(id) = result {
                        self.open.insert(id, caller.replies);
                    }
                    // The caller may have stopped waiting.
                    let _ = caller.started.send(result.map(drop));
                }
            }
            Notification::QueryReplied { id, reply } => {
                if let Some(replies) = self.open.get(&id) {
                    replies.send(reply, &self.unread_budget);
                }
            }
            Notification::QueryFinished { id } => {
                self.open.remove(&id);
            }
            Notification::QueryReceived(query) => {
                tracing::debug!(name = ?query.name, origin = %query.origin, "query received");
                self.responders
                    .dispatch(IncomingQuery::new(query, self.answer_sender.clone()));
            }
            _ => {}
        }
    }
}
