//! The last local event that other members are known to have.
//!
//! The table is created on first use.

use rusqlite::{Connection, OptionalExtension, Transaction, params};

use super::columns::{has_table, unsigned};
use crate::member::{Delivery, EventRef, Generation, NameHash};

pub(crate) fn write(transaction: &Transaction, upto: &EventRef) -> rusqlite::Result<()> {
    transaction.execute_batch(
        "create table if not exists handover (
             origin blob not null,
             generation integer not null,
             sequence integer not null
         ) strict;
         delete from handover",
    )?;
    let row = params![
        upto.origin.to_wire(),
        upto.generation.0.cast_signed(),
        upto.sequence.cast_signed()
    ];
    transaction
        .execute("insert into handover values (?1, ?2, ?3)", row)
        .map(drop)
}

pub(crate) fn read(connection: &Connection) -> rusqlite::Result<Option<EventRef>> {
    if !has_table(connection, "handover")? {
        return Ok(None);
    }
    let query = "select origin, generation, sequence from handover";
    let event = connection.query_row(query, [], |row| {
        Ok(EventRef {
            origin: NameHash::from_wire(row.get(0)?),
            generation: Generation(unsigned(row, 1)?),
            delivery: Delivery::AtLeastOnce,
            sequence: unsigned(row, 2)?,
        })
    });
    event.optional()
}
