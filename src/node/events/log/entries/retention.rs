//! Lets a persistent store evict entries from memory and find out which are missing there.

use std::ops::Range;

use crate::node::events::log::{EVENTS_MAX, EventLog, Logged};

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

    /// Whether all of `ids` are known to be evicted routine entries.
    pub(crate) fn was_trimmed(&self, ids: &Range<u64>) -> bool {
        let trimmed = &self.ring().entries.trimmed;
        let run = trimmed.get(trimmed.partition_point(|run| run.end < ids.end));
        run.is_some_and(|run| run.start <= ids.start)
    }

    /// The id from which on nothing has been evicted.
    pub(crate) fn complete_from(&self) -> u64 {
        self.trimmed_below().max(self.oldest())
    }

    /// The id below which routine entries may be missing.
    fn trimmed_below(&self) -> u64 {
        let entries = &self.ring().entries;
        match entries.routine.front() {
            // A store restores only as many as fit.
            Some(oldest) if entries.routine.len() == EVENTS_MAX => oldest.id,
            _ => entries.trimmed.back().map_or(0, |run| run.end),
        }
    }
}
