//! The generations of earlier runs that still matter to a later one.

use rusqlite::{Connection, OptionalExtension, Transaction};

use super::columns::has_table;

/// The limits for a run that takes a lower generation than its predecessor, as after a start with a fast clock. The
/// table is created on first use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bounds {
    /// The highest generation that another member may have accepted from this node, which later runs must exceed.
    /// `None` if that is the run's own.
    pub(crate) accepted: Option<u64>,
    /// Each generation has a range of log ids, and ids must never go back. If the run's own generation is too low for
    /// that, this is the one whose range it uses.
    pub(crate) log: Option<u64>,
}

impl Bounds {
    /// Reads the bounds of the run with `generation`. A run that has stored none counts as accepted.
    pub(crate) fn read(connection: &Connection, generation: u64) -> rusqlite::Result<Self> {
        if !has_table(connection, "generation_bounds")? {
            return Ok(Bounds::default());
        }
        let query = "select accepted, log from generation_bounds where generation = ?1";
        let bounds = connection.query_row(query, [generation.cast_signed()], |row| {
            Ok(Bounds {
                accepted: row.get::<_, Option<i64>>(0)?.map(i64::cast_unsigned),
                log: row.get::<_, Option<i64>>(1)?.map(i64::cast_unsigned),
            })
        });
        Ok(bounds.optional()?.unwrap_or_default())
    }

    pub(crate) fn write(self, transaction: &Transaction, generation: u64) -> rusqlite::Result<()> {
        // The last column is unused. Dropping it would need a new schema version.
        transaction.execute_batch(
            "create table if not exists generation_bounds (
                 generation integer not null,
                 accepted integer,
                 log integer,
                 older_run integer
             ) strict;
             delete from generation_bounds",
        )?;
        let row = [Some(generation), self.accepted, self.log];
        let row = row.map(|number| number.map(u64::cast_signed));
        let insert = "insert into generation_bounds values (?1, ?2, ?3, null)";
        transaction.execute(insert, row).map(drop)
    }
}
