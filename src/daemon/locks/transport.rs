//! How gateways and voters find and reach voters. Agents use TCP; tests also use a simulation.
//!
//! The *voters* are the agents that grant locks, as one Raft *group*. A *gateway* is the part of every agent that
//! forwards its clients' requests to them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use super::error::LockError;
use super::group::{Advertisement, GroupId, VoterId};
use super::message::{Envelope, Reply, Request};
use super::timing::Timing;

/// A member that was started with `--voter`, according to gossip.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) name: String,
    pub(super) address: SocketAddr,
    /// Whether the member is alive or only suspect.
    pub(super) is_live: bool,
    /// The voter id and the group that it gossips.
    pub(super) advertisement: Advertisement,
}

/// The names of the live members that have the id `voter`, if there are several. A voter's id is stored in its
/// `locks.db`, so that happens when the file was copied to another agent.
pub(super) fn duplicates(peers: &[Peer], voter: VoterId) -> Option<Vec<&str>> {
    let names: Vec<&str> = peers
        .iter()
        .filter(|peer| peer.is_live && peer.advertisement.voter == voter)
        .map(|peer| peer.name.as_str())
        .collect();
    (names.len() > 1).then_some(names)
}

/// Describes [`duplicates`] for operators.
pub(super) fn duplicate_problem(peers: &[Peer], voter: VoterId) -> Option<String> {
    Some(format!(
        "{} have the same voter id, so none of them votes; stop the copy and delete its locks.db",
        duplicates(peers, voter)?.join(" and ")
    ))
}

/// The way to a voter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Route {
    pub(super) to: VoterId,
    /// Another voter that relays the request, if `to` cannot be reached directly.
    pub(super) via: Option<VoterId>,
}

impl From<VoterId> for Route {
    fn from(to: VoterId) -> Self {
        Route { to, via: None }
    }
}

pub(super) type PendingReply = Pin<Box<dyn Future<Output = Reply> + Send>>;
pub(super) type Pending<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

pub(super) trait Transport: Send + Sync + 'static {
    fn peers(&self) -> Arc<[Peer]>;

    /// Tells all members that this one has used `group`, so that they form no other while its leases may run.
    fn show_group(&self, group: GroupId) -> Pending<'_>;

    /// The groups that live members have used, each with the name of one such member.
    fn shown_groups(&self) -> BTreeMap<GroupId, String>;

    fn timing(&self) -> Timing;

    /// Delivers a request at most once. Fails with [`LockError::NotExecuted`] only if it was not
    /// sent.
    fn send(self: Arc<Self>, envelope: Envelope) -> PendingReply;
}

/// Sends a request and waits for the reply until the request's timeout.
pub(super) async fn call(
    transport: Arc<dyn Transport>,
    group: GroupId,
    Route { to, via }: Route,
    request: Request,
) -> Reply {
    let envelope = Envelope {
        group,
        to,
        via,
        is_probe: false,
        request,
    };
    deliver(transport, envelope).await
}

/// Asks for the status of `to` on behalf of another voter. A leader that receives no such probes concludes that it is
/// unreachable, and resigns.
pub(super) async fn send_probe(
    transport: Arc<dyn Transport>,
    group: GroupId,
    to: VoterId,
) -> Reply {
    let envelope = Envelope {
        group,
        to,
        via: None,
        is_probe: true,
        request: Request::Status,
    };
    deliver(transport, envelope).await
}

async fn deliver(transport: Arc<dyn Transport>, envelope: Envelope) -> Reply {
    let limit = envelope.request.timeout(&transport.timing());
    tokio::time::timeout(limit, transport.send(envelope))
        .await
        .unwrap_or(Err(LockError::OutcomeUnknown))
}
