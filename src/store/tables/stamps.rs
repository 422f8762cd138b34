//! Measures ages across restarts.
//!
//! The protocol compares ages to tell which events were sent before a member joined. The store therefore stamps this
//! node's first start, each event, and the time at which each peer was first stored.
//!
//! A *stamp* is the host's uptime in milliseconds plus an offset derived from its boot id. It yields an age only within
//! the same boot, but one that no change of the wall clock affects. The wall clock is the fallback in two cases:
//!
//! - A stamp is from an earlier boot. The protocol gets such ages in separate fields, because it trusts them less.
//! - A row was written before 0.4.0, and has no stamp. Its wall-clock age takes the place of the stamp's.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use rusqlite::{Connection, Transaction};

use super::columns::{has_column, has_table, millis, parsed, time, unsigned};
use crate::member::{Delivery, EventRef, Generation, keyed_hash};
use crate::node::{EVENTS_MAX, IDS_PER_GENERATION, LogEntry};
use crate::protocol::StoredAges;
use crate::system::clock::uptime;
use crate::system::host::boot_id;

/// Keeps this hash apart from other uses of `keyed_hash`. It is "boot" in ASCII.
const BOOT_DOMAIN: u64 = 0x626f_6f74;
/// A stamp that belongs to no boot.
pub(crate) const UNKNOWN: i64 = 0;
/// Log entries come from several threads, so their times may be out of order by this much.
const DISORDER_MAX: Duration = Duration::from_secs(1);

/// The stamp of the moment of this boot. `None` on systems without a boot id.
static OFFSET: LazyLock<Option<u64>> = LazyLock::new(|| {
    let boot = boot_id()?;
    Some(keyed_hash(BOOT_DOMAIN, &boot))
});

/// The stamp for the current time.
pub(crate) fn now() -> i64 {
    let stamp = OFFSET.map(|offset| offset.wrapping_add(uptime().as_millis() as u64));
    stamp.map_or(UNKNOWN, u64::cast_signed)
}

/// The time since `stamp`, if it is from this boot.
fn age(stamp: i64) -> Option<Duration> {
    // Another boot has another random offset. For its stamps, the result almost surely exceeds the uptime.
    let uptime_then = stamp.cast_unsigned().wrapping_sub((*OFFSET)?);
    uptime().checked_sub(Duration::from_millis(uptime_then))
}

/// Adds the columns and the table, unless they exist.
pub(crate) fn add_columns(transaction: &Transaction) -> rusqlite::Result<()> {
    if has_column(transaction, "node", "first_start")? {
        return Ok(());
    }
    transaction.execute_batch(
        "alter table node add column first_start integer;
         alter table user_event add column stamp integer;
         create table if not exists member_stamp (
             name text primary key,
             node_id integer not null,
             stamp integer not null
         ) strict;",
    )
}

/// Records the stamp and the wall-clock time of the first start.
pub(crate) fn write_first_start(
    transaction: &Transaction,
    stamp: i64,
    time: Option<SystemTime>,
) -> rusqlite::Result<()> {
    transaction.execute("update node set first_start = ?1", [stamp])?;
    transaction.execute_batch(
        "create table if not exists first_start (unix_ms integer) strict; delete from first_start",
    )?;
    let insert = "insert into first_start values (?1)";
    transaction.execute(insert, [time.map(millis)]).map(drop)
}

fn read_first_start_time(connection: &Connection) -> rusqlite::Result<Option<SystemTime>> {
    if !has_table(connection, "first_start")? {
        return Ok(None);
    }
    let query = "select max(unix_ms) from first_start";
    let stored: Option<i64> = connection.query_row(query, [], |row| row.get(0))?;
    Ok(stored.map(time))
}

/// Stamps the stored members that have no valid stamp. A stamp is deleted first if it is from another boot, or if its
/// member is gone or has a new node id.
pub(crate) fn stamp_members(transaction: &Transaction) -> rusqlite::Result<()> {
    transaction.execute(
        "delete from member_stamp where stamp not between ?1 and ?2 or node_id is not
         (select node_id from member where member.name = member_stamp.name)",
        [OFFSET.map_or(UNKNOWN, u64::cast_signed), now()],
    )?;
    let sql = "insert or ignore into member_stamp select name, node_id, ?1 from member";
    transaction.execute(sql, [now()]).map(drop)
}

/// A time in an earlier run.
#[derive(Clone, Copy)]
enum Recorded {
    Stamp(i64),
    WallClock(SystemTime),
}

impl Recorded {
    fn age(self) -> Option<Duration> {
        match self {
            Recorded::Stamp(stamp) => age(stamp),
            Recorded::WallClock(time) => time.elapsed().ok(),
        }
    }
}

/// The time of the node's first log entry, unless `log` has lost it or shows that the clock was set back. Each run
/// has its own range of `IDS_PER_GENERATION` ids, and a node's first entry has the first id of such a range.
fn start_of(log: &[LogEntry]) -> Option<SystemTime> {
    let first = log
        .first()
        .filter(|entry| entry.id % IDS_PER_GENERATION == 1)?;
    let is_steady = log.is_sorted_by(|entry, next| entry.time <= next.time + DISORDER_MAX);
    is_steady.then_some(first.time)
}

/// The times that earlier runs left.
#[derive(Default)]
pub(crate) struct Stamps {
    first_start: Option<Recorded>,
    /// The first start by the wall clock, which still gives an age after a reboot.
    first_start_time: Option<SystemTime>,
    /// The events, newest first, each with its wall-clock time too.
    events: Vec<(EventRef, Recorded, SystemTime)>,
    /// The wall-clock time of the last periodic write.
    last_seen: Option<SystemTime>,
    /// The name and stamp of each stored member.
    peers: Vec<(String, i64)>,
}

impl Stamps {
    /// Reads the first start, and the times of the members and the newest logged events.
    pub(crate) fn read(connection: &Connection, log: &[LogEntry]) -> rusqlite::Result<Self> {
        let mut statement = connection.prepare(
            "select origin, generation, sequence, stamp, kept_ms from user_event
             where log_id is not null and delivery = 1 order by log_id desc limit ?1",
        )?;
        let events = statement.query_map([EVENTS_MAX as i64], |row| {
            let event = EventRef {
                origin: parsed(row, 0)?.hash(),
                generation: Generation(unsigned(row, 1)?),
                delivery: Delivery::AtLeastOnce,
                sequence: unsigned(row, 2)?,
            };
            let stamp: Option<i64> = row.get(3)?;
            let stored = time(row.get(4)?);
            Ok((
                event,
                stamp.map_or(Recorded::WallClock(stored), Recorded::Stamp),
                stored,
            ))
        })?;
        let query = "select first_start, nullif(seen_ms, 0) from node";
        let (stamp, last_seen): (Option<i64>, Option<i64>) =
            connection.query_row(query, [], |row| row.try_into())?;
        // If the first start has no stamp, the time of the first log entry stands in for it.
        let logged = || start_of(log).map(Recorded::WallClock);
        let mut peers = connection
            .prepare("select name, stamp from member_stamp join member using (name, node_id)")?;
        let peers = peers.query_map([], |row| row.try_into())?;
        Ok(Stamps {
            peers: peers.collect::<rusqlite::Result<_>>()?,
            events: events.collect::<rusqlite::Result<_>>()?,
            last_seen: last_seen.map(time),
            first_start_time: read_first_start_time(connection)?,
            first_start: stamp.map(Recorded::Stamp).or_else(logged),
        })
    }

    pub(crate) fn into_ages(self) -> StoredAges {
        let peer = |(name, stamp): (String, i64)| name.parse().ok().zip(age(stamp));
        let times = self.events.iter().map(|&(.., time)| time);
        let last_write = times.chain(self.last_seen).max();
        let mut ages = StoredAges {
            peers: self.peers.into_iter().filter_map(peer).collect(),
            member: self.first_start.and_then(Recorded::age),
            wall_clock_member: self.first_start_time.and_then(|time| time.elapsed().ok()),
            wall_clock_downtime: last_write.and_then(|time| time.elapsed().ok()),
            ..StoredAges::default()
        };

        for (event, recorded, time) in self.events.into_iter().rev() {
            match (recorded.age(), time.elapsed()) {
                (Some(age), _) => ages.events.push((event, age)),
                (None, Ok(age)) => ages.wall_clock_events.push((event, age)),
                // The time is in the future, so the clock was set back and tells no age.
                (None, Err(_)) => {}
            }
        }
        ages
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_member_keeps_its_stamp_until_its_node_id_changes_or_the_host_reboots() {
        let mut connection = Connection::open_in_memory().unwrap();
        let store = connection.transaction().unwrap();
        let tables = "create table node (seen_ms); insert into node values (1);
            create table user_event (origin, generation, sequence, kept_ms, log_id, delivery);
            create table member (name, node_id);
            insert into member values ('kept', 1), ('new', 1), ('rebooted', 1), ('replaced', 2)";
        store.execute_batch(tables).unwrap();
        add_columns(&store).unwrap();
        let sql = "insert into member_stamp values
            ('gone', 1, ?1), ('kept', 1, ?1), ('rebooted', 1, ?2), ('replaced', 1, ?1)";
        let earlier = now() - 500;
        store.execute(sql, [earlier, UNKNOWN]).unwrap();
        stamp_members(&store).unwrap();
        let stamps = Stamps::read(&store, &[]).unwrap();
        let unchanged = stamps.peers.iter().filter(|it| it.1 == earlier);
        assert_eq!(Vec::from_iter(unchanged.map(|it| &it.0)), ["kept"]);
        assert_eq!(stamps.into_ages().peers.len(), 4);
    }

    #[test]
    fn after_a_reboot_only_the_wall_clock_tells_the_first_start() {
        const HOUR: Duration = Duration::from_hours(1);
        let mut connection = Connection::open_in_memory().unwrap();
        let store = connection.transaction().unwrap();
        let tables = "create table node (seen_ms); insert into node values (1);
            create table user_event (origin, generation, sequence, kept_ms, log_id, delivery);
            create table member (name, node_id)";
        store.execute_batch(tables).unwrap();
        add_columns(&store).unwrap();

        write_first_start(&store, UNKNOWN, Some(SystemTime::now() - HOUR)).unwrap();
        let ages = Stamps::read(&store, &[]).unwrap().into_ages();
        assert_eq!(ages.member, None);
        assert!(ages.wall_clock_member >= Some(HOUR));
    }

    #[test]
    fn only_a_stamp_from_this_boot_has_an_age() {
        let shifted = |by: i64| now().wrapping_add(by);
        assert!(age(shifted(-500)).is_some_and(|age| age >= Duration::from_millis(500)));
        for other_boot in [shifted(1 << 50), shifted(-(1 << 50)), UNKNOWN] {
            assert_eq!(age(other_boot), None);
        }
    }
}
