//! The handle with which a program uses a running node.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use thiserror::Error;
use tokio::sync::{mpsc, oneshot, watch};

use crate::member::{EVENT_PAYLOAD_BYTES_MAX, EventError, EventRef, NodeName};
use crate::node::discovery::joins::JoinResult;
use crate::node::driver::command::{Command, DescribeError, Described, Expected, LeaveReport};
use crate::node::driver::traffic::Traffic;
use crate::node::error::Stopped;
use crate::node::events::backlog::Backlog;
use crate::node::events::first_second::FirstSecond;
use crate::node::events::log::EventLog;
use crate::node::events::store::{AcceptError, Accepted, Draft, Offer, Store};
use crate::node::snapshot::{Readiness, Snapshot};
use crate::protocol::{DeliveryState, Forgetting, MetadataChange, PathsReport};

/// Why an event was not published. Nothing of it was kept.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PublishError {
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// The node is not part of the cluster, or not yet: wait for it first.
    #[error("this node is not part of the cluster; wait until it is ready")]
    NotReady,
    /// Too many events wait to be told.
    #[error("too many events wait to be told or acknowledged; send this one again in a second")]
    Full,
    /// It breaks a rule.
    #[error(transparent)]
    Event(#[from] EventError),
    /// The store did not take it.
    #[error(transparent)]
    Store(#[from] AcceptError),
}

/// A running node, as its program sees it. Cheap to clone.
///
/// No method panics or blocks, and each future may be dropped at any time: a command that was sent
/// is carried out, one that was not is forgotten. The handle may be used from any task, also from
/// one that the node wakes: readers look at snapshots, and the node waits for nobody.
///
/// # How it ends
///
/// - [`leave`](Node::leave): the others are told, and show the member as left. The way to go.
/// - [`stop`](Node::stop): at once, as in a crash. The others find out by themselves, and show the
///   member as dead.
/// - When the last handle is dropped: like `stop`, in the background. Subscriptions, logs, rings
///   and snapshots are no handles, and stay readable.
///
/// Either way its tasks end, and its sockets are closed when [`stopped`](Node::stopped) returns.
#[derive(Clone)]
pub struct Node {
    pub(super) snapshot: Arc<ArcSwap<Snapshot>>,
    pub(super) changes: watch::Receiver<u64>,
    pub(super) converged: watch::Receiver<bool>,
    pub(super) commands: mpsc::Sender<Command>,
    pub(super) events: EventLog,
    pub(super) store: Arc<dyn Store>,
    pub(super) first_second: FirstSecond,
    pub(super) backlog: Backlog,
    pub(super) traffic: Traffic,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let snapshot = self.snapshot();
        f.debug_struct("Node")
            .field("name", &snapshot.local)
            .field("address", &snapshot.node.bound)
            .finish_non_exhaustive()
    }
}

impl Node {
    /// The newest picture of the table. Never waits.
    #[must_use]
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot.load_full()
    }

    /// Follows the snapshot's index: the receiver wakes when it has grown, and sees `Err` from
    /// `changed` when the node has stopped.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.clone()
    }

    /// The log of what happened. It stays readable when the node has stopped.
    #[must_use]
    pub fn events(&self) -> &EventLog {
        &self.events
    }

    /// What waits to be told.
    #[must_use]
    pub fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    /// Sends an event to all members. It is durable and in the log when this returns. A node
    /// without a store that outlives it sends its first one up to a second after its start.
    ///
    /// # Errors
    /// Nothing was sent, and nothing is kept.
    pub async fn publish(&self, draft: Draft) -> Result<Accepted, PublishError> {
        if draft.payload.len() > EVENT_PAYLOAD_BYTES_MAX {
            return Err(EventError::LargePayload(draft.payload.len()).into());
        }
        self.first_second.over().await;
        if self.commands.is_closed() {
            return Err(Stopped.into());
        }
        if self.snapshot().node.readiness != Readiness::Ready {
            return Err(PublishError::NotReady);
        }
        let place = self.backlog.enter(draft.payload.len());
        let (reply, answer) = oneshot::channel();
        self.store.accept(Offer {
            draft,
            place: place.ok_or(PublishError::Full)?,
            reply,
        });
        Ok(answer.await.map_err(|_| Stopped)??)
    }

    /// How far an event that this node sent at least once has come; `None` for all others, and for
    /// those that are not kept any more.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn delivery(&self, event: EventRef) -> Result<Option<DeliveryState>, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.commands
            .send(Command::Delivery { event, reply })
            .await
            .map_err(|_| Stopped)?;
        answer.await.map_err(|_| Stopped)
    }

    /// Contacts `addresses` (each an IP address or DNS name with or without a port, or a service's
    /// name, which begins with `_`) and waits until every one has answered or failed. Those that
    /// failed are retried in the background. A node that was forgotten begins a new life by it.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn join(&self, addresses: Vec<String>) -> Result<Vec<JoinResult>, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.commands
            .send(Command::Join { addresses, reply })
            .await
            .map_err(|_| Stopped)?;
        answer.await.map_err(|_| Stopped)
    }

    /// Removes the member `name` for good, cluster-wide; says how far that has come. Asked again,
    /// through any node, the answer is how far it has come since. A member that is held alive is
    /// asked first whether it runs.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn forget(&self, name: NodeName) -> Result<Forgetting, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.commands
            .send(Command::Forget { name, reply })
            .await
            .map_err(|_| Stopped)?;
        answer.await.map_err(|_| Stopped)
    }

    /// Asks the active members by every way: a short datagram, the largest, a stream, and whether
    /// they reach this node. Of a large cluster some are asked, and others the next time. Takes a
    /// round trip, and up to five seconds where somebody does not answer.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn examine(&self) -> Result<PathsReport, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.commands
            .send(Command::Examine { reply })
            .await
            .map_err(|_| Stopped)?;
        answer.await.map_err(|_| Stopped)
    }

    /// Tells all alive members that this node leaves, waits for their acknowledgements (at most
    /// the leave timeout), and stops the node: its sockets are closed when this returns. A second
    /// call gets the same answer.
    ///
    /// # Errors
    /// [`Stopped`] when the node had stopped already.
    pub async fn leave(&self) -> Result<LeaveReport, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.commands
            .send(Command::Leave { reply })
            .await
            .map_err(|_| Stopped)?;
        let report = answer.await.map_err(|_| Stopped)?;
        self.stopped().await;
        Ok(report)
    }

    /// Stops the node at once, without telling anybody, and returns when its tasks have ended and
    /// its sockets are closed.
    pub async fn stop(&self) {
        // An error means that it has stopped.
        let _ = self.commands.send(Command::Stop).await;
        self.stopped().await;
    }

    /// Changes what this node says of itself and tells the others, if its self-description is still
    /// the expected one. The change shows in the next snapshot; it is not persisted.
    ///
    /// # Errors
    /// Nothing was changed: the node has stopped, another change came first, or a rule is broken.
    pub async fn describe(
        &self,
        change: MetadataChange,
        expected: Expected,
    ) -> Result<Described, DescribeError> {
        let (reply, answer) = oneshot::channel();
        let command = Command::Describe {
            change,
            expected,
            reply,
        };
        self.commands.send(command).await.map_err(|_| Stopped)?;
        answer.await.map_err(|_| Stopped)?
    }

    /// Follows whether all members are known to agree: the receiver wakes when that has changed,
    /// and sees `Err` from `changed` when the node has stopped. For `length` the members are asked
    /// to tell what they know of it more often: each that does not know it of all sends a message
    /// to a random other one every `pause`.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn await_agreement(
        &self,
        length: Duration,
        pause: Duration,
    ) -> Result<watch::Receiver<bool>, Stopped> {
        self.commands
            .send(Command::AwaitAgreement { length, pause })
            .await
            .map_err(|_| Stopped)?;
        Ok(self.converged.clone())
    }

    /// Follows whether all members are known to agree, without asking them to tell it more often.
    #[must_use]
    pub fn converged(&self) -> watch::Receiver<bool> {
        self.converged.clone()
    }

    /// Joins through `addresses` from now on, written as for [`Node::join`], in place of those it
    /// was started with. Members that it has joined stay joined.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn set_join(&self, addresses: Vec<String>) -> Result<(), Stopped> {
        let command = Command::SetJoin { addresses };
        self.commands.send(command).await.map_err(|_| Stopped)
    }

    /// Waits until the protocol's loop has come round: it takes commands, datagrams and timers. One
    /// that hangs never answers.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn turn(&self) -> Result<(), Stopped> {
        let (reply, answer) = oneshot::channel();
        self.commands
            .send(Command::Turn { reply })
            .await
            .map_err(|_| Stopped)?;
        answer.await.map_err(|_| Stopped)
    }

    /// Waits until the node has stopped, its tasks have ended and its sockets are closed.
    pub async fn stopped(&self) {
        let mut changes = self.changes.clone();
        while changes.changed().await.is_ok() {}
    }
}
