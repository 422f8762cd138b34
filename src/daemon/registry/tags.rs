//! The node's tags in three layers: the settings, persistent changes, and transient changes.

use std::collections::BTreeMap;

use crate::member::{Attribute, Tags};

/// Values by key. `None` stands for the absence of the tag.
pub(super) type Overrides = BTreeMap<String, Option<String>>;

#[derive(Clone, Default)]
pub(super) struct TagLayers {
    configured: Tags,
    pub(super) persistent: Overrides,
    pub(super) transient: Overrides,
}

impl TagLayers {
    pub(super) fn new(configured: Tags) -> Self {
        TagLayers {
            configured,
            ..TagLayers::default()
        }
    }

    /// The tags that result from all layers.
    pub(super) fn current(&self) -> Tags {
        applied(self.lasting(), &self.transient)
    }

    /// The tags that remain after a leave or a reboot.
    fn lasting(&self) -> Tags {
        applied(self.configured.clone(), &self.persistent)
    }

    /// Makes `tags` the current ones, through transient changes.
    pub(super) fn set(&mut self, tags: &Tags) {
        self.transient = differences(&self.lasting(), tags);
    }

    /// Makes `tags` the lasting ones. The current ones stay, because they may be newer.
    pub(super) fn persist(&mut self, tags: &Tags) {
        let current = self.current();
        self.persistent = differences(&self.configured, tags);
        self.set(&current);
    }

    /// Replaces the settings. A change ends if the configured value of its tag differs.
    pub(super) fn configure(&mut self, tags: Tags) {
        let before = self.overridden();
        self.configured = tags;
        self.end_outdated(&before);
    }

    /// The configured values of the tags that have been changed.
    pub(super) fn overridden(&self) -> Overrides {
        let keys = self.persistent.keys().chain(self.transient.keys());
        keys.map(|key| (key.clone(), self.configured.get(key).cloned()))
            .collect()
    }

    /// Ends the changes of those tags whose configured value is no longer the one in `before`.
    pub(super) fn end_outdated(&mut self, before: &Overrides) {
        for (key, value) in before {
            if self.configured.get(key) != value.as_ref() {
                self.persistent.remove(key);
                self.transient.remove(key);
            }
        }
    }
}

fn applied(mut tags: Tags, overrides: &Overrides) -> Tags {
    for (key, value) in overrides {
        match value {
            Some(value) => tags.insert(key.clone(), value.clone()),
            None => tags.remove(key),
        };
    }
    tags
}

fn differences(old: &Tags, new: &Tags) -> Overrides {
    let keys = new.keys().chain(old.keys());
    keys.filter(|key| new.get(*key) != old.get(*key) && !Attribute::is_reserved(key))
        .map(|key| (key.clone(), new.get(key).cloned()))
        .collect()
}
