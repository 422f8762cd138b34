//! Sending events and following their delivery.

use tokio::sync::oneshot;

use super::handle::{Node, PublishError};
use crate::member::{
    Delivery, EVENT_PAYLOAD_BYTES_MAX, EventError, EventName, EventRange, EventRef, NodeName,
};
use crate::node::error::Stopped;
use crate::node::events::backlog::Backlog;
use crate::node::events::log::EventLog;
use crate::node::events::store::{Accepted, Draft, Offer};
use crate::node::snapshot::Readiness;
use crate::protocol::{DeliveryState, EventStall};

/// # Events
impl Node {
    /// Sends an event to all members, including this one, with at-least-once delivery. Absent
    /// members receive it if they return while it is retained. [`publish`](Node::publish) has more
    /// options, such as an idempotency key.
    ///
    /// # Errors
    /// The event was neither sent nor stored.
    pub async fn send_event(
        &self,
        name: &str,
        payload: impl Into<Vec<u8>>,
    ) -> Result<Accepted, PublishError> {
        self.publish(Draft {
            delivery: Delivery::AtLeastOnce,
            key: None,
            name: EventName::new(name)?,
            payload: payload.into(),
        })
        .await
    }

    /// Sends an event to all members. It is stored and logged when this returns. Without a
    /// persistent store, the first event may wait until one second after startup.
    ///
    /// [`send_event`](Self::send_event) is the short form for at-least-once delivery without an
    /// idempotency key.
    ///
    /// # Errors
    /// The event was neither sent nor stored.
    pub async fn publish(&self, draft: Draft) -> Result<Accepted, PublishError> {
        if draft.payload.len() > EVENT_PAYLOAD_BYTES_MAX {
            return Err(EventError::LargePayload(draft.payload.len()).into());
        }

        // Peers identify an event by its origin, the origin's generation and a sequence number. Without a persistent
        // store, the generation is the second in which the process started, so a quick restart can repeat it. No
        // process publishes during that second, or peers would drop its successor's events as duplicates.
        self.first_second.over().await;
        if self.requests.is_closed() {
            return Err(Stopped.into());
        }
        if self.snapshot().node.readiness != Readiness::Ready {
            return Err(PublishError::NotReady);
        }

        // The backlog limits the events that await delivery. It closes when the node begins to leave or restart.
        let place = match self.backlog.enter(draft.payload.len()) {
            Some(place) => place,
            None if self.backlog.is_closed() => return Err(PublishError::NotReady),
            None => return Err(PublishError::Full),
        };

        // The store replies once it has the event. The driver then sends it to the members.
        let (reply, answer) = oneshot::channel();
        self.store.accept(Offer {
            draft,
            place,
            reply,
        });
        Ok(answer.await.map_err(|_| Stopped)??)
    }

    /// The delivery state of an at-least-once event from this node. `None` for other events.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    #[doc(hidden)]
    pub async fn delivery(&self, event: EventRef) -> Result<Option<DeliveryState>, Stopped> {
        self.call(move |driver| driver.core().delivery(&event))
            .await
    }

    /// The event log. It stays readable after the node stops.
    ///
    /// To receive events as they arrive, use [`subscribe`](Self::subscribe).
    #[must_use]
    #[doc(hidden)]
    pub fn events(&self) -> &EventLog {
        &self.events
    }

    /// The events awaiting delivery.
    #[must_use]
    #[doc(hidden)]
    pub fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    /// The ranges of this node's events that members have reported as lost, oldest first.
    ///
    /// # Errors
    /// [`Stopped`] if the node has stopped.
    #[doc(hidden)]
    pub async fn reported_gaps(&self) -> Result<Vec<(NodeName, EventRange)>, Stopped> {
        self.call(|driver| driver.core().reported_gaps()).await
    }

    /// The transfers of events that make no progress.
    ///
    /// # Errors
    /// [`Stopped`] if the node has stopped.
    #[doc(hidden)]
    pub async fn event_stalls(&self) -> Result<Vec<EventStall>, Stopped> {
        self.call(|driver| driver.core().event_stalls().to_vec())
            .await
    }
}
