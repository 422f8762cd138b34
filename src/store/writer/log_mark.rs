//! Notices when the database has lost the end of its log while the agent was down.
//!
//! `rumord.commits` is a [watermark](crate::store::sqlite::watermark) of the id of the log's newest entry. A clean
//! shutdown clears it, because an operator may then restore a backup.

use std::path::Path;

use rusqlite::Connection;

use crate::store::database::watermark_of;
use crate::store::sqlite::files::record_damage;
use crate::store::sqlite::watermark::Watermark;
use crate::store::tables::event_rows;

pub(super) struct LogMark {
    watermark: Watermark,
    node_id: u64,
    /// The id that the file has, if that is known.
    written: Option<u64>,
}

impl LogMark {
    /// Opens the file, and records a loss for the operator if it is ahead of the database. Returns `None` if the file
    /// cannot be created, as on a full disk.
    pub(super) fn open(database: &Path, connection: &Connection, node_id: u64) -> Option<Self> {
        let watermark = Watermark::open(&watermark_of(database)).ok()?;
        if watermark.is_ahead_of(node_id, event_rows::newest_id(connection).ok()?) {
            tracing::error!("the database has lost its last entries; check the disk");
            // The loss has been logged.
            let _ = record_damage(database, "-wal");
        }

        let mut mark = LogMark {
            watermark,
            node_id,
            written: None,
        };
        mark.follow(connection);
        Some(mark)
    }

    /// Call this after a commit.
    pub(super) fn follow(&mut self, connection: &Connection) {
        self.set(event_rows::newest_id(connection).unwrap_or(0));
    }

    pub(super) fn clear(&mut self) {
        self.set(0);
    }

    fn set(&mut self, id: u64) {
        if self.written.replace(id) != Some(id) {
            self.watermark.advance(self.node_id, id);
        }
    }
}
