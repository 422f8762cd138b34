//! Ranks instances by the confidence that they are running.

use std::net::SocketAddr;

use super::Doubt;
use crate::member::{Availability, Health, Status};

/// The confidence that an instance is running, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Tier {
    Confirmed,
    /// The instance was withdrawn by this agent's leave, or by that of a member that leaves at the same time. It ranks
    /// above a suspect's instance, because the agent's clients keep its last answer while it is away.
    Withdrawn,
    Suspect,
    /// Its member was lost together with most of the cluster, but its address accepts connections or cannot be tried.
    InDoubt,
    /// This node has lost contact with all peers, and has no evidence that the instance runs. It is offered only to a
    /// client that has no way to handle an error.
    Hidden,
}

/// The facts about a member that decide the tiers of its instances.
#[derive(Clone, Copy)]
pub(crate) struct MemberCondition<'a> {
    pub(crate) status: Status,
    pub(crate) in_maintenance: bool,
    /// The results of connecting to its instances, if it was lost together with most of the cluster.
    pub(crate) doubt: Option<&'a Doubt>,
    /// Whether this node lost the member by losing contact with all of its peers.
    pub(crate) is_hidden: bool,
}

impl MemberCondition<'_> {
    /// The tier of the member's healthy instance at `address`, or `None` if it is never offered.
    pub(crate) fn tier(self, address: Option<SocketAddr>) -> Option<Tier> {
        if self.in_maintenance {
            return None;
        }
        match self.doubt {
            Some(doubt) if !doubt.rules_out(address) => Some(Tier::InDoubt),
            // Failed connections prove nothing while this node's own network may be down.
            _ if self.is_hidden => Some(Tier::Hidden),
            Some(_) => None,
            None => match Availability::of(self.status, false, Health::Passing) {
                Availability::Available => Some(Tier::Confirmed),
                Availability::Fallback => Some(Tier::Suspect),
                Availability::Unavailable => None,
            },
        }
    }

    /// The best tier that any of the member's instances can have.
    pub(crate) fn best_tier(self) -> Option<Tier> {
        self.tier(None)
    }
}
