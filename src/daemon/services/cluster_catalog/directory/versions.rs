//! The modification versions of a member's parts, which Consul's routes show as `ModifyIndex`.
//!
//! The routes under `/v1/agent` show the member's current version instead.

use crate::member::{Check, IndexedInstance, ServiceIndex, ServiceInstance};
use crate::node::MemberView;

/// For each part of a member, the member's version when the directory last saw that part change.
#[derive(Default, Debug)]
pub(crate) struct Versions {
    /// The address and tags.
    pub(crate) host: u64,
    pub(crate) status: u64,
    /// The maintenance window.
    pub(crate) maintenance: u64,
    pub(crate) node_checks: Vec<u64>,
    instances: Vec<u64>,
    /// The checks of all instances, in order.
    checks: Vec<u64>,
}

impl Versions {
    /// The member's version. It is a sum of three counters: the metadata's version grows with each edit, the
    /// incarnation when the member refutes a suspicion, and the generation when it restarts.
    pub(crate) fn latest(member: &MemberView) -> u64 {
        let version = member
            .metadata
            .as_ref()
            .map_or(0, |metadata| metadata.version);
        let changes = u64::from(version) + u64::from(member.incarnation.0);
        member.described_generation().0.saturating_add(changes)
    }

    /// Unchanged instances and checks keep their `previous` versions. All else gets `latest`.
    pub(super) fn new(
        services: &ServiceIndex,
        previous: Option<(&ServiceIndex, &Versions)>,
        latest: u64,
    ) -> Self {
        let checks = services
            .instances()
            .map(|instance| instance.checks().len())
            .sum();
        let mut versions = Versions {
            host: latest,
            status: latest,
            maintenance: latest,
            node_checks: vec![latest; services.node_checks().len()],
            instances: vec![latest; services.instances().len()],
            checks: vec![latest; checks],
        };
        if let Some((before, known)) = previous {
            inherit_checks(
                (services.node_checks(), &mut versions.node_checks),
                (before.node_checks(), &known.node_checks),
            );
            for pair in services.pairs(before) {
                if let [Some(old), Some(new)] = pair {
                    versions.inherit(new, old, known);
                }
            }
        }
        versions
    }

    /// Gives the instance `new` and each of its checks the version that they have in `known`, if they equal those of
    /// `old`.
    fn inherit(&mut self, new: IndexedInstance<'_>, old: IndexedInstance<'_>, known: &Versions) {
        let checks = &mut self.checks[new.checks()];
        // The instance's own version ignores its checks. This quick comparison does not, so if it finds a difference,
        // the `else` branch decides again without them.
        let mut same_definition = new.has_definition_of(old);
        if same_definition && new.has_states_of(old) {
            checks.copy_from_slice(known.of_checks(old));
        } else {
            let (after, before) = (new.decode(), old.decode());
            // Consul's routes show these fields of the instance in each check, so a change of them changes the checks
            // too.
            if (&after.id, &after.name, &after.tags) == (&before.id, &before.name, &before.tags) {
                inherit_checks(
                    (&after.checks, checks),
                    (&before.checks, known.of_checks(old)),
                );
            }
            let without_checks = |instance| ServiceInstance {
                checks: Vec::new(),
                ..instance
            };
            same_definition = without_checks(after) == without_checks(before);
        }
        if same_definition {
            self.instances[new.position] = known.of_instance(old);
        }
    }

    pub(crate) fn of_instance(&self, instance: IndexedInstance<'_>) -> u64 {
        self.instances[instance.position]
    }

    pub(crate) fn of_checks(&self, instance: IndexedInstance<'_>) -> &[u64] {
        &self.checks[instance.checks()]
    }
}

/// Gives each `new` check that equals an `old` one the `known` version of that. Both pairs are parallel slices.
fn inherit_checks((new, versions): (&[Check], &mut [u64]), (old, known): (&[Check], &[u64])) {
    for (position, (check, version)) in new.iter().zip(versions).enumerate() {
        // The same position is tried first, because most checks have not moved.
        let mut candidates = std::iter::once(position).chain(0..old.len());
        if let Some(found) = candidates.find(|&at| old.get(at) == Some(check)) {
            *version = known[found];
        }
    }
}
