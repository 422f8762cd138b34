//! Finds the service instances that should receive traffic.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use super::selection::Selection;
use super::service_cache::ServiceCache;
use super::tier::{MemberState, Tier};
use super::{MemberView, Snapshot, position};
use crate::member::{
    Distance, Generation, Health, IndexedInstance, Metadata, NodeName, ServiceInstance, ServiceSet,
    Site, Tags,
};

/// A service instance and the member that runs it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DiscoveredInstance {
    /// The member's name.
    pub member: NodeName,
    /// The member's IP address.
    pub member_ip: IpAddr,
    /// The member's generation.
    pub generation: Generation,
    /// The instance.
    pub instance: ServiceInstance,
    /// The worst state of its checks and its member's node checks.
    pub health: Health,
}

impl DiscoveredInstance {
    /// The address to connect to. `None` if the instance has a host name or no port.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.instance.socket_address(self.member_ip)
    }

    /// The load-balancing weight for its current health.
    #[must_use]
    pub fn weight(&self) -> u16 {
        match self.health {
            Health::Passing => self.instance.weight,
            Health::Warning | Health::Critical => self.instance.warning_weight,
        }
    }
}

/// An instance that can receive traffic. Whether it does depends on the other candidates.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) found: DiscoveredInstance,
    pub(crate) tier: Tier,
    pub(crate) distance: Distance,
}

/// The fields of a member that discovery reads, from a snapshot or a follower's view.
pub(crate) struct Provider<'a, F> {
    pub(crate) name: &'a NodeName,
    pub(crate) ip: IpAddr,
    pub(crate) generation: Generation,
    pub(crate) state: MemberState<'a>,
    pub(crate) tags: &'a Tags,
    /// Returns the member's instances of a service that have no critical check.
    pub(crate) serving: F,
}

/// Instances with their health.
type Serving = Vec<(ServiceInstance, Health)>;

/// The instances of the service `name` in `set` that have no critical check.
pub(crate) fn serving(set: &ServiceSet, name: &str) -> Serving {
    set.serving(name)
        .map(|one| (one.clone(), set.health(one)))
        .collect()
}

impl Selection {
    /// The usable instances of the selected `providers`. `origin` is the site of the member that asks.
    pub(crate) fn candidates<'a, F: FnOnce(&str) -> Serving>(
        &self,
        origin: Site<'_>,
        providers: impl Iterator<Item = Provider<'a, F>>,
    ) -> Vec<Candidate> {
        let Some(name) = self.service() else {
            return Vec::new();
        };

        let mut candidates = Vec::new();
        for provider in providers {
            if provider.state.best_tier().is_none() || !self.has_tags(provider.tags) {
                continue;
            }
            for (instance, health) in (provider.serving)(name) {
                let found = DiscoveredInstance {
                    member: provider.name.clone(),
                    member_ip: provider.ip,
                    generation: provider.generation,
                    instance,
                    health,
                };
                let tier = provider.state.tier(found.address());
                candidates.extend(tier.map(|tier| Candidate {
                    found,
                    tier,
                    distance: origin.distance(Site::of(provider.tags)),
                }));
            }
        }
        candidates
    }

    /// The `candidates` that receive traffic.
    pub(crate) fn choose(&self, mut candidates: Vec<Candidate>) -> Vec<DiscoveredInstance> {
        candidates.retain(|candidate| self.accepts(&candidate.found.instance));
        Tier::select(&mut candidates, |candidate| match candidate.tier {
            Tier::Suspect if self.keep_suspects => Some(Tier::Confirmed),
            tier => Some(tier),
        });
        if self.needs_address {
            candidates.retain(|candidate| candidate.found.address().is_some());
        }
        if let Some(nearby) = self.nearby {
            nearby.narrow(
                &mut candidates,
                |candidate| candidate.distance,
                |candidate| candidate.found.weight(),
            );
        }
        candidates
            .into_iter()
            .map(|candidate| candidate.found)
            .collect()
    }
}

impl MemberView {
    /// The member's state if this node has no doubts.
    pub(crate) fn state(&self) -> MemberState<'_> {
        MemberState {
            status: self.status,
            in_maintenance: self.maintenance_until.is_some(),
            doubt: None,
            is_hidden: false,
        }
    }
}

impl Snapshot {
    /// The instances that should receive traffic, for the service that `selection` must name; see
    /// [`Availability`](crate::member::Availability).
    /// Each call decodes the members' services, so keep the result until the
    /// snapshot's index changes.
    #[must_use]
    pub fn instances(&self, selection: &Selection) -> Vec<DiscoveredInstance> {
        let candidates = self.candidates(selection, MemberView::state, &|_, metadata, name| {
            serving(&metadata.service_set(), name)
        });
        selection.choose(candidates)
    }

    /// Like [`instances`](Self::instances), but decodes only the selected instances.
    pub(in crate::node) fn cached_instances(
        &self,
        selection: &Selection,
        cache: &ServiceCache,
    ) -> Vec<DiscoveredInstance> {
        selection.choose(self.cached_candidates(selection, MemberView::state, cache))
    }

    pub(super) fn cached_candidates<'a>(
        &'a self,
        selection: &Selection,
        state: impl Fn(&'a MemberView) -> MemberState<'a>,
        cache: &ServiceCache,
    ) -> Vec<Candidate> {
        self.candidates(selection, state, &|member, metadata, name| {
            let decode = |one: IndexedInstance<'_>| (one.decode(), one.health());
            cache
                .read(member, metadata, None)
                .serving(name)
                .map(decode)
                .collect()
        })
    }

    fn candidates<'a>(
        &'a self,
        selection: &Selection,
        state: impl Fn(&'a MemberView) -> MemberState<'a>,
        serving: &impl Fn(&NodeName, &Arc<Metadata>, &str) -> Serving,
    ) -> Vec<Candidate> {
        let origin = position(&self.members, &self.local).map(|at| self.members[at].site());
        let providers = self.members.iter().filter_map(|member| {
            let metadata = member.metadata.as_ref()?;
            Some(Provider {
                name: &member.name,
                ip: member.address?.ip(),
                generation: member.generation,
                state: state(member),
                tags: &metadata.tags,
                serving: move |name: &str| serving(&member.name, metadata, name),
            })
        });
        selection.candidates(origin.unwrap_or_default(), providers)
    }
}
