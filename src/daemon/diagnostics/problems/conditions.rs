//! The conditions of a working member, from which `/readyz` and the list of problems are made.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use crate::api::{Problem, ProblemKind as Kind};
use crate::json::timestamp;
use crate::member::Status;
use crate::node::{Readiness, Snapshot};
use crate::protocol::{ClusterView, GENERATION_AHEAD_MAX};
use crate::util::diagnosis::Diagnosis;

/// A requirement that `/readyz?verbose` lists. Only the first four decide the readiness.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    /// The node has joined a cluster.
    Join,
    /// No seed (a member at a join address) has refused the node because its generation is too far ahead. The
    /// generation is the Unix time that identifies this run.
    Clock,
    /// No other process has the node's name.
    Name,
    /// The node is not leaving.
    Serving,
    /// The node has the whole member table.
    Cluster,
    /// The node is not isolated.
    Contact,
    /// The cluster has not evicted the node for packet loss.
    Network,
    /// The data directory can be written.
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
            // The winner of a conflict stays ready, but its operator should hear of the other process too.
            Self::Name => snapshot.node.rival.is_some(),
            Self::Cluster => snapshot.view() == ClusterView::Searching,
            Self::Contact => snapshot.view() == ClusterView::Alone,
            // A running node lists itself as dead only while it is evicted.
            Self::Network => members.any(|member| member.local && member.status == Status::Dead),
            Self::Store => snapshot.node.store.failure.is_some(),
            Self::Join | Self::Clock | Self::Serving => Self::unready(snapshot) == Some(self),
        }
    }

    /// The description of a failure, as one text.
    pub(crate) fn message(self, snapshot: &Snapshot) -> String {
        self.diagnosis(snapshot).into()
    }

    fn diagnosis(self, snapshot: &Snapshot) -> Diagnosis {
        match self {
            Self::Join => Diagnosis::new(
                "this node has not joined a cluster yet and keeps retrying",
                "check the join addresses and that an agent is running at one of them, with the same cluster name \
                 and key",
            ),
            Self::Clock => clock_ahead(snapshot),
            Self::Name => conflict(snapshot),
            Self::Serving => Diagnosis::new(
                "this node is leaving or has left",
                "start the agent again to rejoin",
            ),
            Self::Cluster => Diagnosis::new(
                "this node does not have its cluster's whole member table yet",
                "retry in a few seconds, and if this lasts, check TCP and the MTU between the members",
            ),
            Self::Contact => Diagnosis::new(
                "no contact with the rest of the cluster",
                "check this host's network (UDP and TCP), or run `rumord forget --force NAME` for each member that \
                 is gone for good",
            ),
            Self::Network => Diagnosis::new(
                "this node was evicted for heavy packet loss and will rejoin once its probes succeed, after a minute \
                 at the earliest",
                "check this host's network",
            ),
            Self::Store => {
                let error = snapshot.node.store.failure.as_deref().unwrap_or_default();
                Diagnosis::new(
                    format!(
                        "the data directory cannot be written ({error}), so the node is serving from memory"
                    ),
                    "free space or repair the disk",
                )
            }
        }
    }

    /// The problem of a failure with this `diagnosis`. Leaving is planned, and so has none.
    pub(crate) fn problem(self, diagnosis: Diagnosis) -> Option<Problem> {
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
        let detail = format!("{}: {}", self.name(), diagnosis.cause);
        Some(Problem::new(kind, title, detail, diagnosis.remedy))
    }
}

pub(crate) fn find(snapshot: &Snapshot) -> impl Iterator<Item = Problem> {
    let failed = Condition::ALL
        .into_iter()
        .filter(|condition| condition.fails(snapshot));
    failed.filter_map(|condition| condition.problem(condition.diagnosis(snapshot)))
}

/// Describes a refused generation. If this node's own clock would refuse it too, that clock has probably been corrected
/// since the generation was chosen, so the remedy is not to set a clock.
fn clock_ahead(snapshot: &Snapshot) -> Diagnosis {
    let own = snapshot.members.iter().find(|member| member.local);
    // A generation is a Unix time, which peers accept once it is at most a day ahead of their clocks.
    let accepted_from = own.and_then(|member| {
        let seconds = member.generation.0.saturating_sub(GENERATION_AHEAD_MAX);
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
    });

    match accepted_from.filter(|&time| time > SystemTime::now()) {
        Some(time) => Diagnosis::new(
            "this node's generation is more than a day ahead of its own clock and its seed's, so the join was \
             refused. Unless both clocks are behind, the agent started once while its clock was wrong",
            format!(
                "if the clocks are right, restart the agent. If it is still refused, empty its data directory, or \
                 wait until it rejoins with its data at {}",
                timestamp(time)
            ),
        ),
        None => Diagnosis::new(
            "this node's generation is more than a day ahead of its seed's clock, so the join was refused",
            "set the clock that is wrong. If it was this host's, restart the agent afterwards",
        ),
    }
}

/// Describes a name conflict and its remedy.
fn conflict(snapshot: &Snapshot) -> Diagnosis {
    let place = |address: Option<SocketAddr>| match address {
        Some(address) => format!("at {address}"),
        None => "at an unknown address".to_owned(),
    };
    let own = snapshot.members.iter().find(|member| member.local);
    let here = place(own.and_then(|member| member.address));
    let there = place(snapshot.node.rival.and_then(|rival| rival.address));
    let name = &snapshot.local;
    // The node id is kept in the data directory, so an equal one means that the directory was copied.
    let copied = snapshot.node.rival.map(|rival| rival.node_id) == Some(snapshot.node.node_id);
    let remedy = if copied {
        "they share one identity, so empty the copied --data-dir or stop one process"
    } else {
        "give one of them another --name or stop it"
    };
    Diagnosis::new(
        format!("two processes are called {name}, this one {here} and one {there}"),
        format!(
            "{remedy}. The conflict is rechecked periodically, or immediately by `rumord join`"
        ),
    )
}
