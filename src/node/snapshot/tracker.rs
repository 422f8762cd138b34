//! Tracks a service's instances through the times when their source has lost sight of the cluster.
//!
//! A node that lacks a part of the table cannot tell whether the missing members have failed. Their
//! instances therefore stay as they were. The instances of all other members follow the table.

use std::collections::BTreeSet;

use super::doubts::{is_hidden_by_isolation, is_isolated};
use super::instances::{DiscoveredInstance, KnownInstance, offered};
use super::selection::Selection;
use super::service_cache::ServiceCache;
use super::{MemberView, Snapshot};
use crate::discovery::{MemberCondition, Tier};
use crate::member::{NodeName, Status};

/// The instances of a service in one snapshot of a node, or in one response of an agent.
pub(crate) struct Observation {
    pub(crate) candidates: Vec<KnownInstance>,
    pub(crate) coverage: Coverage,
}

/// The members for which an [`Observation`] is reliable.
#[derive(PartialEq, Eq)]
pub(crate) enum Coverage {
    All,
    Only(BTreeSet<NodeName>),
}

/// Combines successive observations.
pub(crate) struct Tracker {
    selection: Selection,
    candidates: Vec<KnownInstance>,
    /// The tier of the instances that receive traffic.
    tier: Option<Tier>,
}

impl Tracker {
    pub(crate) fn new(selection: Selection) -> Self {
        Tracker {
            selection,
            candidates: Vec::new(),
            tier: None,
        }
    }

    pub(crate) fn selection(&self) -> &Selection {
        &self.selection
    }

    /// Whether the instances that receive traffic are in doubt.
    pub(crate) fn offers_doubtful(&self) -> bool {
        self.tier >= Some(Tier::InDoubt)
    }

    /// Returns the instances that should receive traffic after `observation`.
    pub(crate) fn update(&mut self, observation: Observation) -> Vec<DiscoveredInstance> {
        let Observation {
            candidates: observed,
            coverage,
        } = observation;
        let listed = BTreeSet::from_iter(observed.iter().map(|new| &new.found.member));
        let is_missing = |member: &NodeName| match &coverage {
            Coverage::All => false,
            Coverage::Only(known) => !known.contains(member) && !listed.contains(member),
        };

        self.candidates.retain(|old| is_missing(&old.found.member));

        // A source with doubts has judged the missing members, and none of them may displace those in doubt.
        if observed.iter().any(|new| new.tier >= Tier::InDoubt) {
            self.candidates.retain(|old| old.tier >= Tier::InDoubt);
            for old in &mut self.candidates {
                old.tier = Tier::Hidden;
            }
        }

        self.candidates.extend(observed);
        self.candidates
            .sort_by(|a, b| a.found.member.cmp(&b.found.member));

        let decision = self.selection.decide(self.candidates.clone());
        self.tier = decision.tier;
        offered(decision)
    }
}

impl Snapshot {
    pub(in crate::node) fn observe<'a>(
        &'a self,
        selection: &Selection,
        cache: &ServiceCache,
    ) -> Observation {
        // Where an isolated agent would return an error, a client that starts now still needs a first list.
        let is_isolated = self.node.isolated && is_isolated(&self.members);
        let state = |member: &'a MemberView| MemberCondition {
            doubt: self.authority.doubts.get(&member.name),
            is_hidden: is_isolated && is_hidden_by_isolation(member),
            ..member.state()
        };
        let candidates = self.cached_candidates(selection, state, cache);
        let coverage = if self.may_deny() {
            Coverage::All
        } else {
            Coverage::Only(self.known_members().cloned().collect())
        };
        Observation {
            candidates,
            coverage,
        }
    }

    /// The members whose rows are reliable even if the table is incomplete, and the forgotten ones.
    pub(crate) fn known_members(&self) -> impl Iterator<Item = &NodeName> {
        let is_known = |member: &&MemberView| match member.status {
            Status::Dead => false,
            Status::Suspect if self.node.isolated => false,
            _ => !member.lacks_metadata(),
        };
        self.members
            .iter()
            .filter(is_known)
            .map(|member| &member.name)
            .chain(&self.authority.forgotten)
    }
}
