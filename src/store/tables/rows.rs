//! Queries on the table `node`, whose single row describes this node, and on `member`, which lists its peers.
//!
//! A *generation* numbers a run of a node. Peers prefer the higher one, so a new run must exceed those they have seen.

use std::net::SocketAddr;
use std::time::SystemTime;

use rusqlite::{Connection, Transaction, params};

use super::clock::Clock;
use super::columns::{millis, time};
use super::generation_row::Bounds;
use super::{call_heads, call_queues, span_rows};
use crate::member::{Generation, NodeId, NodeName};
use crate::node::Remembered;

/// The identity of the node that owns the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The cluster's name at the last start.
    pub(crate) cluster: String,
    /// The node's id.
    pub(crate) node_id: u64,
    /// The generation of the latest run.
    pub(crate) generation: u64,
    /// The limits on the generation and log ids of the next run.
    pub(crate) bounds: Bounds,
}

impl Identity {
    /// The highest generation that another member may have accepted from this node. `marked` is the highest one that a
    /// run has recorded outside the database, as on a full disk.
    pub(crate) fn highest_accepted(&self, marked: u64) -> u64 {
        self.bounds.accepted.unwrap_or(self.generation).max(marked)
    }
}

/// A member as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberRow {
    pub(crate) address: SocketAddr,
    pub(crate) node_id: u64,
    pub(crate) generation: u64,
    /// `None` for a live member, whose last-seen time is that of the node's last write.
    pub(crate) last_seen: Option<SystemTime>,
}

/// Inserts or updates the node's row. The primary key `only` is always 0, so there can be no second one.
/// `clock_generation` repeats the generation, which shows that this run maintains the store's clock.
pub(crate) fn write_node(transaction: &Transaction, identity: &Identity) -> rusqlite::Result<()> {
    transaction.execute(
        "insert into node (only, cluster, node_id, generation, clock_generation, seen_ms)
         values (0, ?1, ?2, ?3, ?3, 0) on conflict (only) do update
         set cluster = ?1, node_id = ?2, generation = ?3, clock_generation = ?3",
        params![
            identity.cluster,
            identity.node_id.cast_signed(),
            identity.generation.cast_signed()
        ],
    )?;
    identity.bounds.write(transaction, identity.generation)
}

/// Returns the identity, the next event id (after a clean shutdown only) and the last write time.
pub(crate) fn read_node(
    connection: &Connection,
) -> rusqlite::Result<(Identity, Option<u64>, SystemTime)> {
    let query = "select cluster, node_id, generation, next_event_id, seen_ms from node";
    connection.query_row(query, [], |row| {
        let generation = row.get::<_, i64>(2)?.cast_unsigned();
        let identity = Identity {
            cluster: row.get(0)?,
            node_id: row.get::<_, i64>(1)?.cast_unsigned(),
            generation,
            bounds: Bounds::read(connection, generation)?,
        };
        let next = row.get::<_, Option<i64>>(3)?.map(i64::cast_unsigned);
        Ok((identity, next, time(row.get(4)?)))
    })
}

/// Commits a new run's generation and clears `next_event_id`, whose presence marks a clean shutdown. If the cluster
/// name changed, deletes the previous cluster's data.
pub(crate) fn begin_run(connection: &mut Connection, run: &Identity) -> rusqlite::Result<()> {
    let transaction = connection.transaction()?;
    let stored: String = transaction.query_row("select cluster from node", [], |row| row.get(0))?;
    if stored != run.cluster {
        transaction.execute_batch(
            "delete from member; delete from event; delete from user_event; delete from event_key;
             delete from event_mark; delete from idempotency; delete from rejected_event;
             drop table if exists last_run; drop table if exists log_span; drop table if exists alert;",
        )?;
    }
    // The migrations add these too, but a start on a full disk skips them. It comes here once there is room.
    add_derived_tables(&transaction)?;
    // Release the idempotency keys of requests that were in progress when the last run ended.
    transaction.execute("delete from idempotency where status is null", [])?;
    write_node(&transaction, run)?;
    Clock::resume(&transaction)?.save(&transaction)?;
    transaction.execute("update node set next_event_id = null", [])?;
    transaction.commit()
}

/// Prepares the tables that only index others.
pub(crate) fn add_derived_tables(transaction: &Transaction) -> rusqlite::Result<()> {
    call_heads::rebuild(transaction)?;
    call_queues::rebuild(transaction)?;
    span_rows::create(transaction)
}

/// Puts back the clean-shutdown marker that [`begin_run`] has cleared, so that a failed start is not taken for a crash.
pub(crate) fn restore_shutdown_mark(
    connection: &Connection,
    next_event_id: u64,
) -> rusqlite::Result<()> {
    let query = "update node set next_event_id = ?1";
    connection
        .execute(query, [next_event_id.cast_signed()])
        .map(drop)
}

/// Records the last write time and, at a clean shutdown, the next event id.
pub(crate) fn note_time(
    transaction: &Transaction,
    clock: Clock,
    next_event_id: Option<u64>,
) -> rusqlite::Result<()> {
    clock.save(transaction)?;
    transaction.execute(
        "update node set seen_ms = ?1, next_event_id = ?2",
        params![
            millis(SystemTime::now()),
            next_event_id.map(u64::cast_signed)
        ],
    )?;
    Ok(())
}

/// Reads all members, skipping invalid rows. Live members get `seen` as their last-seen time.
pub(crate) fn read_members(
    connection: &Connection,
    seen: SystemTime,
) -> rusqlite::Result<Vec<Remembered>> {
    let query = "select name, address, node_id, generation, last_seen_ms from member";
    let mut statement = connection.prepare(query)?;
    let rows = statement.query_map([], |row| {
        let name: String = row.get(0)?;
        let address: String = row.get(1)?;
        let last_seen: Option<i64> = row.get(4)?;
        let (Ok(name), Ok(address)) = (name.parse(), address.parse()) else {
            return Ok(None);
        };
        Ok(Some(Remembered {
            name,
            address,
            node_id: NodeId(row.get::<_, i64>(2)?.cast_unsigned()),
            generation: Generation(row.get::<_, i64>(3)?.cast_unsigned()),
            last_seen: last_seen.map_or(seen, time),
        }))
    })?;
    rows.filter_map(Result::transpose).collect()
}

/// Inserts or replaces a member.
pub(crate) fn write_member(
    transaction: &Transaction,
    name: &NodeName,
    row: &MemberRow,
) -> rusqlite::Result<()> {
    let mut statement = transaction.prepare_cached(
        "insert or replace into member (name, address, node_id, generation, last_seen_ms)
         values (?1, ?2, ?3, ?4, ?5)",
    )?;
    statement.execute(params![
        name.as_str(),
        row.address.to_string(),
        row.node_id.cast_signed(),
        row.generation.cast_signed(),
        row.last_seen.map(millis)
    ])?;
    Ok(())
}

/// Removes a member.
pub(crate) fn delete_member(transaction: &Transaction, name: &NodeName) -> rusqlite::Result<()> {
    let mut statement = transaction.prepare_cached("delete from member where name = ?1")?;
    statement.execute([name.as_str()])?;
    Ok(())
}
