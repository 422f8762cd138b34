//! Tracks a service's instances through the times when their source has lost sight of the cluster.
//!
//! A node that lacks a part of the table cannot tell whether the missing members have failed. Their
//! instances therefore stay as they were. The instances of all other members follow the table.

use std::collections::BTreeSet;

use super::authority::Authority;
use super::instances::{Candidate, DiscoveredInstance};
use super::selection::Selection;
use super::service_cache::ServiceCache;
use super::{MemberView, Snapshot};
use crate::member::{NodeName, Status};

/// The instances of a service in one snapshot of a node, or in one response of an agent.
pub(crate) struct Observation {
    pub(crate) candidates: Vec<Candidate>,
    pub(crate) coverage: Coverage,
}

/// The members for which an [`Observation`] is reliable.
#[derive(PartialEq, Eq)]
pub(crate) enum Coverage {
    All,
    Only(BTreeSet<NodeName>),
    #[cfg(all(feature = "follower", feature = "tower"))]
    Except(BTreeSet<NodeName>),
}

/// Combines successive observations.
pub(crate) struct Tracker {
    selection: Selection,
    candidates: Vec<Candidate>,
}

impl Tracker {
    pub(crate) fn new(selection: Selection) -> Self {
        Tracker {
            selection,
            candidates: Vec::new(),
        }
    }

    pub(crate) fn selection(&self) -> &Selection {
        &self.selection
    }

    /// Returns the instances that should receive traffic after `observation`, sorted by member.
    pub(crate) fn update(&mut self, observation: Observation) -> Vec<DiscoveredInstance> {
        match observation.coverage {
            Coverage::All => self.candidates.clear(),
            Coverage::Only(known) => self
                .candidates
                .retain(|old| !known.contains(&old.found.member)),
            #[cfg(all(feature = "follower", feature = "tower"))]
            Coverage::Except(hidden) => self
                .candidates
                .retain(|old| hidden.contains(&old.found.member)),
        }

        let kept = BTreeSet::from_iter(self.candidates.iter().map(|old| old.found.member.clone()));
        let observed = observation.candidates.into_iter();
        self.candidates
            .extend(observed.filter(|new| !kept.contains(&new.found.member)));
        self.candidates
            .sort_by(|one, other| one.found.member.cmp(&other.found.member));

        self.selection.choose(self.candidates.clone())
    }
}

impl Snapshot {
    pub(in crate::node) fn observe(
        &self,
        selection: &Selection,
        authority: &Authority,
        cache: &ServiceCache,
    ) -> Observation {
        // This gives a first list to a client that starts during the isolation.
        let status_of = |member: &MemberView| match member.isolated_verdict {
            true => Status::Alive,
            false => member.status,
        };
        Observation {
            candidates: self.cached_candidates(selection, status_of, cache),
            coverage: match authority.may_deny(self) {
                true => Coverage::All,
                false => Coverage::Only(
                    self.known_members(&authority.forgotten())
                        .cloned()
                        .collect(),
                ),
            },
        }
    }

    /// The members whose rows are reliable even if the table is incomplete, and the `forgotten` ones.
    pub(crate) fn known_members<'a>(
        &'a self,
        forgotten: &'a [NodeName],
    ) -> impl Iterator<Item = &'a NodeName> {
        let is_known = |member: &&MemberView| match member.status {
            Status::Dead => false,
            Status::Suspect if self.node.isolated => false,
            _ => !member.lacks_metadata(),
        };
        self.members
            .iter()
            .filter(is_known)
            .map(|member| &member.name)
            .chain(forgotten)
    }
}
