//! The node's tags in three layers: the settings, persistent changes, and transient changes.
//!
//! Each layer overrides those before it. Persistent changes last until they are undone, and transient ones end with the
//! rest of the registry's transient state, as after a reboot.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::member::{Attribute, Tags};
use crate::util::sorted::differing;

/// Values by key. `None` stands for the absence of the tag.
pub(crate) type Overrides = BTreeMap<String, Option<String>>;

#[derive(Clone, Default)]
pub(crate) struct TagLayers {
    configured: Arc<Tags>,
    pub(crate) persistent: Arc<Overrides>,
    pub(crate) transient: Arc<Overrides>,
}

impl TagLayers {
    pub(crate) fn new(configured: Tags) -> Self {
        TagLayers {
            configured: Arc::new(configured),
            ..TagLayers::default()
        }
    }

    /// Whether this is an unchanged clone of `other`. Only pointers are compared.
    pub(crate) fn is_copy_of(&self, other: &TagLayers) -> bool {
        Arc::ptr_eq(&self.configured, &other.configured)
            && Arc::ptr_eq(&self.persistent, &other.persistent)
            && Arc::ptr_eq(&self.transient, &other.transient)
    }

    /// The tags that result from all layers.
    pub(crate) fn current(&self) -> Tags {
        applied(self.lasting(), &self.transient)
    }

    /// The tags that remain once the transient state has ended.
    fn lasting(&self) -> Tags {
        applied(Tags::clone(&self.configured), &self.persistent)
    }

    /// Makes `tags` the current ones, through transient changes.
    pub(crate) fn set(&mut self, tags: &Tags) {
        self.transient = Arc::new(differences(&self.lasting(), tags));
    }

    /// Makes `tags` the lasting ones, through persistent changes. The current tags stay as they are, because another
    /// writer may have changed them since the caller read `tags`.
    pub(crate) fn persist(&mut self, tags: &Tags) {
        let current = self.current();
        self.persistent = Arc::new(differences(&self.configured, tags));
        self.set(&current);
    }

    /// Replaces the configured tags. If the operator has edited a tag in the settings, that edit wins, and the
    /// persistent and transient changes of the tag are dropped.
    pub(crate) fn configure(&mut self, tags: Tags) {
        let before = self.overridden();
        self.configured = Arc::new(tags);
        self.end_outdated(&before);
    }

    /// The configured value of each tag that a persistent or transient change overrides.
    pub(crate) fn overridden(&self) -> Overrides {
        let keys = self.persistent.keys().chain(self.transient.keys());
        keys.map(|key| (key.clone(), self.configured.get(key).cloned()))
            .collect()
    }

    /// Ends the changes of those tags whose configured value is no longer the one in `before`.
    pub(crate) fn end_outdated(&mut self, before: &Overrides) {
        for (key, value) in before {
            if self.configured.get(key) != value.as_ref() {
                tracing::info!(
                    tag = key,
                    "the settings of a tag have changed, which ends its saved value"
                );
                Arc::make_mut(&mut self.persistent).remove(key);
                Arc::make_mut(&mut self.transient).remove(key);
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

/// The overrides that turn `old` into `new`. The reserved tags that rumord maintains itself are left out.
fn differences(old: &Tags, new: &Tags) -> Overrides {
    differing(old, new)
        .filter(|(key, _)| !Attribute::is_reserved(key))
        .map(|(key, value)| (key.clone(), value.cloned()))
        .collect()
}
