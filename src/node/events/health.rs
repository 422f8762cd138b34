//! Derives service health events from changes of member metadata.

use std::sync::Arc;

use crate::member::{Check, Health, Metadata, NodeName};
use crate::node::snapshot::service_cache::ServiceCache;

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

/// Keeps the service cache current and compares each entry with the one that it replaces.
#[derive(Default)]
pub(in crate::node) struct HealthTracker(pub(in crate::node) ServiceCache);

impl HealthTracker {
    pub(in crate::node) fn remove(&mut self, member: &NodeName) {
        self.0.remove(member);
    }

    /// Returns an event for each instance that was already known and whose health has changed.
    pub(in crate::node) fn update(
        &mut self,
        member: &NodeName,
        metadata: &Arc<Metadata>,
    ) -> Vec<HealthEvent> {
        let new = self.0.read(member, metadata, None);
        let Some(old) = self.0.replace(member, Arc::clone(&new)) else {
            return Vec::new();
        };
        let events = new.instances().filter_map(|packed| {
            let (previous, health) = (packed.counterpart(&old)?.health(), packed.health());
            let instance = (previous != health).then(|| packed.decode())?;
            Some(HealthEvent {
                member: member.clone(),
                reason: new
                    .worst_check(&instance)
                    .map(Check::reason)
                    .unwrap_or_default(),
                service: instance.name,
                instance: instance.id,
                previous,
                health,
            })
        });
        events.collect()
    }
}
