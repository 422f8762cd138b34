//! Carries a query's replies from the driver to the caller.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;

use crate::member::{NodeName, QueryOutcome, QueryReply};

/// A reply, and its share of the budget for unread responses.
type Unread = (QueryReply, Option<OwnedSemaphorePermit>);

/// The replies to a query in order of arrival: exactly one for each selected member.
///
/// Dropping this discards the replies but does not cancel the query. If the node stops, the
/// outstanding members are reported as unreachable.
#[derive(Debug)]
pub struct QueryReplies {
    pending: BTreeSet<NodeName>,
    started: Instant,
    receiver: mpsc::UnboundedReceiver<Unread>,
}

/// The driver's end of [`QueryReplies`].
pub(in crate::node) struct ReplySender(mpsc::UnboundedSender<Unread>);

impl ReplySender {
    /// Queues `reply`. A response holds one permit of `budget` per byte until it is read. All queries of the node
    /// share the budget, which bounds the memory that slow readers can tie up.
    pub(in crate::node) fn send(&self, mut reply: QueryReply, budget: &Arc<Semaphore>) {
        let mut permit = None;
        if let QueryOutcome::Response(bytes) = &reply.outcome {
            permit = Arc::clone(budget)
                .try_acquire_many_owned(bytes.len() as u32)
                .ok();
            if permit.is_none() {
                let reason = "the response was discarded because too many are unread; read faster";
                reply.outcome = QueryOutcome::Failed(reason.into());
            }
        }
        // The caller may have stopped reading.
        let _ = self.0.send((reply, permit));
    }
}

impl QueryReplies {
    pub(in crate::node) fn channel(members: &[NodeName]) -> (ReplySender, Self) {
        let (sender, receiver) = mpsc::unbounded_channel();
        let replies = QueryReplies {
            pending: members.iter().cloned().collect(),
            started: Instant::now(),
            receiver,
        };
        (ReplySender(sender), replies)
    }

    /// The selected members whose reply has not been read yet, sorted by name.
    pub fn pending(&self) -> impl ExactSizeIterator<Item = &NodeName> {
        self.pending.iter()
    }

    /// Waits for the next reply. Returns `None` after the last. Cancel safe.
    pub async fn next(&mut self) -> Option<QueryReply> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Waits for all remaining replies and sorts them by member.
    pub async fn all(mut self) -> Vec<QueryReply> {
        let mut replies = Vec::new();
        while let Some(reply) = self.next().await {
            replies.push(reply);
        }
        replies.sort_by(|a, b| a.member.cmp(&b.member));
        replies
    }
}

impl Stream for QueryReplies {
    type Item = QueryReply;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<QueryReply>> {
        if let Some((reply, _permit)) = ready!(self.receiver.poll_recv(cx)) {
            self.pending.remove(&reply.member);
            return Poll::Ready(Some(reply));
        }
        // The driver has dropped its sender, so the members that are still pending will never reply.
        Poll::Ready(self.pending.pop_first().map(|member| QueryReply {
            member,
            outcome: QueryOutcome::Unreachable,
            elapsed: self.started.elapsed(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_member_is_reported_despite_a_full_buffer_and_a_stopped_node() {
        let members = ["a", "b", "c"].map(|name| name.parse::<NodeName>().unwrap());
        let budget = Arc::new(Semaphore::new(15));
        let (sender, replies) = QueryReplies::channel(&members);
        for member in members.into_iter().take(2) {
            let outcome = QueryOutcome::Response(vec![0; 10]);
            sender.send(
                QueryReply {
                    member,
                    outcome,
                    elapsed: Default::default(),
                },
                &budget,
            );
        }
        drop(sender);
        let outcomes: Vec<_> = replies
            .all()
            .await
            .iter()
            .map(|it| it.outcome.as_str())
            .collect();
        assert_eq!(outcomes, ["responded", "failed", "unreachable"]);
        assert_eq!(budget.available_permits(), 15);
    }
}
