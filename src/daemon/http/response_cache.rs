//! Caches encoded responses for as long as their snapshot is current.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use axum::body::Bytes;

use crate::node::Snapshot;

/// The cache is emptied when it would exceed this size.
const BYTES_MAX: usize = 8 << 20;
/// The size charged for each entry in addition to its key and body.
const ENTRY_BYTES: usize = 128;

/// Response bodies by request.
#[derive(Default)]
pub(crate) struct ResponseCache(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    snapshot: Weak<Snapshot>,
    bodies: HashMap<String, Bytes>,
    bytes: usize,
}

impl ResponseCache {
    /// Returns the body for `key`, encoding it if necessary. The lock is not held while encoding,
    /// so an expensive request does not delay the others.
    pub(crate) fn get_or_encode<E>(
        &self,
        snapshot: &Arc<Snapshot>,
        key: &str,
        encode: impl FnOnce() -> Result<Bytes, E>,
    ) -> Result<Bytes, E> {
        if let Some(body) = self.entries(snapshot).bodies.get(key) {
            return Ok(body.clone());
        }
        let body = encode()?;
        let bytes = ENTRY_BYTES + key.len() + body.len();
        if bytes <= BYTES_MAX {
            let mut entries = self.entries(snapshot);
            entries.bytes += bytes;
            if entries.bytes > BYTES_MAX {
                entries.bodies.clear();
                entries.bytes = bytes;
            }
            entries.bodies.insert(key.to_owned(), body.clone());
        }
        Ok(body)
    }

    /// Locks the entries, discarding them if they belong to another snapshot.
    fn entries(&self, snapshot: &Arc<Snapshot>) -> MutexGuard<'_, Entries> {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !std::ptr::eq(entries.snapshot.as_ptr(), Arc::as_ptr(snapshot)) {
            *entries = Entries {
                snapshot: Arc::downgrade(snapshot),
                ..Entries::default()
            };
        }
        entries
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::http::tests::snapshot;

    #[test]
    fn bodies_are_kept_per_snapshot_within_the_size_limit() {
        let cache = ResponseCache::default();
        let [old, new] = [snapshot(), snapshot()].map(Arc::new);
        let get = |snapshot, key, length| {
            let body = cache.get_or_encode(snapshot, key, || Ok::<_, ()>(vec![0; length].into()));
            body.expect("encoded").len()
        };
        assert_eq!(
            [get(&old, "a", 1), get(&old, "b", 2), get(&old, "a", 3)],
            [1, 2, 1]
        );
        assert_eq!(get(&new, "a", 4), 4);
        get(&new, "b", BYTES_MAX / 2);
        get(&new, "c", BYTES_MAX / 2);
        assert_eq!(get(&new, "a", 5), 5, "evicted");
    }
}
