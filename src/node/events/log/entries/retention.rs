//! Lets a persistent store evict entries from memory.

use crate::node::events::log::{EventLog, Logged};

impl EventLog {
    /// Whether any entry after `id` meets `condition`, which runs with the log locked.
    pub(crate) fn any_after(&self, id: u64, condition: impl Fn(&Logged) -> bool) -> bool {
        self.ring()
            .entries
            .after(id)
            .any(|entry| condition(&entry.what))
    }

    /// Evicts the routine entries up to the id `last`, except for the newest `keep`.
    pub(crate) fn trim(&self, keep: usize, last: u64) {
        self.ring().entries.trim(keep, last);
    }
}
