//! The log entry that names the changed keys of a member.
//!
//! A *key* is a tag, the definition of a service instance, the health of an instance, or the *node checks*, the health
//! checks that apply to all of the member's instances.

use crate::member::{ChangedKey, ServiceIndex};
use crate::protocol::MemberEvent;

/// The maximum number of keys that one entry names, and their maximum total length. They keep an entry small when a
/// member changes many keys at once.
const KEYS_MAX: usize = 16;
const KEY_BYTES_MAX: usize = 1024;

/// A `member-updated` event with the keys that have changed since the member's previous entry.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct MemberUpdate {
    /// The `member-updated` event that the keys belong to.
    pub event: MemberEvent,
    /// The changed keys, as many as fit the limits.
    pub keys: Vec<ChangedKey>,
    /// The number of changed keys that did not fit.
    pub more_keys: usize,
    /// The changes of the instances whose definitions are among `keys`.
    pub(crate) instances: Vec<InstanceChange>,
}

/// An instance that was added, removed or defined differently.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct InstanceChange {
    pub(crate) id: String,
    pub(crate) service: String,
    pub(crate) change: Change,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Change {
    Added,
    Changed,
    Removed,
}

impl InstanceChange {
    /// The changes of the instances whose definitions are among `keys`, given the member's old and new `services`.
    pub(super) fn all(keys: &[ChangedKey], services: [&ServiceIndex; 2]) -> Vec<Self> {
        let defined = keys
            .iter()
            .filter(|key| matches!(key, ChangedKey::Instance(_)));
        let ids = defined.filter_map(ChangedKey::instance);
        ids.flat_map(|id| Self::of(id, services)).collect()
    }

    /// An ID that moves to another service is removed from one and added to the other.
    fn of(id: &str, services: [&ServiceIndex; 2]) -> impl Iterator<Item = Self> {
        let changes = match services.map(|index| Some(index.instance(id)?.name())) {
            [Some(old), Some(new)] if old == new => [None, Some((new, Change::Changed))],
            [old, new] => [old.zip(Some(Change::Removed)), new.zip(Some(Change::Added))],
        };
        changes
            .into_iter()
            .flatten()
            .map(|(service, change)| InstanceChange {
                id: id.into(),
                service: service.into(),
                change,
            })
    }
}

impl MemberUpdate {
    /// Describes the `changed` keys, given the member's old and new `services`.
    pub(in crate::node) fn new(
        event: MemberEvent,
        services: [&ServiceIndex; 2],
        changed: &[ChangedKey],
    ) -> Self {
        let mut bytes = 0;
        let fitting = changed.iter().take(KEYS_MAX).take_while(|key| {
            bytes += key.to_string().len();
            bytes <= KEY_BYTES_MAX
        });
        let (keys, more) = changed.split_at(fitting.count());
        MemberUpdate {
            instances: InstanceChange::all(keys, services),
            event,
            keys: keys.into(),
            more_keys: more.len(),
        }
    }
}
