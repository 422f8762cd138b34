//! Moves the events that a node has published under a fast clock to lower generations.
//!
//! A [generation](super::generation) numbers a run of a node by its start time, and members refuse one that is over a
//! day ahead. Once the clock is corrected, the next run has to *go back* to a lower generation. It must stay above the
//! generations of all stored events, however, so its own events move first.
//!
//! No member has accepted the old generations, so none has their events. Each event keeps its sequence number, its log
//! id and its place in the order. Its uid, the cluster-wide id that clients see, changes unless it has an idempotency
//! key. A local client may have seen the old uid, so the old generation is *retired*: no later start takes it.
//!
//! If the agent crashed before it could record that a member had accepted an old generation, that member may get an
//! event under both uids.

use rusqlite::{Connection, Transaction, params};

use super::generation::{is_refused, to_exceed};
use crate::member::NodeName;
use crate::store::database::{self, Found};
use crate::store::tables::columns::has_table;

/// Renumbers the events of `local`, if nothing else keeps a run at Unix time `now` from taking a lower generation.
/// `marked` is the highest generation that is recorded outside the database, as on a full disk. The result is
/// consistent even if that run never begins.
pub(super) fn lower_own_events(
    mut found: Found,
    local: &NodeName,
    marked: u64,
    now: u64,
) -> rusqlite::Result<Found> {
    // `ahead` collects the generations to move, and `floor` is the highest one that must stay.
    let previous = found.identity.generation;
    let mut floor = found.identity.highest_accepted(marked);
    let mut ahead = Vec::new();
    // There is a high-water mark for each origin and generation that has stored events.
    for mark in &found.restored.marks {
        let generation = mark.upto.generation.0;
        let is_own = mark.upto.origin == local.hash() && generation <= previous;
        if is_own && is_refused(generation, now) {
            ahead.push(generation);
        } else {
            floor = floor.max(generation);
        }
    }
    // `to_exceed` returns `floor` if the run goes back, and otherwise `previous`.
    let can_go_back = to_exceed(previous, floor, now) != previous;
    if ahead.is_empty() || !can_go_back {
        return Ok(found);
    }

    ahead.sort_unstable();
    ahead.dedup();
    let transaction = found.connection.transaction()?;
    for old in ahead {
        let new = first_unused(&transaction, now.max(floor + 1))?;
        // If `old` is only just too far ahead, all generations between `floor` and it may be taken.
        if new >= old {
            break;
        }
        move_events(&transaction, local, old, new)?;
        floor = new;
    }
    transaction.commit()?;
    database::restore(found.connection)
}

/// Moves the events of `local` from the generation `old` to `new`, and retires `old`.
fn move_events(
    transaction: &Transaction,
    local: &NodeName,
    old: u64,
    new: u64,
) -> rusqlite::Result<()> {
    let [old, new] = [old, new].map(u64::cast_signed);
    let hash = local.hash().to_wire();
    let update = |table: &str| {
        format!("update {table} set generation = ?1 where generation = ?2 and origin = ?3")
    };
    // The tables identify the origin in three ways: by name, by hash as an integer, and by hash as bytes.
    for table in ["user_event", "event_key"] {
        transaction.execute(&update(table), params![new, old, local.as_str()])?;
    }
    let origin = i64::from_be_bytes(hash);
    transaction.execute(&update("event_mark"), params![new, old, origin])?;
    if has_table(transaction, "handover")? {
        transaction.execute(&update("handover"), params![new, old, hash])?;
    }

    transaction.execute_batch(
        "create table if not exists retired_generation (generation integer primary key) strict",
    )?;
    let retire = "insert or ignore into retired_generation values (?1)";
    transaction.execute(retire, [old]).map(drop)
}

/// The first generation from `generation` on that is not retired.
pub(super) fn first_unused(connection: &Connection, mut generation: u64) -> rusqlite::Result<u64> {
    if has_table(connection, "retired_generation")? {
        let query = "select 1 from retired_generation where generation = ?1";
        let mut retired = connection.prepare(query)?;
        while retired.exists([generation.cast_signed()])? {
            generation += 1;
        }
    }
    Ok(generation)
}
