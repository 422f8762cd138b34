//! Deliveries and the outbox that stores them.
//!
//! A *call* is the delivery of one event to one *target*, a handler or webhook. A call that has used up its attempts is
//! *parked* until an operator *redrives* (retries) or discards it.

mod ordered;
mod payload;
mod serf_filter;
pub(crate) mod target;

use std::time::SystemTime;

use tokio::sync::{oneshot, watch};

pub(crate) use self::ordered::{MemberCalls, Outbox};
pub(crate) use self::payload::Payload;
pub(crate) use self::serf_filter::SerfFilter;
pub use self::target::{
    ATTEMPTS_DEFAULT, ATTEMPTS_MAX, Action, Filter, Subject, TIMEOUT_DEFAULT, TIMEOUT_MAX, Target,
};
pub(crate) use self::target::{PROBLEM_KIND, QUERY_KIND};

/// The delivery of one event to one target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The delivery's id in the outbox.
    pub id: u64,
    /// The event's id in the log of this node, or 0 if it has no log entry.
    pub event: u64,
    /// The JSON payload.
    pub body: String,
    /// Attempts that have failed.
    pub attempts: u32,
}

/// The next step for a target's delivery task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NextCall {
    /// Perform this delivery.
    Now(Call),
    /// Wait until this time, or until the outbox changes.
    At(SystemTime),
    /// Wait until the outbox changes.
    Later,
}

/// The result of a delivery attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Settled {
    /// The delivery succeeded and is deleted.
    Done,
    /// The attempt failed and will be retried.
    Retry {
        /// The number of the attempt, from 1.
        attempt: u32,
        /// The time of the next attempt.
        at: SystemTime,
        /// The reason for the failure.
        error: String,
    },
    /// The attempt failed, and only an operator can retry it.
    Parked {
        /// The number of the attempt, from 1.
        attempt: u32,
        /// The reason for the failure.
        error: String,
    },
}

/// A delivery as shown in the outbox listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallView {
    /// The delivery's id in the outbox.
    pub id: u64,
    /// The name of the handler or webhook.
    pub target: String,
    /// The event's id in the log of this node, or 0 if it has no log entry.
    pub event: u64,
    /// Attempts that have failed.
    pub attempts: u32,
    /// Whether automatic retries have stopped.
    pub parked: bool,
    /// The time of the next attempt.
    pub due: SystemTime,
    /// The error of the last attempt.
    pub error: Option<String>,
    /// When its event was logged.
    pub created: SystemTime,
}

/// A position in the outbox listing, which is ordered parked first, then by id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CallCursor {
    /// Whether the last listed delivery is parked.
    pub parked: bool,
    /// The id of the last listed delivery.
    pub id: u64,
}

/// The result of a request to retry a delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Redriven {
    /// The delivery is pending again, with its attempt count reset.
    Again(CallView),
    /// No such delivery exists. It may have succeeded or been discarded.
    Unknown,
    /// The named target is no longer configured.
    NoTarget(String),
}

/// Storage for deliveries. If the store is unavailable, a method's receiver closes without a value.
pub trait Calls: Send + Sync + 'static {
    /// Returns the oldest delivery that is due for `target` at `now`, or how long to wait. A
    /// delivery waits for earlier pending ones with the same event name, or about the same member.
    fn next_call(&self, target: &str, now: SystemTime) -> oneshot::Receiver<NextCall>;
    /// Whether the delivery was queued before the agent's start.
    fn predates_start(&self, id: u64) -> bool;
    /// Records the result of an attempt, and replies once it is durable.
    fn settle_call(&self, id: u64, settled: Settled) -> oneshot::Receiver<()>;
    /// Lists up to `limit` deliveries after the cursor, parked ones first.
    fn list_calls(
        &self,
        after: Option<CallCursor>,
        limit: usize,
    ) -> oneshot::Receiver<Vec<CallView>>;
    /// Makes a delivery due immediately and resets its attempts.
    fn redrive_call(&self, id: u64) -> oneshot::Receiver<Redriven>;
    /// Deletes a delivery, or returns false if it does not exist. A running attempt is not
    /// interrupted.
    fn discard_call(&self, id: u64) -> oneshot::Receiver<bool>;
    /// Returns a channel that changes when deliveries are added, redriven or discarded.
    fn calls_changed(&self) -> watch::Receiver<u64>;
}
