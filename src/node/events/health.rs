//! Derives service health events from changes of member metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::member::{Attribute, Check, Health, Metadata, NameHash, NodeName};

/// A change in the combined state of a service instance's checks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthEvent {
    /// The member that runs the instance.
    pub member: NodeName,
    /// The service name.
    pub service: String,
    /// The instance's ID.
    pub instance: String,
    /// The state before the change.
    pub previous: Health,
    /// The new state.
    pub health: Health,
    /// The failing check and its output; empty if the instance is passing.
    pub reason: String,
}

/// The last metadata seen of each member.
#[derive(Default)]
pub(in crate::node) struct HealthTracker(BTreeMap<NameHash, Arc<Metadata>>);

impl HealthTracker {
    pub(in crate::node) fn remove(&mut self, member: &NodeName) {
        self.0.remove(&member.hash());
    }

    /// Returns an event for each instance that was already known and whose health has changed.
    pub(in crate::node) fn update(
        &mut self,
        member: &NodeName,
        metadata: &Arc<Metadata>,
    ) -> Vec<HealthEvent> {
        let differs = |old: &Arc<Metadata>| {
            [Attribute::Health, Attribute::Services]
                .into_iter()
                .any(|key| old.attribute(key) != metadata.attribute(key))
        };
        let Some(old) = self
            .0
            .insert(member.hash(), Arc::clone(metadata))
            .filter(differs)
        else {
            return Vec::new();
        };
        let (old, new) = (old.service_set(), metadata.service_set());
        let events = new.instances().iter().filter_map(|instance| {
            let (previous, health) = (
                old.health(old.instance(&instance.id)?),
                new.health(instance),
            );
            (previous != health).then(|| HealthEvent {
                member: member.clone(),
                service: instance.name.clone(),
                instance: instance.id.clone(),
                previous,
                health,
                reason: new
                    .worst_check(instance)
                    .map(Check::reason)
                    .unwrap_or_default(),
            })
        });
        events.collect()
    }
}
