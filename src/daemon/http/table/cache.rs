//! Caches encoded member tables, so that each is serialized once per snapshot and filter.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use axum::body::Bytes;

use super::filter::Filter;
use crate::api;
use crate::daemon::services::View;
use crate::node::Snapshot;

/// Maximum cached filters. Further ones are encoded on every request.
const FILTERS_MAX: usize = 32;
/// Larger bodies are not cached, to bound memory use.
const BODY_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The encoded tables of the most recently requested snapshot.
#[derive(Default)]
pub(crate) struct TableCache(Mutex<Held>);

#[derive(Default)]
struct Held {
    snapshot: Weak<Snapshot>,
    bodies: Vec<(Filter, Bytes)>,
}

impl TableCache {
    /// Returns the filtered table as JSON. The snapshot's `view` speeds up a service filter.
    pub(crate) fn body(
        &self,
        snapshot: &Arc<Snapshot>,
        view: Option<&View>,
        filter: Filter,
    ) -> Result<Bytes, serde_json::Error> {
        // Hold the lock while encoding, so that concurrent readers reuse the result.
        let mut held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !std::ptr::eq(held.snapshot.as_ptr(), Arc::as_ptr(snapshot)) {
            held.snapshot = Arc::downgrade(snapshot);
            held.bodies.clear();
        }
        if let Some((_, body)) = held.bodies.iter().find(|(known, _)| *known == filter) {
            return Ok(body.clone());
        }
        let table = match view {
            Some(view) => api::Table::new(snapshot, filter.select(view).map(|(member, ..)| member)),
            None => api::Table::new(
                snapshot,
                snapshot.members.iter().filter(|it| filter.matches(it)),
            ),
        };
        let body = Bytes::from(serde_json::to_vec(&table)?);
        if held.bodies.len() < FILTERS_MAX && body.len() <= BODY_BYTES_MAX {
            held.bodies.push((filter, body.clone()));
        }
        Ok(body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::http::extract::query::Parameters;
    use crate::daemon::http::tests::snapshot;

    fn filter(query: &str) -> Filter {
        let uri = format!("/?{query}").parse().expect("a URI");
        let query = Parameters::of(&uri).unwrap_or_else(|_| panic!("no query"));
        Filter::from_query(&query).unwrap_or_else(|_| panic!("no filter"))
    }

    #[test]
    fn a_body_is_encoded_once_for_each_filter_and_snapshot() {
        let tables = TableCache::default();
        let first = Arc::new(snapshot());
        let get = |snapshot: &Arc<Snapshot>, query: &str| {
            tables
                .body(snapshot, None, filter(query))
                .expect("it is JSON")
        };
        let all = get(&first, "");
        assert_eq!(all.as_ptr(), get(&first, "").as_ptr(), "shared");
        let alive = get(&first, "status=alive");
        assert_ne!(alive, all);
        assert_eq!(alive.as_ptr(), get(&first, "status=alive").as_ptr());
        let mut next = snapshot();
        next.members[1].status = crate::member::Status::Dead;
        let next = Arc::new(next);
        assert_ne!(get(&next, ""), all, "another snapshot");
        assert_eq!(get(&first, ""), all, "who read the older one gets it");
        for number in 0..2 * FILTERS_MAX {
            let name = format!("name=x{number}");
            assert!(!get(&first, &name).is_empty());
        }
        assert_eq!(tables.0.lock().expect("no panic").bodies.len(), FILTERS_MAX);
    }
}
