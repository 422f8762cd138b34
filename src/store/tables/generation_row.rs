//! The generations of earlier runs that still matter to a later one.

use rusqlite::{Connection, OptionalExtension, Transaction};

use super::columns::has_table;

/// The generations of earlier runs that still matter to a later one. The table is created on first use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bounds {
    /// The highest generation that a member may have accepted, unless that is the run's own.
    pub(crate) accepted: Option<u64>,
    /// The generation in whose range the run's log ids lie, if the run's own is lower. Ids never go back.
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
