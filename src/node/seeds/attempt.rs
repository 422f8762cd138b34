//! The outcome of the last attempt to join through an address, and its explanation.

use std::fmt;
use std::io::ErrorKind;
use std::net::SocketAddr;

use super::resolve::ResolveError;
use crate::member::{NodeName, WireRange};
use crate::node::net::address::DEFAULT_GOSSIP_PORT;
use crate::node::net::stream::ExchangeFault;
use crate::protocol::{JoinOutcome, RefusalReason};
use crate::util::diagnosis::Diagnosis;

/// The `tracing` target of the lines on joins and members. Operators' log filters name it.
pub(in crate::node) const JOURNAL: &str = "rumord::telemetry::journal";

/// The last attempt to join through one address. It displays as the address, the cause and the remedy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JoinAttempt {
    /// The address or name as given.
    pub address: String,
    /// One of the socket addresses that it resolves to.
    pub resolved: Option<SocketAddr>,
    /// `None` while the first attempt is in progress.
    pub outcome: Option<Result<JoinOutcome, ResolveError>>,
    /// Why the connection got no reply, if the outcome is `Unreachable` and the cause is known.
    pub(super) fault: Option<ExchangeFault>,
}

impl JoinAttempt {
    /// Describes the outcome. Only a failure has a remedy.
    pub(crate) fn detail(&self) -> Diagnosis {
        match &self.outcome {
            None if self.resolved.is_none() => Diagnosis::new(
                "the name is being resolved",
                "check the DNS server if this lasts",
            ),
            None => Diagnosis::new(
                "no response yet",
                "check the address and the firewalls if this lasts",
            ),
            Some(Err(error)) => Diagnosis::new(
                format!("the name cannot be resolved ({})", error.reason),
                "check its spelling and the DNS server",
            ),
            Some(Ok(JoinOutcome::Joined { .. })) => Diagnosis::new("joined", ""),
            Some(Ok(JoinOutcome::Itself)) => Diagnosis::new("this is the node's own address", ""),
            Some(Ok(JoinOutcome::Refused(reason))) => refusal(*reason),
            Some(Ok(JoinOutcome::Unreachable)) => unreachable(self.fault),
        }
    }
}

impl fmt::Display for JoinAttempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.address)?;
        if let Some(resolved) = self
            .resolved
            .filter(|resolved| resolved.to_string() != self.address)
        {
            write!(f, " ({resolved})")?;
        }
        write!(f, ": {}", self.detail())
    }
}

pub(super) fn log(address: SocketAddr, outcome: &JoinOutcome, fault: Option<ExchangeFault>) {
    match outcome {
        JoinOutcome::Joined { members } => {
            tracing::info!(target: JOURNAL, %address, members, "joined")
        }
        JoinOutcome::Itself => {
            tracing::info!(target: JOURNAL, %address, "skipped this node's own address in the join list");
        }
        JoinOutcome::Refused(reason) => {
            tracing::warn!(target: JOURNAL, %address, reason = reason.as_str(), "join refused: {}", refusal(*reason));
        }
        JoinOutcome::Unreachable => {
            tracing::warn!(target: JOURNAL, %address, "join failed: {}", unreachable(fault))
        }
    }
}

/// Logs that this node has refused a member for its wire version.
pub(in crate::node) fn log_incompatible(member: &NodeName, address: SocketAddr, wire: WireRange) {
    tracing::warn!(
        target: JOURNAL,
        %member,
        %address,
        wire_version = wire.max,
        own_wire_version = WireRange::CURRENT.max,
        "member refused: it has no wire version in common with this node; upgrade the one with the \
         lower version, or stop it"
    );
}

fn unreachable(fault: Option<ExchangeFault>) -> Diagnosis {
    match fault {
        None => Diagnosis::new(
            "no response",
            "check the address, and that the firewalls pass TCP and UDP to it",
        ),
        Some(ExchangeFault::Connect(ErrorKind::ConnectionRefused)) => Diagnosis::new(
            "the connection was refused",
            "check that a member listens there, and that no firewall rejects it",
        ),
        Some(ExchangeFault::Connect(kind)) => Diagnosis::new(
            format!("the connection failed ({kind})"),
            "check the address, the routes and the firewalls",
        ),
        Some(ExchangeFault::NoGossip) => Diagnosis::new(
            "the peer accepted the connection but sent no gossip",
            format!(
                "give its gossip port ({DEFAULT_GOSSIP_PORT} by default) and not its HTTP port"
            ),
        ),
    }
}

/// Why a join was refused and what to do.
pub(crate) fn refusal(reason: RefusalReason) -> Diagnosis {
    let (cause, remedy) = match reason {
        RefusalReason::Cluster => (
            "the peer belongs to another cluster",
            "correct the join address, or give both nodes the same cluster name (--cluster for an agent)",
        ),
        RefusalReason::NameConflict => (
            "a running node already uses this name, which defaults to the host name",
            "choose another (--name for an agent), or stop that node",
        ),
        RefusalReason::FutureGeneration => (
            "this node's generation is more than a day ahead of the peer's clock",
            "check the clock on both hosts",
        ),
        RefusalReason::Record => (
            "the peer rejected this node's record or its wire version",
            "look for the reason in the peer's log, and run the same release on both",
        ),
        RefusalReason::Version => (
            "the peer has no wire version in common with this node",
            "run the same release on both",
        ),
        RefusalReason::Forgotten => (
            "this node was removed from the cluster",
            "restart it, or run rumord join ADDRESS",
        ),
        RefusalReason::Key => (
            "the peer encrypts with another key, or only one side uses encryption",
            "correct the key (--key-file for an agent) of the node that has the wrong one, and restart it",
        ),
        RefusalReason::Unavailable => ("the peer is leaving or busy", "the join will be retried"),
    };
    Diagnosis::new(cause, remedy)
}
