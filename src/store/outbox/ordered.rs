//! The operations of the agent's outbox beyond those of [`Calls`].
//!
//! A *call* is one delivery to a *target*, a handler or webhook.

use std::time::SystemTime;

use tokio::sync::oneshot;

use super::{Calls, NextCall};

/// Member events for handlers written for Serf, and the change that they make to the stored list of members that those
/// handlers know to be running.
#[derive(Clone, Default)]
pub(crate) struct MemberCalls {
    /// The target and body of each delivery, in order. They have no log entry, so their event id is 0.
    pub(crate) calls: Vec<(String, String)>,
    /// The name of each changed member, and its description if it is running.
    pub(crate) running: Vec<(String, Option<String>)>,
}

pub(crate) trait Outbox: Calls {
    /// The oldest pending delivery of all `targets`, even if it is not due yet, and the position of
    /// its target.
    fn next_in_order(
        &self,
        targets: Vec<String>,
        now: SystemTime,
    ) -> oneshot::Receiver<(usize, NextCall)>;

    /// The oldest delivery that is due for `target`, even if earlier ones still await a retry.
    fn next_due(&self, target: &str, now: SystemTime) -> oneshot::Receiver<NextCall>;

    /// Stores `calls` in one transaction, and replies once it is durable.
    fn enqueue(&self, calls: MemberCalls) -> oneshot::Receiver<()>;

    /// The descriptions of the running members, as [`Self::enqueue`] last left them.
    fn running_members(&self) -> oneshot::Receiver<Vec<String>>;
}
