//! The *notes*: entries of the agent's diagnostic history that are not in the event log.
//!
//! All are held in memory, so they outlast a full disk, and `save` copies them to a table that is created on first use.
//! Notes are numbered in order across all kinds, and the number is the row's id.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use rusqlite::{Connection, params};

use super::columns::has_table;
use crate::api::Note;
use crate::util::mutex::locked;

/// Maximum notes of one kind; the oldest are dropped. The limit is per kind, so that frequent notes cannot displace
/// rare ones.
const NOTES_MAX: usize = 2000;

type Numbered = (i64, Arc<Note>);

#[derive(Default)]
pub(crate) struct Notes {
    by_kind: BTreeMap<String, VecDeque<Numbered>>,
    /// The number of the newest note. Set it before calling [`Self::push`].
    pub(crate) last: i64,
    /// The last number that the database has.
    pub(crate) saved: i64,
}

impl Notes {
    pub(crate) fn read(connection: &Connection) -> rusqlite::Result<Self> {
        let mut notes = Notes::default();
        if has_table(connection, "note")? {
            let mut statement = connection.prepare("select id, body from note order by id")?;
            for row in statement.query_map([], |row| row.try_into())? {
                let (number, body): (i64, String) = row?;
                // A row that cannot be parsed counts too, so that its number is not reused.
                notes.last = number;
                notes.saved = number;
                if let Ok(note) = serde_json::from_str(&body) {
                    notes.push(note);
                }
            }
        }
        Ok(notes)
    }

    pub(crate) fn push(&mut self, note: Note) {
        let kept = self.by_kind.entry(note.kind.clone()).or_default();
        if kept.len() >= NOTES_MAX {
            kept.pop_front();
        }
        kept.push_back((self.last, note.into()));
    }

    /// The notes with a number above `number`, oldest first.
    pub(crate) fn after(&self, number: i64) -> Vec<Numbered> {
        let newest = self
            .by_kind
            .values()
            .flat_map(|queue| queue.iter().rev().take_while(|&&(id, _)| id > number));
        let mut found = Vec::from_iter(newest.cloned());
        found.sort_by_key(|&(id, _)| id);
        found
    }
}

/// Commits the unsaved notes, and returns whether there were any.
pub(crate) fn save(connection: &mut Connection, notes: &Mutex<Notes>) -> rusqlite::Result<bool> {
    let saved = locked(notes).saved;
    let unsaved = locked(notes).after(saved);
    let Some(&(last, _)) = unsaved.last() else {
        return Ok(false);
    };

    let transaction = connection.transaction()?;
    transaction.execute_batch(
        "create table if not exists note (
             id integer primary key,
             kind text not null,
             body text not null
         ) strict",
    )?;

    for (number, note) in unsaved {
        let row = params![number, note.kind, serde_json::json!(*note).to_string()];
        transaction
            .prepare_cached("insert or replace into note values (?1, ?2, ?3)")?
            .execute(row)?;
    }

    // Delete the notes that memory has dropped.
    let oldest = Vec::from_iter(
        locked(notes)
            .by_kind
            .values()
            .filter_map(|queue| queue.front().cloned()),
    );
    for (number, note) in oldest {
        transaction.execute(
            "delete from note where id < ?1 and kind = ?2",
            params![number, note.kind],
        )?;
    }

    transaction.commit()?;
    locked(notes).saved = last;
    Ok(true)
}
