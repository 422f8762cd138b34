//! A sorted map whose copies share their unchanged entries.
//!
//! The entries are kept in chunks. A copy shares all chunks, and a change copies the pointers of one. The differences
//! between two copies are therefore found without visiting the other chunks.

use std::borrow::Borrow;
use std::sync::Arc;

use crate::util::sorted::outer_join;

/// The bounds of a chunk's length. Longer chunks make each change copy more entry pointers, and shorter ones lengthen
/// the list of chunks. A map's only chunk may be shorter than the minimum, but is never empty.
const CHUNK_MIN: usize = 16;
const CHUNK_MAX: usize = 64;

type Chunk<K, V> = Arc<Vec<Arc<(K, V)>>>;

#[derive(Clone)]
pub(crate) struct SharedMap<K, V> {
    chunks: Arc<Vec<Chunk<K, V>>>,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        SharedMap {
            chunks: Arc::default(),
        }
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// The chunk that `key` belongs in, and the result of a binary search there.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let after = self
            .chunks
            .partition_point(|chunk| chunk[0].0.borrow() <= key);
        let index = after.saturating_sub(1);
        let position = match self.chunks.get(index) {
            Some(chunk) => chunk.binary_search_by(|entry| Q::cmp(entry.0.borrow(), key)),
            None => Err(0),
        };
        (index, position)
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (index, position) = self.find(key);
        let position = position.ok()?;
        Some(&self.chunks[index][position].1)
    }

    pub(crate) fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (index, position) = self.find(key);
        let position = position.ok()?;
        Some(&mut Arc::make_mut(&mut self.chunk_mut(index)[position]).1)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        let (index, position) = self.find(&key);
        let entry = Arc::new((key, value));
        match position {
            Ok(position) => self.chunk_mut(index)[position] = entry,
            Err(_) if self.chunks.is_empty() => self.chunks = Arc::new(vec![Arc::new(vec![entry])]),
            Err(position) => {
                self.chunk_mut(index).insert(position, entry);
                self.rebalance(index);
            }
        }
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        if let (index, Ok(position)) = self.find(key) {
            self.chunk_mut(index).remove(position);
            self.rebalance(index);
        }
    }

    fn chunk_mut(&mut self, index: usize) -> &mut Vec<Arc<(K, V)>> {
        Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[index])
    }

    /// Restores the bounds of the chunk at `index`: merges a short one with a neighbour, and splits a long one.
    fn rebalance(&mut self, mut index: usize) {
        let chunks = Arc::make_mut(&mut self.chunks);
        if chunks[index].len() < CHUNK_MIN && chunks.len() > 1 {
            index = index.saturating_sub(1);
            let next = chunks.remove(index + 1);
            Arc::make_mut(&mut chunks[index]).extend_from_slice(&next);
        }

        let length = chunks[index].len();
        if length == 0 {
            chunks.clear();
        } else if length > CHUNK_MAX {
            let rest = Arc::make_mut(&mut chunks[index]).split_off(length / 2);
            chunks.insert(index + 1, Arc::new(rest));
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        let entries = self.chunks.iter().flat_map(|chunk| chunk.iter());
        entries.map(|entry| (&entry.0, &entry.1))
    }

    /// The keys that are not below `first`.
    pub(crate) fn keys_from<'a>(
        &'a self,
        first: &K,
    ) -> impl Iterator<Item = &'a K> + use<'a, K, V> {
        let (index, Ok(position) | Err(position)) = self.find(first);
        let entries = self.chunks[index..].iter().flat_map(|chunk| chunk.iter());
        entries.skip(position).map(|entry| &entry.0)
    }

    /// The keys that have been written in either map since one was copied from the other, each with its value in
    /// `old` and here. The two values may be equal.
    pub(crate) fn changes_since<'a>(
        &'a self,
        old: &'a Self,
    ) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
        // Shared chunks are skipped. The entries of the others are pooled before they are compared, because a split or
        // a merge may have moved them between chunks.
        let mut old_entries = Vec::new();
        let mut new_entries = Vec::new();
        let chunks = outer_join(old.chunks.iter(), self.chunks.iter(), |old, new| {
            old[0].0.cmp(&new[0].0)
        });
        for [old, new] in chunks.filter(is_unshared) {
            old_entries.extend(old.into_iter().flat_map(|chunk| chunk.iter()));
            new_entries.extend(new.into_iter().flat_map(|chunk| chunk.iter()));
        }

        let entries = outer_join(old_entries, new_entries, |old, new| old.0.cmp(&new.0));
        entries.filter(is_unshared).filter_map(|[old, new]| {
            let key = &old.or(new)?.0;
            Some((key, old.map(|entry| &entry.1), new.map(|entry| &entry.1)))
        })
    }
}

fn is_unshared<T>(pair: &[Option<&Arc<T>>; 2]) -> bool {
    !matches!(pair, [Some(old), Some(new)] if Arc::ptr_eq(old, new))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn it_matches_a_plain_map_and_a_change_copies_few_chunks() {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
        let mut map = SharedMap::<u32, u32>::default();
        let mut plain = BTreeMap::new();

        // It grows, is emptied and grows again.
        for step in 0..6000 {
            let old = map.clone();
            let mut key = rng.random_range(0..600);
            let before = if (1500..4500).contains(&step) && step % 4 != 0 {
                key = plain.range(key..).next().map_or(key, |(key, _)| *key);
                map.remove(&key);
                plain.remove(&key)
            } else {
                match map.get_mut(&key) {
                    Some(value) => *value = step,
                    None => map.insert(key, step),
                }
                plain.insert(key, step)
            };

            let after = plain.get(&key);
            let expected = before
                .as_ref()
                .or(after)
                .map(|_| (&key, before.as_ref(), after));
            assert!(map.changes_since(&old).eq(expected));
            assert!(map.iter().eq(&plain));
            assert!(
                map.keys_from(&key)
                    .eq(plain.range(key..).map(|(key, _)| key))
            );

            let copied = map
                .chunks
                .iter()
                .filter(|chunk| Arc::strong_count(chunk) == 1);
            assert!(copied.count() <= 2);
            assert!(map.chunks.len() <= 1 + plain.len() / CHUNK_MIN);
        }
    }
}
