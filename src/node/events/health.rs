//! Derives service health events from changes of member metadata.

use crate::member::{ChangedKey, Health, NodeName, ServiceIndex};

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
    /// The operator's note, if a drain is the reason. It may be empty.
    pub drain_note: Option<String>,
}

/// An event for each instance of `old` whose health differs in `new`, in which `keys` have changed.
pub(in crate::node) fn health_events(
    member: &NodeName,
    [old, new]: [&ServiceIndex; 2],
    keys: &[ChangedKey],
) -> Vec<HealthEvent> {
    // Node checks count towards the health of every instance.
    let affected: Vec<_> = if keys.contains(&ChangedKey::NodeChecks) {
        new.instances().collect()
    } else {
        new.select(keys).collect()
    };
    let events = affected.into_iter().filter_map(|instance| {
        let previous = old.instance(instance.id())?.health();
        let health = instance.health();
        (previous != health).then(|| HealthEvent {
            member: member.clone(),
            service: instance.name().into(),
            instance: instance.id().into(),
            previous,
            health,
            reason: instance.reason(),
            drain_note: instance.drain_note(),
        })
    });
    events.collect()
}
