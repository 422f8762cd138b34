//! The changes of a member that can affect traffic, but that its log entry does not describe.
//!
//! The agent's history of services needs them, so they are passed to it beside the log.

use super::log::Logged;
use super::update::InstanceChange;
use crate::member::{ChangedKey, NodeName, ServiceIndex};

/// A change of a member's instances, maintenance window or failed node checks.
pub(crate) struct Unlogged {
    pub(crate) member: NodeName,
    /// The changed instances that the entry does not name. An update names only its first few keys, and a restart names
    /// none.
    pub(crate) instances: Vec<InstanceChange>,
}

impl Unlogged {
    /// Returns `None` if `entry` says all about a change of `keys`, which is the usual case.
    pub(in crate::node) fn of(
        entry: &Logged,
        [old, new]: [&ServiceIndex; 2],
        keys: &[ChangedKey],
    ) -> Option<Self> {
        let named = match entry {
            Logged::Update(update) => update.keys.len(),
            _ => 0,
        };
        let instances = InstanceChange::all(&keys[named..], [old, new]);
        let has_changed = !instances.is_empty()
            || old.window() != new.window()
            || old.node_drain() != new.node_drain()
            || old.failed_node_checks().ne(new.failed_node_checks());
        has_changed.then(|| Unlogged {
            member: entry.member().clone(),
            instances,
        })
    }
}
