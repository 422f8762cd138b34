//! Finds the tags under a prefix that differ from what a reader was last told.
//!
//! The reader is a subscriber that takes changes at its own pace with `pop`. If a tag changes several times in between,
//! the reader gets only its latest value.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::tags;
use crate::member::{ChangedKey, Metadata, NodeName, SharedTags};

/// The new value of one member's tag.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TagChange {
    /// The member that owns the tag.
    pub member: NodeName,
    /// The whole key, as the member set it.
    pub key: String,
    /// The value, or `None` if the tag or its member is gone.
    pub value: Option<String>,
}

/// A member and one of its keys.
type MemberKey = (NodeName, String);

/// Follows the tags under a prefix for one reader. Its size is bounded by the tags that exist and
/// those that the reader was told of.
#[derive(Clone, Debug)]
pub struct TagTracker {
    prefix: String,
    /// The latest metadata of the present members.
    latest: BTreeMap<NodeName, Arc<Metadata>>,
    /// The tags that have changed since the reader was last told, each with the value that the reader still has.
    outdated: BTreeMap<MemberKey, Option<String>>,
    /// The outdated tags that the current round has yet to report. A round ends before the next begins, so that tags
    /// that change often cannot starve the rest.
    round: VecDeque<MemberKey>,
}

impl TagTracker {
    /// Creates a tracker without members. An empty prefix selects all tags.
    #[must_use]
    pub fn new(prefix: String) -> Self {
        TagTracker {
            prefix,
            latest: BTreeMap::new(),
            outdated: BTreeMap::new(),
            round: VecDeque::new(),
        }
    }

    /// Removes the members that `keeps` rejects.
    pub fn retain(&mut self, keeps: impl Fn(&NodeName) -> bool) {
        for name in Vec::from_iter(self.latest.keys().filter(|member| !keeps(member)).cloned()) {
            self.replace(&name, None);
        }
    }

    /// Sets the metadata of `member`, or removes the member.
    pub fn replace(&mut self, member: &NodeName, new: Option<&Arc<Metadata>>) {
        self.replace_with(member, new, |_| None);
    }

    /// Like [`replace`](Self::replace). `known` is called with the previous metadata, and may return the keys that have
    /// changed since, which saves comparing all tags.
    pub(crate) fn replace_with(
        &mut self,
        member: &NodeName,
        new: Option<&Arc<Metadata>>,
        known: impl FnOnce(&Arc<Metadata>) -> Option<Arc<[ChangedKey]>>,
    ) {
        if self.latest.get(member).map(Arc::as_ptr) == new.map(Arc::as_ptr) {
            return;
        }
        let old = match new {
            Some(new) => self.latest.insert(member.clone(), Arc::clone(new)),
            None => self.latest.remove(member),
        };

        let known = old.as_ref().and_then(known);
        let no_tags = SharedTags::default();
        let old = old.as_ref().map_or(&no_tags, |metadata| &metadata.tags);
        let new = new.map_or(&no_tags, |metadata| &metadata.tags);
        let changed = known.unwrap_or_else(|| ChangedKey::of_tags(old, new).collect());

        for key in &*changed {
            let key = match key {
                ChangedKey::Tag(key) if key.starts_with(&self.prefix) => key,
                _ => continue,
            };
            match self.outdated.entry((member.clone(), key.into())) {
                // The reader was up to date, and so has the old value.
                Entry::Vacant(reported) => _ = reported.insert(tags::get(old, key).map(Into::into)),
                // The tag is back at the value that the reader has.
                Entry::Occupied(reported) if reported.get().as_deref() == tags::get(new, key) => {
                    reported.remove();
                }
                Entry::Occupied(_) => {}
            }
        }
    }

    /// The next change, which then counts as told.
    pub fn pop(&mut self) -> Option<TagChange> {
        loop {
            if self.round.is_empty() {
                self.round.extend(self.outdated.keys().cloned());
            }
            let next = self.round.pop_front()?;
            // A tag may have changed back since the round began.
            if self.outdated.remove(&next).is_some() {
                let (member, key) = next;
                let value = self
                    .latest
                    .get(&member)
                    .and_then(|metadata| metadata.tag(&key))
                    .map(Into::into);
                return Some(TagChange { member, key, value });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;
    use crate::member::{ServiceSet, Tags, initial_metadata};

    fn tagged(tags: &Tags) -> Arc<Metadata> {
        Arc::new(initial_metadata(tags, &ServiceSet::default()).unwrap())
    }

    #[test]
    fn busy_tags_do_not_starve_the_others() {
        let mut tracker = TagTracker::new(String::new());
        let keys = ["1", "2", "3"].map(|value| {
            let tags = ["a", "b", "c"].map(|key| (key.into(), value.into()));
            tracker.replace(&"n1".parse().unwrap(), Some(&tagged(&tags.into())));
            tracker.pop().unwrap().key
        });
        assert_eq!(keys, ["a", "b", "c"]);
    }

    /// Members with their presence and their tags. Some keys need escaping.
    fn table() -> impl Strategy<Value = BTreeMap<String, (bool, Tags)>> {
        btree_map(
            "n[123]",
            (any::<bool>(), btree_map("[ab][.:][xy]", "=?v?", 0..6)),
            0..3,
        )
    }

    proptest! {
        #[test]
        fn a_reader_at_any_pace_gets_only_news_and_ends_with_the_latest_state(
            steps in vec((table(), 0..5usize), 0..12),
            last in table(),
        ) {
            let (mut tracker, mut copy) = (TagTracker::new("a".into()), BTreeMap::new());
            for (table, reads) in steps.into_iter().chain([(last, usize::MAX)]) {
                let mut expected = BTreeMap::new();
                tracker.retain(|name| table.contains_key(name.as_str()));
                for (name, (is_present, mut tags)) in table {
                    let name: NodeName = name.parse().unwrap();
                    tracker.replace(&name, is_present.then_some(&tagged(&tags)));
                    tags.retain(|key, _| key.starts_with('a') && is_present);
                    for (key, value) in tags {
                        expected.insert((name.clone(), key), value);
                    }
                }
                for _ in 0..reads {
                    let Some(change) = tracker.pop() else {
                        prop_assert_eq!(&copy, &expected);
                        break;
                    };
                    let key = (change.member, change.key);
                    prop_assert_eq!(change.value.as_ref(), expected.get(&key));
                    prop_assert_ne!(&copy.remove(&key), &change.value);
                    copy.extend(change.value.map(|value| (key, value)));
                }
            }
        }
    }
}
