//! Finds the service instances that should receive traffic.
//!
//! This module gathers the candidates, and `decide` chooses among them by their `Tier`, which is the confidence
//! that an instance is running. A member whose network link loses packets *marks* it as faulty, and lookups then
//! prefer other members' instances. An instance can be tied to a lock by a *lease*, so that only the instance of the
//! lock's latest holder is offered.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::ops::Deref;
use std::sync::Arc;

use super::selection::Selection;
use super::service_cache::ServiceCache;
use super::{MemberView, Snapshot, position};
use crate::discovery::{Candidate, Decision, Knowledge, MemberCondition, Policy, Tier, decide};
use crate::member::{
    Distance, Generation, Health, IndexedInstance, Lease, LinkMark, MarkEffect, Metadata, NodeName,
    ServiceInstance, ServiceSet, Site, TagMap,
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
    /// The instance as its member announces it.
    pub instance: ServiceInstance,
    /// The worst state of its checks and its member's node checks.
    pub health: Health,
    /// Whether its member has marked its link as faulty. Such instances come last in a list.
    pub has_faulty_link: bool,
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
            Health::Warning => self.instance.warning_weight,
            Health::Passing | Health::Critical => self.instance.weight,
        }
    }
}

/// An instance that [`matters`] to a lookup. Whether it receives traffic depends on the other candidates.
#[derive(Clone, Debug)]
pub(crate) struct KnownInstance {
    pub(crate) found: DiscoveredInstance,
    pub(crate) tier: Tier,
    /// How near its member is to the one that asks, by zone and region.
    pub(crate) distance: Distance,
    /// How to treat the instance, if its member has marked its link.
    pub(crate) mark: Option<MarkEffect>,
}

impl Candidate for KnownInstance {
    fn member_tier(&self) -> Option<Tier> {
        Some(self.tier)
    }

    fn check_health(&self) -> Health {
        self.found.health
    }

    fn weight(&self) -> u16 {
        self.found.weight()
    }

    fn distance(&self) -> Distance {
        self.distance
    }

    fn mark(&self) -> Option<MarkEffect> {
        self.mark
    }

    fn tags(&self) -> BTreeSet<&str> {
        self.found
            .instance
            .tags
            .iter()
            .map(String::as_str)
            .collect()
    }

    fn meta(&self) -> Vec<&str> {
        let entries = self.found.instance.meta.iter();
        entries
            .flat_map(|(key, value)| [key.as_str(), value.as_str()])
            .collect()
    }

    fn ip(&self) -> Option<IpAddr> {
        let address = self.found.instance.address.as_deref();
        ServiceInstance::ip_of(address, self.found.member_ip)
    }

    fn lease(&self) -> Option<Lease<'_>> {
        self.found.instance.lease()
    }
}

/// The fields of a member that discovery reads. They come from a snapshot, or from a client that follows an agent's
/// API.
pub(crate) struct Provider<'a, T, F> {
    pub(crate) name: &'a NodeName,
    pub(crate) ip: IpAddr,
    pub(crate) generation: Generation,
    pub(crate) state: MemberCondition<'a>,
    pub(crate) tags: &'a T,
    /// Returns the member's instances of a service that [matter](matters).
    pub(crate) serving: F,
}

/// Instances with their health.
type Serving = Vec<(ServiceInstance, Health)>;

/// Whether an instance can affect a lookup. One with a critical check gets no traffic, so it usually cannot. The
/// exception is one with a lease: if a lock has moved from member A to B, the lease of B's instance shows that A's
/// is outdated, even while B's is critical.
fn matters(health: Health, lease: Option<Lease<'_>>) -> bool {
    health != Health::Critical || lease.is_some()
}

/// The instances of the service `name` in `set` that [matter](matters).
pub(crate) fn serving(set: &ServiceSet, name: &str) -> Serving {
    let instances = set.instances().iter();
    instances
        .filter(|instance| instance.is_named(name))
        .filter(|instance| matters(set.health(instance), instance.lease()))
        .map(|instance| (instance.clone(), set.health(instance)))
        .collect()
}

impl Selection {
    /// The candidates among the instances of the `providers` that have the selected tags. `origin` has the tags of
    /// the member that asks.
    pub(crate) fn candidates<'a, T: TagMap + 'a, F: FnOnce(&str) -> Serving>(
        &self,
        origin: Option<&T>,
        providers: impl Iterator<Item = Provider<'a, T, F>>,
    ) -> Vec<KnownInstance> {
        let Some(name) = self.service() else {
            return Vec::new();
        };

        // A member whose own link is faulty ignores all marks, so that it keeps using its local instances.
        let ignores_marks = origin.and_then(LinkMark::of).is_some();
        let site = origin.map(Site::of).unwrap_or_default();

        let mut candidates = Vec::new();
        for provider in providers {
            // A member without a tier, such as one in maintenance, offers nothing, so its services are not decoded.
            if provider.state.best_tier().is_none() || !self.has_tags(provider.tags) {
                continue;
            }
            let mark = if ignores_marks {
                None
            } else {
                LinkMark::of(provider.tags)
            };
            for (instance, health) in (provider.serving)(name) {
                let found = DiscoveredInstance {
                    member: provider.name.clone(),
                    member_ip: provider.ip,
                    generation: provider.generation,
                    instance,
                    health,
                    has_faulty_link: mark.is_some(),
                };
                let tier = provider.state.tier(found.address());
                candidates.extend(tier.map(|tier| KnownInstance {
                    found,
                    tier,
                    distance: site.distance(Site::of(provider.tags)),
                    mark: mark.map(|mark| mark.effect),
                }));
            }
        }
        candidates
    }

    /// Applies the selection's conditions on instances, and then decides about the remaining `candidates`.
    pub(super) fn decide(&self, mut candidates: Vec<KnownInstance>) -> Decision<KnownInstance> {
        candidates.retain(|candidate| {
            self.accepts(&candidate.found.instance)
                && (!self.needs_address || candidate.found.address().is_some())
        });
        let policy = Policy {
            keep_suspects: self.keep_suspects,
            only_passing: false,
            // These callers cannot take an error, so an isolated node offers even the instances that it cannot see.
            accepts_hidden: true,
            nearby: self.nearby,
        };
        // `Knowledge` only decides whether an empty result should become an error, so its value is irrelevant here.
        decide(candidates, Knowledge::Partial, policy)
    }

    /// The `candidates` that receive traffic.
    pub(crate) fn choose(&self, candidates: Vec<KnownInstance>) -> Vec<DiscoveredInstance> {
        offered(self.decide(candidates))
    }
}

/// The part of `instances` from which a balancer chooses: those without a faulty link, which come first in the
/// list. That takes one healthy instance among them for each that is left out. Otherwise it is the whole list.
pub(crate) fn preferred<T: Deref<Target = DiscoveredInstance>>(instances: &[T]) -> &[T] {
    let unmarked = &instances[..instances.partition_point(|instance| !instance.has_faulty_link)];
    let healthy = unmarked
        .iter()
        .filter(|instance| instance.health == Health::Passing && instance.weight() > 0);
    if healthy.count() >= instances.len() - unmarked.len() {
        unmarked
    } else {
        instances
    }
}

pub(super) fn offered(decision: Decision<KnownInstance>) -> Vec<DiscoveredInstance> {
    decision
        .into_offered()
        .into_iter()
        .map(|candidate| candidate.found)
        .collect()
}

impl MemberView {
    pub(crate) fn link_mark(&self) -> Option<LinkMark<'_>> {
        LinkMark::of(&self.metadata.as_deref()?.tags)
    }

    /// The fault that the member has found in its link, if any.
    pub(crate) fn link_fault(&self) -> Option<&str> {
        Some(self.link_mark()?.fault)
    }

    /// The member's condition, without regard to whether this node is isolated or doubts the member's death.
    pub(crate) fn state(&self) -> MemberCondition<'_> {
        MemberCondition {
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

    /// The candidates, read through `cache`. `state` gives the condition of each member.
    pub(super) fn cached_candidates<'a>(
        &'a self,
        selection: &Selection,
        state: impl Fn(&'a MemberView) -> MemberCondition<'a>,
        cache: &ServiceCache,
    ) -> Vec<KnownInstance> {
        self.candidates(selection, state, &|member, metadata, name| {
            let decode = |instance: IndexedInstance<'_>| (instance.decode(), instance.health());
            cache
                .read(member, metadata, None)
                .named(name)
                .filter(|instance| matters(instance.health(), instance.lease()))
                .map(decode)
                .collect()
        })
    }

    /// The candidates of all members with metadata. `serving` decodes one member's instances of the named service.
    fn candidates<'a>(
        &'a self,
        selection: &Selection,
        state: impl Fn(&'a MemberView) -> MemberCondition<'a>,
        serving: &impl Fn(&NodeName, &Arc<Metadata>, &str) -> Serving,
    ) -> Vec<KnownInstance> {
        let own = position(&self.members, &self.local).ok();
        let own_metadata = own.and_then(|at| self.members[at].metadata.as_deref());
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
        selection.candidates(own_metadata.map(|own| &own.tags), providers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{Attribute, Service, Status};
    use crate::node::snapshot::tests::{empty, member};

    /// The members n1 and n2 in this node's zone, and n3 elsewhere. Those from `first` on offer `web`.
    fn snapshot(first: &str, marked: &[&str]) -> Snapshot {
        let row = |(name, zone): (&str, &str)| {
            let mut row = member(name, Status::Alive);
            let metadata = Arc::make_mut(row.metadata.as_mut().unwrap());
            metadata.tags.insert("zone".into(), zone.into());
            if marked.contains(&name) {
                let key = Attribute::LinkFault.key().into();
                metadata.tags.insert(key, "loss".into());
            }
            metadata.services.extend((name >= first).then(|| Service {
                name: "web".parse().unwrap(),
                port: 80,
                tags: crate::member::Tags::new(),
            }));
            row
        };
        Snapshot {
            members: [("n1", "a"), ("n2", "a"), ("n3", "b")].map(row).into(),
            ..empty()
        }
    }

    #[test]
    fn a_marked_instance_comes_last_unless_this_node_is_marked_and_keeps_its_keys() {
        let web = Selection::all().with_service("web");
        let nearby = web.clone().nearby();
        for (first, marked, selection, expected) in [
            ("n1", &["n2"][..], &web, &["n1", "n3", "n2"][..]),
            ("n1", &["n1"], &web, &["n1", "n2", "n3"]),
            ("n2", &["n2"], &nearby, &["n3", "n2"]),
            ("n2", &["n1", "n2"], &nearby, &["n2"]),
        ] {
            let with_marks = snapshot(first, marked);
            let found = with_marks.instances(selection);
            let found = Vec::from_iter(found.iter().map(|one| one.member.as_str()));
            assert_eq!(found, expected, "{marked:?}");
            assert_eq!(
                with_marks.ring(selection),
                snapshot(first, &[]).ring(selection)
            );
        }
    }
}
