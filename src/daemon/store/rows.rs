//! Queries on the `node` and `member` tables.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rusqlite::{Connection, Transaction, params};

use super::call_heads;
use super::clock::Clock;
use super::generation::Bounds;
use crate::member::{Generation, NodeId, NodeName};
use crate::node::Remembered;

/// The identity of the node that owns the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    /// The cluster's name at the last start.
    pub(super) cluster: String,
    /// The node's id.
    pub(super) node_id: u64,
    /// The generation of the latest run.
    pub(super) generation: u64,
    pub(super) bounds: Bounds,
}

impl Identity {
    /// The highest generation that a member may have accepted, if `marked` is the highest mark.
    pub(super) fn highest_accepted(&self, marked: u64) -> u64 {
        self.bounds.accepted.unwrap_or(self.generation).max(marked)
    }
}

/// A member as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MemberRow {
    pub(super) address: SocketAddr,
    pub(super) node_id: u64,
    pub(super) generation: u64,
    /// `None` for a live member, whose last-seen time is that of the node's last write.
    pub(super) last_seen: Option<SystemTime>,
}

/// Inserts or updates the node's row.
pub(super) fn write_node(transaction: &Transaction, identity: &Identity) -> rusqlite::Result<()> {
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
pub(super) fn read_node(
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

/// Commits a new run's generation and clears the clean-shutdown marker. If the cluster name
/// changed, deletes the previous cluster's data.
pub(super) fn begin_run(connection: &mut Connection, run: &Identity) -> rusqlite::Result<()> {
    let transaction = connection.transaction()?;
    let stored: String = transaction.query_row("select cluster from node", [], |row| row.get(0))?;
    if stored != run.cluster {
        transaction.execute_batch(
            "delete from member; delete from event; delete from user_event; delete from event_key;
             delete from event_mark; delete from idempotency; delete from rejected_event;
             drop table if exists last_run;",
        )?;
    }
    // A start on a full disk skips the migrations, but comes here once there is room.
    call_heads::create(&transaction)?;
    // Release the keys of requests that were in progress when the last run ended.
    transaction.execute("delete from idempotency where status is null", [])?;
    write_node(&transaction, run)?;
    Clock::resume(&transaction)?.save(&transaction)?;
    transaction.execute("update node set next_event_id = null", [])?;
    transaction.commit()
}

/// Puts back the clean-shutdown marker that [`begin_run`] has cleared.
pub(super) fn restore_shutdown_mark(
    connection: &Connection,
    next_event_id: u64,
) -> rusqlite::Result<()> {
    let query = "update node set next_event_id = ?1";
    connection
        .execute(query, [next_event_id.cast_signed()])
        .map(drop)
}

/// Records the last write time and, at a clean shutdown, the next event id.
pub(super) fn note_time(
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
pub(super) fn read_members(
    connection: &Connection,
    seen: SystemTime,
) -> rusqlite::Result<Vec<Remembered>> {
    let query = "select name, address, node_id, generation, last_seen_ms from member";
    let mut statement = connection.prepare(query)?;
    let rows = statement.query_map([], |row| {
        let (name, address): (String, String) = (row.get(0)?, row.get(1)?);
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
pub(super) fn write_member(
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
pub(super) fn delete_member(transaction: &Transaction, name: &NodeName) -> rusqlite::Result<()> {
    let mut statement = transaction.prepare_cached("delete from member where name = ?1")?;
    statement.execute([name.as_str()])?;
    Ok(())
}

/// Converts to Unix milliseconds, clamped to the epoch.
pub(super) fn millis(time: SystemTime) -> i64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// Converts from Unix milliseconds, clamped to the epoch.
pub(super) fn time(millis: i64) -> SystemTime {
    let since = Duration::from_millis(u64::try_from(millis).unwrap_or(0));
    UNIX_EPOCH.checked_add(since).unwrap_or(UNIX_EPOCH)
}

/// Whether the database has a table that is created on first use.
pub(super) fn has_table(connection: &Connection, name: &str) -> rusqlite::Result<bool> {
    connection
        .prepare("select 1 from sqlite_schema where name = ?1")?
        .exists([name])
}

/// Whether `table` has the column `name`.
pub(super) fn has_column(
    connection: &Connection,
    table: &str,
    name: &str,
) -> rusqlite::Result<bool> {
    connection
        .prepare("select 1 from pragma_table_info(?1) where name = ?2")?
        .exists([table, name])
}
