//! How gateways and voters find and reach voters. Agents use TCP; tests also use a simulation.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use super::error::LockError;
use super::group::{Advertisement, GroupId, VoterId};
use super::message::{Envelope, Reply, Request};

/// A member that was started with `--voter`, according to gossip.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) name: String,
    pub(super) address: SocketAddr,
    pub(super) is_live: bool,
    pub(super) advertisement: Advertisement,
}

pub(super) type PendingReply = Pin<Box<dyn Future<Output = Reply> + Send>>;

pub(super) trait Transport: Send + Sync + 'static {
    fn peers(&self) -> Arc<[Peer]>;

    /// Delivers a request at most once. Fails with [`LockError::NotExecuted`] only if it was not
    /// sent.
    fn send(self: Arc<Self>, envelope: Envelope) -> PendingReply;
}

/// Sends a request and waits for the reply until the request's timeout.
pub(super) async fn call(
    transport: Arc<dyn Transport>,
    group: GroupId,
    to: VoterId,
    request: Request,
) -> Reply {
    let limit = request.timeout();
    tokio::time::timeout(limit, transport.send(Envelope { group, to, request }))
        .await
        .unwrap_or(Err(LockError::OutcomeUnknown))
}
