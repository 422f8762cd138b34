//! Writes an entry of the event log and its deliveries in one transaction.
//!
//! A *delivery* is a row of the table `call`, which queues the entry for one *target*, a handler or webhook.

use std::sync::Arc;

use rusqlite::Transaction;

use super::inbox::Shared;
use crate::member::SharedTags;
use crate::node::{Kept, LogEntry, Logged, Snapshot};
use crate::store::outbox::{Payload, Subject, Target};
use crate::store::tables::clock::Reading;
use crate::store::tables::{call_rows, event_rows, winner_rows};

/// Entries read from the log per page.
const PAGE: usize = 4096;

/// Writes log entries within one transaction.
#[derive(Clone)]
pub(super) struct Journal<'a> {
    pub(crate) transaction: &'a Transaction<'a>,
    /// The configured handlers and webhooks.
    pub(crate) targets: &'a [Target],
    /// The store's clock at the start of the transaction.
    pub(crate) now: Reading,
    /// The member table, used to look up tags.
    snapshot: Arc<Snapshot>,
    shared: &'a Shared,
    /// The id up to which deliveries have been queued. A database that was rebuilt after damage gets the in-memory log
    /// again, and those entries must not be delivered twice.
    queued_upto: u64,
    /// Whether the database holds entries that the in-memory log has dropped. It does so only if it has a size limit of
    /// its own. If not, the frequent *routine* entries (`member-updated` and `service-health`) are not stored.
    has_history: bool,
}

impl<'a> Journal<'a> {
    pub(crate) fn new(
        transaction: &'a Transaction<'a>,
        targets: &'a [Target],
        kept: &Kept,
        shared: &'a Shared,
    ) -> Self {
        let queued_upto = shared.progress().told;
        Journal {
            transaction,
            targets,
            now: shared.clock.now(),
            snapshot: kept.snapshot.load_full(),
            shared,
            queued_upto,
            has_history: shared.retention().bytes.is_some(),
        }
    }

    /// Writes the entries of the node's in-memory log that follow the id `written`, and returns the last id.
    pub(super) fn catch_up(&self, kept: &Kept, mut written: u64) -> rusqlite::Result<u64> {
        loop {
            let page = kept.events.read(written, PAGE);
            for entry in &page.entries {
                self.log(entry)?;
            }
            written = page.next;
            if page.entries.is_empty() {
                return Ok(written);
            }
        }
    }

    /// Writes one entry. Every entry passes through here, in log order.
    pub(crate) fn log(&self, entry: &LogEntry) -> rusqlite::Result<()> {
        if self.has_history || !entry.what.is_routine() {
            event_rows::log(self.transaction, entry, self.now)?;
            // An event with an idempotency key is recorded as that key's holder. Routine entries have no key.
            winner_rows::write(self.transaction, entry, self.now)?;
        }
        if self.targets.is_empty() || entry.id <= self.queued_upto {
            return Ok(());
        }
        self.queue_deliveries(entry)
    }

    /// Queues a delivery of `entry` to each target whose filter matches.
    fn queue_deliveries(&self, entry: &LogEntry) -> rusqlite::Result<()> {
        let subject = self.subject(&entry.what);
        let matching = self.targets.iter();
        let mut matching = matching
            .filter(|target| target.filter.takes(&subject))
            .peekable();
        if matching.peek().is_none() {
            return Ok(());
        }
        let tags = self.tags(entry.what.member().as_str());
        let payload = Payload::new(entry, &self.snapshot, tags);
        for target in matching {
            let body = payload
                .body_for(&target.name)
                .map_err(|error| rusqlite::Error::ToSqlConversionFailure(error.into()))?;
            call_rows::write(self.transaction, target, (entry.id, &body), entry.time)?;
        }
        // Waking the delivery tasks before the commit is safe. They read through the writer, which answers them only
        // after this transaction.
        self.shared.wake_callers();
        Ok(())
    }

    /// The properties of an entry that a target's filter examines.
    fn subject<'b>(&'b self, what: &'b Logged) -> Subject<'b> {
        Subject {
            tags: self.tags(what.member().as_str()).map(|tags| tags as _),
            ..Subject::of(what)
        }
    }

    fn tags(&self, member: &str) -> Option<&SharedTags> {
        let metadata = self.snapshot.member(member)?.metadata.as_ref()?;
        Some(&metadata.tags)
    }
}
