//! Undoes in-doubt commits. A commit that reported an error may still have reached the disk.
//! Clients were told that it failed, so its rows are deleted before the next write.

use std::sync::Arc;

use rusqlite::Transaction;

use super::batch::Work;
use crate::member::UserEvent;
use crate::store::idempotency::Keyed;
use crate::store::tables::{call_rows, event_rows, key_rows};

/// Rows that may or may not have been committed.
pub(super) struct Doubt {
    /// The id of the first affected log entry.
    first: u64,
    /// Events that were stored without a log entry, so that `first` does not cover them.
    copies: Vec<Arc<UserEvent>>,
    /// The idempotency keys that were claimed.
    taken: Vec<Keyed>,
}

impl Doubt {
    /// Combines the rows of `work` with those of an earlier in-doubt commit.
    pub(super) fn of(work: &Work, first: u64, earlier: Option<Doubt>) -> Self {
        let mut doubt = Doubt {
            first,
            copies: work.copies.clone(),
            taken: work.taken.clone(),
        };
        if let Some(earlier) = earlier {
            doubt.first = doubt.first.min(earlier.first);
            doubt.copies.extend(earlier.copies);
            doubt.taken.extend(earlier.taken);
        }
        doubt
    }
}

/// Deletes the in-doubt rows as part of the next transaction.
pub(super) fn undo(transaction: &Transaction, doubt: Option<&Doubt>) -> rusqlite::Result<()> {
    let Some(doubt) = doubt else {
        return Ok(());
    };
    event_rows::undo(transaction, doubt.first, &doubt.copies)?;
    call_rows::undo(transaction, doubt.first)?;
    doubt
        .taken
        .iter()
        .try_for_each(|keyed| key_rows::undo(transaction, keyed))
}
