//! Remembers the result of each catalog query and the index at which it last changed.
//!
//! A result is rendered again only after its scope has changed, and once for all equal queries. If
//! it comes out the same, it keeps its index, so the clients that hold that index stay blocked.
//! Forgetting a result is safe: the query then gets the index of its scope, which is no lower.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use axum::body::Bytes;

use crate::member::keyed_hash;

/// The bodies are dropped when they would exceed this size. Their indexes are kept.
const BODY_BYTES_MAX: usize = 8 << 20;
/// The entries that were not used while this many bytes of new ones were added are dropped.
const ENTRY_BYTES_MAX: usize = 2 << 20;
/// The size charged for each entry in addition to its key.
const ENTRY_BYTES: usize = 192;
/// Domain separator for the keyed hash.
const BODY_HASH_DOMAIN: u64 = 0x636f_6e73;

/// Results by query.
#[derive(Default)]
pub(crate) struct ResponseCache {
    entries: Mutex<Entries>,
    body_bytes: Arc<AtomicUsize>,
}

#[derive(Default)]
struct Entries {
    /// Each entry, and whether it was requested since the last sweep.
    by_key: HashMap<String, (Entry, bool)>,
    /// The bytes added since the last sweep.
    added: usize,
}

/// The result of one query. Equal queries wait for its lock while one of them renders it.
pub(crate) type Entry = Arc<tokio::sync::Mutex<Rendered>>;

/// The latest rendering of a query.
#[derive(Default)]
pub(crate) struct Rendered {
    /// The index of the result's last change.
    index: u64,
    /// The index of the scope when it was rendered.
    scope_index: u64,
    hash: Option<u64>,
    body: Option<CountedBody>,
}

/// A body that counts towards a total while it exists.
struct CountedBody(Bytes, Arc<AtomicUsize>);

impl Drop for CountedBody {
    fn drop(&mut self) {
        self.1.fetch_sub(self.0.len(), Ordering::Relaxed);
    }
}

impl ResponseCache {
    /// The entry for `key`. It stays in the cache at least while the caller holds it.
    pub(crate) fn entry(&self, key: &str) -> Entry {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((entry, used)) = entries.by_key.get_mut(key) {
            *used = true;
            return Arc::clone(entry);
        }
        entries.added += ENTRY_BYTES + key.len();
        if entries.added > ENTRY_BYTES_MAX {
            entries.sweep();
        }
        let entry = Entry::default();
        entries
            .by_key
            .insert(key.to_owned(), (Arc::clone(&entry), true));
        entry
    }

    /// Returns the index and body of a result whose scope has `scope_index`, which must never
    /// decrease for one entry.
    pub(crate) fn refresh<E>(
        &self,
        rendered: &mut Rendered,
        scope_index: u64,
        render: impl FnOnce() -> Result<Bytes, E>,
    ) -> Result<(u64, Bytes), E> {
        if let Some(body) = rendered
            .body
            .as_ref()
            .filter(|_| rendered.scope_index == scope_index)
        {
            return Ok((rendered.index, body.0.clone()));
        }
        rendered.body = None;
        let body = render()?;
        let hash = Some(hash(&body));
        let index = if hash == rendered.hash {
            rendered.index
        } else {
            scope_index
        };
        *rendered = Rendered {
            index,
            scope_index,
            hash,
            body: Some(self.count(body.clone())),
        };
        Ok((index, body))
    }

    /// Accounts for `body`, and drops the other bodies if there is no room for it.
    fn count(&self, body: Bytes) -> CountedBody {
        if self.body_bytes.fetch_add(body.len(), Ordering::Relaxed) + body.len() > BODY_BYTES_MAX {
            let entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
            for (entry, _) in entries.by_key.values() {
                if let Ok(mut rendered) = entry.try_lock() {
                    rendered.body = None;
                }
            }
        }
        CountedBody(body, Arc::clone(&self.body_bytes))
    }
}

impl Entries {
    /// Keeps the entries that are held, and a bounded amount of recently requested ones.
    fn sweep(&mut self) {
        let mut room = ENTRY_BYTES_MAX;
        self.added = 0;
        self.by_key.retain(|key, (entry, used)| {
            if Arc::strong_count(entry) > 1 {
                return true;
            }
            if *used {
                room = room.saturating_sub(ENTRY_BYTES + key.len());
            }
            std::mem::take(used) && room > 0
        });
    }
}

pub(crate) fn hash(body: &[u8]) -> u64 {
    keyed_hash(BODY_HASH_DOMAIN, body)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The index and length of the result, if rendering gives `length` bytes.
    fn get(cache: &ResponseCache, key: &str, scope_index: u64, length: usize) -> (u64, usize) {
        let entry = cache.entry(key);
        let render = || Ok::<_, ()>(vec![0; length].into());
        let (index, body) = cache
            .refresh(&mut entry.try_lock().unwrap(), scope_index, render)
            .unwrap();
        (index, body.len())
    }

    #[test]
    fn a_result_is_rendered_once_per_change_and_keeps_its_index_while_it_is_equal() {
        let cache = ResponseCache::default();
        assert_eq!(get(&cache, "a", 1, 1), (1, 1));
        assert_eq!(get(&cache, "b", 1, 2), (1, 2));
        assert_eq!(get(&cache, "a", 1, 9), (1, 1), "it is not rendered again");
        assert_eq!(get(&cache, "a", 2, 1), (1, 1));
        assert_eq!(get(&cache, "a", 3, 4), (3, 4));
    }

    #[test]
    fn memory_is_bounded_and_held_entries_keep_their_index() {
        let cache = ResponseCache::default();
        let _held = cache.entry("held");
        get(&cache, "held", 1, 1);
        get(&cache, "idle", 1, 1);
        for number in 0..4 * ENTRY_BYTES_MAX / 1024 {
            get(&cache, &format!("{number:01024}"), 1, 4096);
            assert!(cache.body_bytes.load(Ordering::Relaxed) <= BODY_BYTES_MAX);
            assert!(cache.entries.lock().unwrap().by_key.len() <= 2 * ENTRY_BYTES_MAX / 1024);
        }
        assert_eq!(get(&cache, "held", 2, 1), (1, 1));
        assert_eq!(get(&cache, "idle", 2, 1), (2, 1));
    }
}
