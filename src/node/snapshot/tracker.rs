//! Tracks a service's instances through the times when their source has lost sight of the cluster.
//!
//! The *source* is a node whose snapshots are read, or an agent whose API is followed.
//! A source that lacks a part of the table cannot tell whether the missing members have failed. Their
//! instances therefore stay as they were. The instances of all other members follow the table.
//!
//! An instance's `Tier` is the confidence that it is running, and only the best tier gets traffic. An instance is
//! *in doubt* if its member was lost with most of the cluster, but may still be running. Tiers sort best first,
//! so `>= Tier::InDoubt` means in doubt or `Hidden`, the worst tier, for which there is no evidence at all.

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
    /// The instances of the last observation, and the remembered ones of the members that it missed.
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

        // Only the instances of the missing members are remembered. The observation replaces all others.
        self.candidates.retain(|old| is_missing(&old.found.member));

        // A source that offers instances in doubt has checked the missing members, so its view is better than the
        // remembered one. Remembered instances of a better tier would displace those that it offers, so they are
        // dropped. The others stay as a last resort.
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
    /// The instances of the selected service in this snapshot, and the members for which that list is reliable.
    pub(in crate::node) fn observe<'a>(
        &'a self,
        selection: &Selection,
        cache: &ServiceCache,
    ) -> Observation {
        // An isolated node cannot vouch for its peers' instances. A client that starts now still needs a first list
        // and cannot take an error, so it gets them in the tier `Hidden`. The flag `isolated` is also set if the node
        // has not found its peers after a restart, so the rows must confirm that it has lost them.
        let is_isolated = self.node.isolated && is_isolated(&self.members);
        let state = |member: &'a MemberView| MemberCondition {
            doubt: self.authority.doubts.get(&member.name),
            is_hidden: is_isolated && is_hidden_by_isolation(member),
            ..member.state()
        };
        let candidates = self.cached_candidates(selection, state, cache);
        // A snapshot may deny that an instance exists only if its table is complete.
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

    /// The members whose state is certain even if the table is incomplete, including those that were removed from
    /// the cluster. A dead member, or a suspect of an isolated node, may only be out of reach.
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
