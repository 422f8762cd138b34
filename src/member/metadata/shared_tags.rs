//! The tags in a member's metadata, whose versions share their unchanged entries.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Index;
use std::sync::Arc;

use super::Tags;
use crate::util::sorted::outer_join;

/// A key and its value.
type Entry = Arc<(String, String)>;

/// A map like [`Tags`]. Every change of a member makes a copy of its tags, because snapshots keep the earlier
/// version. This copy needs one allocation, and comparing it with the original reads only the changed entries.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct SharedTags(
    /// Sorted by key.
    Vec<Entry>,
);

/// Tags of either type, for code that reads both a member's metadata and a follower's copy.
pub trait TagMap: fmt::Debug + Sync {
    /// The value under exactly this key. A tag whose key had to be escaped for the wire is not found by its original
    /// key.
    fn value(&self, key: &str) -> Option<&str>;
}

impl TagMap for Tags {
    fn value(&self, key: &str) -> Option<&str> {
        self.get(key).map(String::as_str)
    }
}

impl TagMap for SharedTags {
    fn value(&self, key: &str) -> Option<&str> {
        self.get(key).map(String::as_str)
    }
}

impl SharedTags {
    /// The value of `key`.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&String> {
        self.position(key).ok().map(|position| &self.0[position].1)
    }

    /// Whether there is a tag with this key.
    #[must_use]
    pub fn contains_key(&self, key: &str) -> bool {
        self.position(key).is_ok()
    }

    /// The number of tags.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no tags.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The keys and values, sorted by key.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&String, &String)> + Clone {
        self.0.iter().map(pair)
    }

    /// Sets a tag. An entry that already has this value stays shared.
    pub fn insert(&mut self, key: String, value: String) {
        match self.position(&key) {
            Ok(position) if self.0[position].1 == value => {}
            Ok(position) => self.0[position] = Arc::new((key, value)),
            Err(position) => {
                // Every member's tags are kept, so they get no spare capacity.
                self.0.reserve_exact(1);
                self.0.insert(position, Arc::new((key, value)));
            }
        }
    }

    /// Removes a tag, if it exists.
    pub fn remove(&mut self, key: &str) {
        if let Ok(position) = self.position(key) {
            self.0.remove(position);
        }
    }

    /// Takes over `tags`, and keeps the entries that they do not change.
    pub(crate) fn replace(&mut self, tags: Tags) {
        let mut old = self.0.iter().peekable();
        let entries = tags.into_iter().map(|tag| {
            // Both maps are sorted by key, so the old entries before this key are not needed any more.
            while old.next_if(|entry| entry.0 < tag.0).is_some() {}
            let kept = old.next_if(|entry| ***entry == tag);
            kept.map_or_else(|| Arc::new(tag), Arc::clone)
        });
        self.0 = entries.collect();
    }

    /// The entries that differ, each as `[old, new]`. A side that lacks the key is `None`.
    pub(crate) fn differences<'a>(
        &'a self,
        new: &'a Self,
    ) -> impl Iterator<Item = [Option<(&'a String, &'a String)>; 2]> {
        let by_key = |old: &&Entry, new: &&Entry| match Arc::ptr_eq(old, new) {
            true => Ordering::Equal,
            false => old.0.cmp(&new.0),
        };
        // Shared entries cost little here too, because `!=` on an `Arc` compares the pointers first.
        outer_join(&self.0, &new.0, by_key)
            .filter(|[old, new]| old != new)
            .map(|entries| entries.map(|entry| entry.map(pair)))
    }

    fn position(&self, key: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|entry| entry.0.as_str().cmp(key))
    }
}

fn pair(entry: &Entry) -> (&String, &String) {
    (&entry.0, &entry.1)
}

impl From<Tags> for SharedTags {
    fn from(tags: Tags) -> Self {
        SharedTags(tags.into_iter().map(Arc::new).collect())
    }
}

impl From<&SharedTags> for Tags {
    fn from(shared: &SharedTags) -> Self {
        let mut tags = Tags::new();
        tags.extend(shared.0.iter().map(|entry| (**entry).clone()));
        tags
    }
}

impl FromIterator<(String, String)> for SharedTags {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(entries: I) -> Self {
        let mut tags = Tags::new();
        tags.extend(entries);
        tags.into()
    }
}

impl Extend<(String, String)> for SharedTags {
    fn extend<I: IntoIterator<Item = (String, String)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl Index<&str> for SharedTags {
    type Output = String;

    fn index(&self, key: &str) -> &String {
        self.get(key).expect("no tag has this key")
    }
}

impl fmt::Debug for SharedTags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn tags() -> impl Strategy<Value = Tags> {
        prop::collection::btree_map("[a-e]", "[xy]?", 0..5)
    }

    fn unshared(old: &SharedTags, new: &SharedTags) -> usize {
        let pairs = old.0.iter().zip(&new.0);
        pairs.filter(|(old, new)| !Arc::ptr_eq(old, new)).count()
    }

    #[test]
    fn a_change_among_thousands_of_tags_allocates_one_entry() {
        let mut tags = Tags::from_iter((0..4000).map(|n| (n.to_string(), "old".into())));
        let old = SharedTags::from(tags.clone());

        let mut set = old.clone();
        set.insert("7".into(), "new".into());
        set.insert("8".into(), "old".into());
        assert_eq!(unshared(&old, &set), 1);

        let mut replaced = old.clone();
        tags.insert("7".into(), "new".into());
        replaced.replace(tags);
        assert_eq!(unshared(&old, &replaced), 1);
    }

    proptest! {
        /// The order decides merges, so it must be that of every release.
        #[test]
        fn shared_tags_behave_like_plain_ones(old in tags(), new in tags()) {
            let shared_old = SharedTags::from(old.clone());
            let mut shared_new = shared_old.clone();
            shared_new.replace(new.clone());
            prop_assert_eq!(&Tags::from(&shared_new), &new);
            prop_assert_eq!(shared_old.cmp(&shared_new), old.cmp(&new));

            let mut patched = shared_old.clone();
            for entries in shared_old.differences(&shared_new) {
                prop_assert_ne!(entries[0], entries[1]);
                match entries {
                    [_, Some((key, value))] => patched.insert(key.clone(), value.clone()),
                    [old, None] => patched.remove(old.unwrap().0),
                }
            }
            prop_assert_eq!(patched, shared_new);
        }
    }
}
