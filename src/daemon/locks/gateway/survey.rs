//! Asks all voters for their status, and finds a route to the leader.
//!
//! The *voters* are the agents that grant locks, as one Raft group. A route is direct, or goes `via` another voter that
//! relays the request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::daemon::locks::group::{GroupId, VoterId};
use crate::daemon::locks::message::{Reply, Request, Status, status_of};
use crate::daemon::locks::transport::{Route, Transport, call};

pub(super) struct Survey {
    transport: Arc<dyn Transport>,
    group: GroupId,
    pending: JoinSet<(Route, Reply)>,
    /// The number of pending requests that are not relayed.
    direct: usize,
    replies: BTreeMap<VoterId, (Route, Reply)>,
}

impl Survey {
    /// Asks all voters, even those that gossip considers dead.
    pub(super) fn start(transport: &Arc<dyn Transport>, group: GroupId) -> Self {
        let peers = transport.peers();
        let mut survey = Survey {
            transport: Arc::clone(transport),
            group,
            pending: JoinSet::new(),
            direct: peers.len(),
            replies: BTreeMap::new(),
        };
        for peer in peers.iter() {
            survey.ask(peer.advertisement.voter.into(), None);
        }
        survey
    }

    /// Returns the route to the leader, as soon as a majority has answered and no answer shows a later term.
    pub(super) async fn find_leader(mut self) -> Option<Route> {
        while !self.is_conclusive() && self.receive().await {}
        self.leader().map(|(route, _)| route)
    }

    /// Waits for every direct request, and for relayed ones while the leader is uncertain. Returns the leader's id and
    /// the replies.
    pub(super) async fn finish(mut self) -> (Option<VoterId>, BTreeMap<VoterId, Reply>) {
        while (self.direct > 0 || !self.is_conclusive()) && self.receive().await {}
        let leader = self.leader().map(|(route, _)| route.to);
        let replies = self.replies.into_iter();
        (
            leader,
            replies.map(|(id, (_, reply))| (id, reply)).collect(),
        )
    }

    /// Starts a status request, which is sent after `delay`.
    fn ask(&mut self, route: Route, delay: Option<Duration>) {
        let reply = call(
            Arc::clone(&self.transport),
            self.group,
            route,
            Request::Status,
        );
        self.pending.spawn(async move {
            if let Some(delay) = delay {
                sleep(delay).await;
            }
            (route, reply.await)
        });
    }

    /// Handles one reply. Returns false if none is pending.
    async fn receive(&mut self) -> bool {
        let Some(Ok((route, reply))) = self.pending.join_next().await else {
            return false;
        };
        if route.via.is_none() {
            self.direct -= 1;
            if let Some(to) = status_of(&reply).and_then(|status| status.follows)
                && self.status(to).is_none()
            {
                // This voter follows a leader that has not answered us, so it is asked to relay. The delay lets the
                // direct route win if that works.
                let via = Some(route.to);
                let delay = self.transport.timing().heartbeat;
                self.ask(Route { to, via }, Some(delay));
            }
        }
        // The first status of a voter is kept, so the faster route wins. A failed relay is not recorded, because it
        // says nothing about the voter behind it.
        let is_failed_relay = route.via.is_some() && reply.is_err();
        if self.status(route.to).is_none() && !is_failed_relay {
            self.replies.insert(route.to, (route, reply));
        }
        true
    }

    fn status(&self, voter: VoterId) -> Option<&Status> {
        status_of(&self.replies.get(&voter)?.1)
    }

    fn statuses(&self) -> impl Iterator<Item = (Route, &Status)> {
        let replies = self.replies.values();
        replies.filter_map(|(route, reply)| Some((*route, status_of(reply)?)))
    }

    /// Of the voters that claim to lead, the one with the highest term, and then with the most applied entries.
    fn leader(&self) -> Option<(Route, &Status)> {
        self.statuses()
            .filter(|(_, status)| status.leads)
            .max_by_key(|(_, status)| (status.term, status.applied))
    }

    /// Whether the leader is certain. A successor would have been elected by a majority, so once a majority has
    /// answered, at least one answer would show its later term.
    fn is_conclusive(&self) -> bool {
        self.leader().is_some_and(|(_, leader)| {
            leader
                .membership
                .has_majority(|id| self.status(id).is_some())
                && self
                    .statuses()
                    .all(|(_, status)| status.term <= leader.term)
        })
    }
}
