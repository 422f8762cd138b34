//! State shared by the handlers, and the interface through which they reach the node.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{RwLock, Semaphore, watch};

use super::access::{Hosts, Writes};
use super::table::cache::TableCache;
use crate::daemon::credentials::Credentials;
use crate::daemon::store::SqliteStore;
use crate::daemon::telemetry::Metrics;
use crate::member::{EventRef, KeyringChange, NodeName};
use crate::node::{
    Backlog, DescribeError, Described, EventLog, Expected, JoinResult, KeysError, LeaveReport,
    Node, Snapshot, Stopped,
};
use crate::protocol::{DeliveryState, Forgetting, KeyringReport, MetadataChange, PathsReport};

/// An answer that is being worked on.
pub type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// What the API needs of a node.
pub trait Membership: Send + Sync + 'static {
    /// The newest picture of the table. Never waits.
    fn snapshot(&self) -> Arc<Snapshot>;
    /// Wakes when the snapshot's index has grown; `Err` when the node has stopped.
    fn changes(&self) -> watch::Receiver<u64>;
    /// Has the members tell more often, for `length`, who agrees; follows whether all do.
    fn await_agreement(
        &self,
        length: Duration,
        pause: Duration,
    ) -> Pending<Result<watch::Receiver<bool>, Stopped>>;
    /// The log of what happened.
    fn events(&self) -> EventLog;
    /// What waits to be told.
    fn backlog(&self) -> Backlog;
    /// How far an event of this node has come; `None` for those of others.
    fn delivery(&self, event: EventRef) -> Pending<Result<Option<DeliveryState>, Stopped>>;
    /// Contacts `addresses` and waits for every one's answer.
    fn join(&self, addresses: Vec<String>) -> Pending<Result<Vec<JoinResult>, Stopped>>;
    /// Removes a member for good, and says how far that has come.
    fn forget(&self, name: NodeName) -> Pending<Result<Forgetting, Stopped>>;
    /// Asks all alive members which keys they hold.
    fn keys(&self) -> Pending<Result<KeyringReport, KeysError>>;
    /// Changes the ring of keys, cluster-wide.
    fn change_keys(&self, change: KeyringChange) -> Pending<Result<KeyringReport, KeysError>>;
    /// Asks members by every way, and says how they answered.
    fn examine(&self) -> Pending<Result<PathsReport, Stopped>>;
    /// Leaves, and stops the node.
    fn leave(&self) -> Pending<Result<LeaveReport, Stopped>>;
    /// Changes what the node says of itself.
    fn describe(
        &self,
        change: MetadataChange,
        expected: Expected,
    ) -> Pending<Result<Described, DescribeError>>;
}

impl Membership for Node {
    fn snapshot(&self) -> Arc<Snapshot> {
        Node::snapshot(self)
    }

    fn changes(&self) -> watch::Receiver<u64> {
        Node::changes(self)
    }

    fn await_agreement(
        &self,
        length: Duration,
        pause: Duration,
    ) -> Pending<Result<watch::Receiver<bool>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.await_agreement(length, pause).await })
    }

    fn events(&self) -> EventLog {
        Node::events(self).clone()
    }

    fn backlog(&self) -> Backlog {
        Node::backlog(self).clone()
    }

    fn delivery(&self, event: EventRef) -> Pending<Result<Option<DeliveryState>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.delivery(event).await })
    }

    fn join(&self, addresses: Vec<String>) -> Pending<Result<Vec<JoinResult>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.join(addresses).await })
    }

    fn forget(&self, name: NodeName) -> Pending<Result<Forgetting, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.forget(name).await })
    }

    fn keys(&self) -> Pending<Result<KeyringReport, KeysError>> {
        let node = self.clone();
        Box::pin(async move { node.keys().await })
    }

    fn change_keys(&self, change: KeyringChange) -> Pending<Result<KeyringReport, KeysError>> {
        let node = self.clone();
        Box::pin(async move { node.change_keys(change).await })
    }

    fn examine(&self) -> Pending<Result<PathsReport, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.examine().await })
    }

    fn leave(&self) -> Pending<Result<LeaveReport, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.leave().await })
    }

    fn describe(
        &self,
        change: MetadataChange,
        expected: Expected,
    ) -> Pending<Result<Described, DescribeError>> {
        let node = self.clone();
        Box::pin(async move { node.describe(change, expected).await })
    }
}

/// What the API serves.
#[derive(Clone)]
pub struct State {
    /// The node.
    pub node: Arc<dyn Membership>,
    /// Where events and idempotency keys are kept.
    pub store: Arc<SqliteStore>,
    /// What `/metrics` shows.
    pub metrics: Arc<Metrics>,
    /// Whether anything may be changed.
    pub writes: Writes,
    /// What clients prove who they are with.
    pub credentials: Arc<Credentials>,
    /// Where DNS is served.
    pub dns: Option<SocketAddr>,
}

/// What every handler sees.
#[derive(Clone)]
pub(crate) struct App {
    pub(crate) node: Arc<dyn Membership>,
    pub(crate) store: Arc<SqliteStore>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) writes: Writes,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) dns: Option<SocketAddr>,
    pub(crate) hosts: Hosts,
    pub(crate) tables: Arc<TableCache>,
    /// Places for blocked reads.
    pub(crate) blocked: Arc<Semaphore>,
    /// Places for event streams.
    pub(crate) streams: Arc<Semaphore>,
    /// Held by requests under a key for as long as they are worked on.
    pub(crate) working: Arc<RwLock<()>>,
    /// Closed when the server stops.
    pub(crate) stop: watch::Receiver<()>,
}

impl App {
    /// Waits until the server stops.
    pub(crate) async fn stopping(&self) {
        let mut stop = self.stop.clone();
        while stop.changed().await.is_ok() {}
    }
}
