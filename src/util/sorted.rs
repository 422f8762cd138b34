//! Maps and sets as sorted vectors.
//!
//! A node has dozens of small, usually empty collections that it iterates in key order. For these,
//! a vector is smaller and faster than a B-tree, and generates much less code. Insertion and
//! removal are O(n), so use `BTreeMap` for large collections that change often.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::{iter, slice, vec};

/// A map ordered by key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SortedMap<K, V> {
    entries: Vec<(K, V)>,
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        SortedMap::new()
    }
}

impl<K, V> SortedMap<K, V> {
    /// An empty map, which takes no memory.
    #[must_use]
    pub const fn new() -> Self {
        SortedMap {
            entries: Vec::new(),
        }
    }

    /// The number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.entries.clear();
    }

    /// The entries.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> + ExactSizeIterator + Clone {
        self.entries.iter().map(|(key, value)| (key, value))
    }

    /// The entries, with mutable values.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.entries.iter_mut().map(|(key, value)| (&*key, value))
    }

    /// The keys.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + ExactSizeIterator + Clone {
        self.entries.iter().map(|(key, _)| key)
    }

    /// The values.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + ExactSizeIterator + Clone {
        self.entries.iter().map(|(_, value)| value)
    }

    /// Mutable references to the values.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.entries.iter_mut().map(|(_, value)| value)
    }

    /// Keeps only the entries for which `keep` returns true.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.entries.retain_mut(|(key, value)| keep(key, value));
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        self.entries
            .binary_search_by(|(held, _)| held.borrow().cmp(key))
    }

    /// The value of `key`.
    #[must_use]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let index = self.search(key).ok()?;
        Some(&self.entries[index].1)
    }

    /// A mutable reference to the value of `key`.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let index = self.search(key).ok()?;
        Some(&mut self.entries[index].1)
    }

    /// Whether `key` has a value.
    #[must_use]
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.search(key).is_ok()
    }

    /// Inserts a value and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.search(&key) {
            Ok(index) => Some(std::mem::replace(&mut self.entries[index].1, value)),
            Err(index) => {
                self.entries.insert(index, (key, value));
                None
            }
        }
    }

    /// The value of `key`, inserted with `make` if absent.
    pub fn get_or_insert_with(&mut self, key: K, make: impl FnOnce() -> V) -> &mut V {
        let index = match self.search(&key) {
            Ok(index) => index,
            Err(index) => {
                self.entries.insert(index, (key, make()));
                index
            }
        };
        &mut self.entries[index].1
    }

    /// Removes `key`; returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let index = self.search(key).ok()?;
        Some(self.entries.remove(index).1)
    }

    /// Removes the first entry and returns it.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        (!self.is_empty()).then(|| self.entries.remove(0))
    }

    /// The entries whose keys lie in `range`.
    pub fn range(
        &self,
        range: impl RangeBounds<K>,
    ) -> impl DoubleEndedIterator<Item = (&K, &V)> + Clone {
        let (from, to) = self.bounds(&range);
        self.entries[from..to]
            .iter()
            .map(|(key, value)| (key, value))
    }

    /// The start and end indexes of `range`.
    fn bounds(&self, range: &impl RangeBounds<K>) -> (usize, usize) {
        let before = |key: &K| self.search(key).unwrap_or_else(|index| index);
        let after = |key: &K| {
            self.search(key)
                .map_or_else(|index| index, |index| index + 1)
        };
        let from = match range.start_bound() {
            Bound::Included(key) => before(key),
            Bound::Excluded(key) => after(key),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(key) => after(key),
            Bound::Excluded(key) => before(key),
            Bound::Unbounded => self.len(),
        };
        // A reversed range is empty.
        (from, to.max(from))
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = vec::IntoIter<(K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.into_iter()
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = iter::Map<slice::Iter<'a, (K, V)>, fn(&'a (K, V)) -> (&'a K, &'a V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.iter().map(|(key, value)| (key, value))
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = SortedMap::new();
        map.extend(entries);
        map
    }
}

/// An ordered set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SortedSet<K> {
    keys: Vec<K>,
}

impl<K> Default for SortedSet<K> {
    fn default() -> Self {
        SortedSet::new()
    }
}

impl<K> SortedSet<K> {
    /// An empty set, which takes no memory.
    #[must_use]
    pub const fn new() -> Self {
        SortedSet { keys: Vec::new() }
    }

    /// The number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether there are no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The keys.
    pub fn iter(&self) -> slice::Iter<'_, K> {
        self.keys.iter()
    }

    /// Keeps only the entries for which `keep` returns true.
    pub fn retain(&mut self, keep: impl FnMut(&K) -> bool) {
        self.keys.retain(keep);
    }
}

impl<K: Ord> SortedSet<K> {
    /// Whether it has `key`.
    #[must_use]
    pub fn contains(&self, key: &K) -> bool {
        self.keys.binary_search(key).is_ok()
    }

    /// Adds `key`; false if it was there.
    pub fn insert(&mut self, key: K) -> bool {
        let index = self.keys.binary_search(&key);
        if let Err(index) = index {
            self.keys.insert(index, key);
        }
        index.is_err()
    }

    /// Removes `key`; false if it was not there.
    pub fn remove(&mut self, key: &K) -> bool {
        let index = self.keys.binary_search(key);
        if let Ok(index) = index {
            self.keys.remove(index);
        }
        index.is_ok()
    }
}

impl<K> IntoIterator for SortedSet<K> {
    type Item = K;
    type IntoIter = vec::IntoIter<K>;

    fn into_iter(self) -> Self::IntoIter {
        self.keys.into_iter()
    }
}

impl<'a, K> IntoIterator for &'a SortedSet<K> {
    type Item = &'a K;
    type IntoIter = slice::Iter<'a, K>;

    fn into_iter(self) -> Self::IntoIter {
        self.keys.iter()
    }
}

impl<K: Ord> Extend<K> for SortedSet<K> {
    fn extend<I: IntoIterator<Item = K>>(&mut self, keys: I) {
        for key in keys {
            self.insert(key);
        }
    }
}

impl<K: Ord> FromIterator<K> for SortedSet<K> {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> Self {
        let mut set = SortedSet::new();
        set.extend(keys);
        set
    }
}

/// Pairs the items of two sequences that are sorted by `order`. An item that only one of them has is
/// paired with `None`.
pub(crate) fn outer_join<I: IntoIterator>(
    left: I,
    right: I,
    order: impl Fn(&I::Item, &I::Item) -> std::cmp::Ordering,
) -> impl Iterator<Item = [Option<I::Item>; 2]> {
    let (mut left, mut right) = (left.into_iter().peekable(), right.into_iter().peekable());
    iter::from_fn(move || {
        // Take the lesser item, or both if they are equal. Once one side has ended, `heads` is `None`.
        let heads = left.peek().zip(right.peek()).map(|(a, b)| order(a, b));
        let pair = [
            left.next_if(|_| heads.is_none_or(|ordering| ordering.is_le())),
            right.next_if(|_| heads.is_none_or(|ordering| ordering.is_ge())),
        ];
        pair.iter().any(Option::is_some).then_some(pair)
    })
}

/// The keys whose entries differ, each with its value in `new`.
pub(crate) fn differing<'a, T: PartialEq>(
    old: &'a BTreeMap<String, T>,
    new: &'a BTreeMap<String, T>,
) -> impl Iterator<Item = (&'a String, Option<&'a T>)> {
    outer_join(old, new, |old, new| old.0.cmp(new.0))
        .filter(|[old, new]| old != new)
        .filter_map(|[old, new]| Some((old.or(new)?.0, new.map(|(_, value)| value))))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn map_behaves_like_btree_map(steps in prop::collection::vec((0..4u8, 0..24u8), 0..64)) {
            let mut map = SortedMap::new();
            let mut tree = BTreeMap::new();
            for (nth, (action, key)) in steps.into_iter().enumerate() {
                match action {
                    0 => prop_assert_eq!(map.insert(key, nth), tree.insert(key, nth)),
                    1 => prop_assert_eq!(map.remove(&key), tree.remove(&key)),
                    2 => {
                        let made = map.get_or_insert_with(key, || nth);
                        prop_assert_eq!(made, tree.entry(key).or_insert(nth));
                    }
                    _ => {
                        map.retain(|held, _| held % 3 != key % 3);
                        tree.retain(|held, _| held % 3 != key % 3);
                    }
                }
                prop_assert!(map.iter().eq(&tree));
                prop_assert_eq!(map.get(&key), tree.get(&key));
                prop_assert!(map.range(..key).eq(tree.range(..key)));
                prop_assert!(map.range(..=key).eq(tree.range(..=key)));
                prop_assert!(map.range(key..).eq(tree.range(key..)));
                let behind = (Bound::Excluded(key), Bound::Unbounded);
                prop_assert!(map.range(behind).eq(tree.range(behind)));
            }
        }

        #[test]
        fn set_behaves_like_btree_set(steps in prop::collection::vec((0..3u8, 0..24u8), 0..64)) {
            let mut set = SortedSet::new();
            let mut tree = BTreeSet::new();
            for (action, key) in steps {
                match action {
                    0 => prop_assert_eq!(set.insert(key), tree.insert(key)),
                    1 => prop_assert_eq!(set.remove(&key), tree.remove(&key)),
                    _ => {
                        set.retain(|held| held % 3 != key % 3);
                        tree.retain(|held| held % 3 != key % 3);
                    }
                }
                prop_assert!(set.iter().eq(&tree));
                prop_assert_eq!(set.contains(&key), tree.contains(&key));
            }
        }
    }
}
