//! The entries that a log holds in memory, and their limits.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use super::{EVENT_BYTES_MAX, EVENTS_MAX, LogEntry, Logged};
use crate::protocol::Renumbering;

/// Two queues sorted by id. [Routine](Logged::is_routine) entries, the frequent changes of metadata and health, have
/// their own, so that they never evict the others.
#[derive(Debug, Default)]
pub(super) struct Entries {
    main: VecDeque<Arc<LogEntry>>,
    routine: VecDeque<Arc<LogEntry>>,
    /// Total payload size of `main`.
    bytes: usize,
    /// The runs of consecutive ids that were evicted from `routine`, in order. A reader that finds ids missing learns
    /// from them whether to ask the persistent store, or whether the entries are lost.
    trimmed: VecDeque<Range<u64>>,
}

impl Entries {
    pub(super) fn push(&mut self, entry: LogEntry) {
        if entry.what.is_routine() {
            // Make room for one entry, whatever the id of the oldest.
            self.trim(EVENTS_MAX - 1, u64::MAX);
            self.routine.push_back(Arc::new(entry));
            return;
        }
        self.bytes += entry.what.payload_bytes();
        self.main.push_back(Arc::new(entry));
        while self.main.len() > EVENTS_MAX || self.bytes > EVENT_BYTES_MAX {
            self.drop_oldest();
        }
    }

    /// Evicts the routine entries up to the id `last`, except for the newest `keep`.
    pub(super) fn trim(&mut self, keep: usize, last: u64) {
        while self.routine.len() > keep
            && let Some(id) = self.routine.front().map(|entry| entry.id)
            && id <= last
        {
            self.routine.pop_front();
            match self.trimmed.back_mut() {
                Some(run) if run.end == id => run.end += 1,
                _ => self.trimmed.push_back(id..id + 1),
            }
        }
    }

    /// Gives this node's events their new generation and sequence number, after it has reused sequence numbers.
    pub(super) fn renumber(&mut self, renumbering: &Renumbering) {
        for entry in &mut self.main {
            if let Logged::User(event) = &mut Arc::make_mut(entry).what
                && let Some(new) = renumbering.apply(&event.event_ref())
            {
                let event = Arc::make_mut(event);
                (event.generation, event.sequence) = (new.generation, new.sequence);
            }
        }
    }

    /// Evicts the oldest entry, whichever queue holds it.
    pub(super) fn drop_oldest(&mut self) {
        let Some(oldest) = self.oldest().cloned() else {
            return;
        };
        if oldest.what.is_routine() {
            return self.trim(0, oldest.id);
        }
        self.main.pop_front();
        self.bytes -= oldest.what.payload_bytes();
        // The runs before the evicted entry now lie outside the log.
        let earlier = self.trimmed.partition_point(|run| run.start < oldest.id);
        self.trimmed.drain(..earlier);
    }

    pub(super) fn oldest(&self) -> Option<&Arc<LogEntry>> {
        let fronts = self.main.front().into_iter().chain(self.routine.front());
        fronts.min_by_key(|entry| entry.id)
    }

    /// The entries after `id`, in order.
    pub(super) fn after(&self, id: u64) -> impl Iterator<Item = &Arc<LogEntry>> {
        // The two queues are merged by id.
        let [mut main, mut routine] = [&self.main, &self.routine].map(|queue| {
            let start = queue.partition_point(|entry| entry.id <= id);
            queue.range(start..).peekable()
        });
        std::iter::from_fn(move || {
            main.next_if(|entry| routine.peek().is_none_or(|other| entry.id < other.id))
                .or_else(|| routine.next())
        })
    }
}

/// Tells a reader of a persistent store which entries are missing from memory.
impl super::EventLog {
    /// Whether all of `ids` are known to be evicted routine entries.
    pub(crate) fn was_trimmed(&self, ids: &Range<u64>) -> bool {
        let trimmed = &self.ring().entries.trimmed;
        // Runs are sorted and never touch, so only the first that reaches the end of `ids` can contain them all.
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
            // A store restores only as many routine entries as fit, so older ones may be missing from a full queue
            // although none was trimmed here.
            Some(oldest) if entries.routine.len() == EVENTS_MAX => oldest.id,
            _ => entries.trimmed.back().map_or(0, |run| run.end),
        }
    }
}
