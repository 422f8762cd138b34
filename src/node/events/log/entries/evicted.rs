//! Tells a reader of a persistent store which entries are missing from memory.

use std::ops::Range;

use crate::node::events::log::{EVENTS_MAX, EventLog};

impl EventLog {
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
