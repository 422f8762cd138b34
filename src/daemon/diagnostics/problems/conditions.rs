//! The conditions of a working member, from which `/readyz` and the list of problems are made.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use crate::api::{Problem, ProblemKind as Kind};
use crate::json::timestamp;
use crate::member::Status;
use crate::node::{Readiness, Snapshot};
use crate::protocol::{ClusterView, GENERATION_AHEAD_MAX};

const JOINING: &str = "this node has not joined a cluster yet and keeps retrying; check the join \
                       addresses and that an agent is running at one of them, with the same \
                       cluster name and key";
const CLOCK_AHEAD: &str = "this node's generation is more than a day ahead of its seed's clock, \
                           so the join was refused; set the clock that is wrong. If it was this \
                           host's, restart the agent afterwards";
const LEAVING: &str = "this node is leaving or has left; start the agent again to rejoin";
const ISOLATED: &str = "no contact with the rest of the cluster; check this host's network (UDP and \
                        TCP), or run `rumord forget --force NAME` for each member that \
                        is gone for good";
const EVICTED: &str = "this node was evicted for heavy packet loss and will rejoin once its \
                       probes succeed, after a minute at the earliest; check this host's network";
const SEARCHING: &str = "this node does not have its cluster's whole member table yet; retry in a few \
                         seconds, and if this lasts, check TCP and the MTU between the members";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    Join,
    Clock,
    Name,
    Serving,
    Cluster,
    Contact,
    Network,
    Store,
}

impl Condition {
    pub(crate) const ALL: [Self; 8] = [
        Self::Join,
        Self::Clock,
        Self::Name,
        Self::Serving,
        Self::Cluster,
        Self::Contact,
        Self::Network,
        Self::Store,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Join => "join",
            Self::Clock => "clock",
            Self::Name => "name",
            Self::Serving => "serving",
            Self::Cluster => "cluster",
            Self::Contact => "contact",
            Self::Network => "network",
            Self::Store => "store",
        }
    }

    /// The condition that keeps the node from being ready.
    pub(crate) fn unready(snapshot: &Snapshot) -> Option<Self> {
        match snapshot.node.readiness {
            Readiness::Ready => None,
            Readiness::Joining => Some(Self::Join),
            Readiness::ClockAhead => Some(Self::Clock),
            Readiness::Conflict => Some(Self::Name),
            Readiness::Leaving => Some(Self::Serving),
        }
    }

    /// Whether the node fails this condition.
    pub(crate) fn fails(self, snapshot: &Snapshot) -> bool {
        let mut members = snapshot.members.iter();
        match self {
            Self::Name => snapshot.node.rival.is_some(),
            Self::Cluster => snapshot.view() == ClusterView::Searching,
            Self::Contact => snapshot.view() == ClusterView::Alone,
            Self::Network => members.any(|member| member.local && member.status == Status::Dead),
            Self::Store => snapshot.node.store.failure.is_some(),
            _ => Self::unready(snapshot) == Some(self),
        }
    }

    /// The description of a failure, in the form `cause; remedy`.
    pub(crate) fn message(self, snapshot: &Snapshot) -> String {
        match self {
            Self::Join => JOINING.into(),
            Self::Clock => clock_ahead(snapshot),
            Self::Name => conflict(snapshot),
            Self::Serving => LEAVING.into(),
            Self::Cluster => SEARCHING.into(),
            Self::Contact => ISOLATED.into(),
            Self::Network => EVICTED.into(),
            Self::Store => format!(
                "the data directory cannot be written ({}), so the node is serving from memory; \
                 free space or repair the disk",
                snapshot.node.store.failure.as_deref().unwrap_or_default()
            ),
        }
    }

    /// The problem of a failure with this `message`. Leaving is planned, and so has none.
    pub(crate) fn problem(self, message: &str) -> Option<Problem> {
        let (kind, title) = match self {
            Self::Join | Self::Clock => (Kind::NotJoined, "This node has not joined a cluster"),
            Self::Cluster => (Kind::NotJoined, "This node is waiting for the member table"),
            Self::Name => (Kind::NameConflict, "Another process has this node's name"),
            Self::Contact => (
                Kind::Isolated,
                "This node is isolated, so the statuses shown may be wrong",
            ),
            Self::Network => (Kind::Evicted, "This node was evicted for packet loss"),
            Self::Store => (
                Kind::StoreFailing,
                "This node cannot write its data directory",
            ),
            Self::Serving => return None,
        };
        let message = format!("{}: {message}", self.name());
        Some(Problem::from_message(kind, title, &message))
    }
}

pub(crate) fn find(snapshot: &Snapshot) -> impl Iterator<Item = Problem> {
    let failed = Condition::ALL
        .into_iter()
        .filter(|condition| condition.fails(snapshot));
    failed.filter_map(|condition| condition.problem(&condition.message(snapshot)))
}

/// Describes a refused generation. Once the clock has been corrected, setting it is no remedy any more.
fn clock_ahead(snapshot: &Snapshot) -> String {
    let own = snapshot.members.iter().find(|member| member.local);
    let accepted_from = own.and_then(|member| {
        let seconds = member.generation.0.saturating_sub(GENERATION_AHEAD_MAX);
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
    });

    match accepted_from.filter(|&time| time > SystemTime::now()) {
        Some(time) => format!(
            "this node's generation is more than a day ahead of its own clock and its seed's, so the join \
             was refused. Unless both clocks are behind, the agent started once while its clock was \
             wrong; if the clocks are right, restart the agent. If it is still refused, empty its data \
             directory, or wait until it rejoins with its data at {}",
            timestamp(time)
        ),
        None => CLOCK_AHEAD.into(),
    }
}

/// Describes a name conflict and its remedy.
fn conflict(snapshot: &Snapshot) -> String {
    let place = |address: Option<SocketAddr>| match address {
        Some(address) => format!("at {address}"),
        None => "at an unknown address".to_owned(),
    };
    let own = snapshot.members.iter().find(|member| member.local);
    let here = place(own.and_then(|member| member.address));
    let there = place(snapshot.node.rival.and_then(|rival| rival.address));
    let name = &snapshot.local;
    let copied = snapshot.node.rival.map(|rival| rival.node_id) == Some(snapshot.node.node_id);
    let remedy = if copied {
        "they share one identity, so empty the copied --data-dir or stop one process"
    } else {
        "give one of them another --name or stop it"
    };
    format!(
        "two processes are called {name}, this one {here} and one {there}; {remedy}. The \
         conflict is rechecked periodically, or immediately by `rumord join`"
    )
}
