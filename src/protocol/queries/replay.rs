//! Recognises queries that this node has already received, however late a duplicate arrives.

use std::collections::BTreeSet;

use crate::member::{Generation, NameHash, QUERY_TIMEOUT_MAX};
use crate::protocol::context::Context;
use crate::time::Instant;
use crate::util::sorted::SortedMap;
use crate::wire::QueryHeader;

/// The number of ids remembered per origin, the member that sends a query. All lower ids count as received, so this
/// must well exceed the number of queries that an origin has open at once.
const WINDOW: usize = 256;

#[derive(Clone, Default, Debug)]
struct Window {
    ids: BTreeSet<(Generation, u64)>,
    used_at: Instant,
}

/// The highest query ids of each origin.
#[derive(Clone, Default, Debug)]
pub struct ReplayFilter(SortedMap<NameHash, Window>);

impl ReplayFilter {
    /// Records a query and returns whether it is certainly new.
    pub fn insert(&mut self, cx: &Context, header: &QueryHeader) -> bool {
        if !self.0.contains_key(&header.origin.member) {
            // Before adding an origin, drop those that are no longer members. One that may still be retrying is kept,
            // because this node clears its member table after a long suspension.
            self.0.retain(|&origin, window| {
                cx.table.get(origin).is_some() || cx.now.since(window.used_at) <= QUERY_TIMEOUT_MAX
            });
        }
        let window = self
            .0
            .get_or_insert_with(header.origin.member, Window::default);
        window.used_at = cx.now;
        let id = (header.origin.generation, header.id);
        // A full window drops its lowest id. If that is the new one, the query is too old to tell from a duplicate.
        window.ids.insert(id) && (window.ids.len() <= WINDOW || window.ids.pop_first() != Some(id))
    }
}
