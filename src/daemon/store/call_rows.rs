//! Queries on the `call` table, the outbox of handler and webhook deliveries.

use std::time::SystemTime;

use rusqlite::{Connection, OptionalExtension, Row, Transaction, params};

use super::routine_rows::IS_ROUTINE;
use super::rows::{millis, time};
#[cfg(any(test, feature = "daemon"))]
use crate::daemon::handlers::NextCall;
use crate::daemon::handlers::{Call, CallCursor, CallView, Redriven, Settled, Target};

/// Each target can always have this many pending deliveries, and as many parked ones.
const QUEUE_LENGTH: u64 = 10_000;
/// On disk, a queue may be longer while its bodies fit in this size. A node that catches up after
/// an absence logs events much faster than a handler can process them.
const QUEUE_BYTES: u64 = 128 << 20;

/// The table of calls, since schema 2.
pub(super) const TABLE: &str = "
    create table call (
        id integer primary key autoincrement,
        target text not null,
        event_id integer not null,
        body text not null,
        attempts integer not null default 0,
        parked integer not null default 0,
        due_ms integer not null,
        error text,
        created_ms integer not null
    ) strict;
    create index call_due on call (target, parked, due_ms, id);
    create unique index call_event on call (event_id, target);
";

/// Finds the oldest delivery without sorting the queue. A stored database may lack this index.
const ORDER_INDEX: &str =
    "create index if not exists call_order on call (target, parked, id, due_ms)";

/// Error texts for deliveries that the store itself parks.
const OVERFLOW: &str = "too many pending deliveries for this target";
const NO_TARGET: &str = "the target is no longer configured";

/// Queues a delivery of `body` to `target`, unless one exists for `event_id`.
pub(super) fn write(
    transaction: &Transaction<'_>,
    target: &Target,
    (event_id, body): (u64, &str),
    now: SystemTime,
) -> rusqlite::Result<()> {
    let mut statement = transaction.prepare_cached(
        "insert into call (target, event_id, body, due_ms, created_ms)
         values (?1, ?2, ?3, ?4, ?4) on conflict (event_id, target) do nothing",
    )?;
    statement.execute(params![
        target.name,
        event_id.cast_signed(),
        body,
        millis(now)
    ])?;
    Ok(())
}

/// Makes pending deliveries due earlier, after the wall clock was set back.
pub(super) fn bring_forward(transaction: &Transaction<'_>, by_ms: i64) -> rusqlite::Result<()> {
    let sql = "update call set due_ms = due_ms - ?1 where parked = 0";
    transaction.execute(sql, [by_ms]).map(drop)
}

/// Removes the deliveries for event `first` and later, which a failed commit may have left.
pub(super) fn undo(transaction: &Transaction<'_>, first: u64) -> rusqlite::Result<()> {
    let first = first.cast_signed();
    transaction.execute("delete from call where event_id >= ?1", [first])?;
    Ok(())
}

/// Returns the oldest delivery that is due for `target`, even if it overtakes a retry, or when to check
/// again.
#[cfg(any(test, feature = "daemon"))]
pub(super) fn next(
    connection: &Connection,
    target: &str,
    now: SystemTime,
) -> rusqlite::Result<NextCall> {
    // The unary plus keeps SQLite from choosing `call_due` over `call_order`.
    let mut due = connection.prepare_cached(&format!(
        "select {CALL_COLUMNS} from call
         where target = ?1 and parked = 0 and +due_ms <= ?2 order by id limit 1"
    ))?;
    let call = due.query_row(params![target, millis(now)], call);
    if let Some(call) = call.optional()? {
        return Ok(NextCall::Now(call));
    }
    let mut later = connection
        .prepare_cached("select min(due_ms) from call where target = ?1 and parked = 0")?;
    let at: Option<i64> = later.query_row([target], |row| row.get(0))?;
    Ok(at.map_or(NextCall::Later, |at| NextCall::At(time(at))))
}

/// The columns that [`call`] reads.
pub(super) const CALL_COLUMNS: &str = "id, event_id, body, attempts";

pub(super) fn call(row: &Row<'_>) -> rusqlite::Result<Call> {
    Ok(Call {
        id: row.get::<_, i64>(0)?.cast_unsigned(),
        event: row.get::<_, i64>(1)?.max(0).cast_unsigned(),
        body: row.get(2)?,
        attempts: row.get(3)?,
    })
}

/// Records the result of an attempt. Repeating this after an in-doubt commit counts no further one.
pub(super) fn settle(
    transaction: &Transaction<'_>,
    id: u64,
    settled: &Settled,
) -> rusqlite::Result<()> {
    let id = id.cast_signed();
    match settled {
        Settled::Done => transaction.execute("delete from call where id = ?1", [id]),
        Settled::Retry { at, error } => transaction.execute(
            "update call set attempts = attempts + 1, due_ms = ?2, error = ?3
             where id = ?1 and (due_ms, error) is not (?2, ?3)",
            params![id, millis(*at), error],
        ),
        Settled::Parked { error } => transaction.execute(
            "update call set attempts = attempts + 1, parked = 1, error = ?2
             where id = ?1 and (parked, error) is not (1, ?2)",
            params![id, error],
        ),
    }?;
    Ok(())
}

/// Lists up to `limit` deliveries after the cursor: parked ones first, then by id.
pub(super) fn list(
    connection: &Connection,
    after: Option<CallCursor>,
    limit: usize,
) -> rusqlite::Result<Vec<CallView>> {
    let mut statement = connection.prepare_cached(
        "select id, target, event_id, attempts, parked, due_ms, error, created_ms from call
         where (not parked, id) > (?1, ?2) order by not parked, id limit ?3",
    )?;
    // Without a cursor, start before the first row.
    let (parked, id) = after.map_or((true, 0), |after| (after.parked, after.id));
    let limit = i64::try_from(limit).unwrap_or(i64::MAX);
    let rows = statement.query_map(params![!parked, id.cast_signed(), limit], view)?;
    rows.collect()
}

fn view(row: &Row<'_>) -> rusqlite::Result<CallView> {
    Ok(CallView {
        id: row.get::<_, i64>(0)?.cast_unsigned(),
        target: row.get(1)?,
        event: row.get::<_, i64>(2)?.max(0).cast_unsigned(),
        attempts: row.get(3)?,
        parked: row.get(4)?,
        due: time(row.get(5)?),
        error: row.get(6)?,
        created: time(row.get(7)?),
    })
}

/// Makes a delivery due at `now` and resets its attempts, if its target is still configured.
pub(super) fn redrive(
    transaction: &Transaction<'_>,
    id: u64,
    targets: &[Target],
    now: SystemTime,
) -> rusqlite::Result<Redriven> {
    let key = id.cast_signed();
    let query = "select target from call where id = ?1";
    let target: Option<String> = transaction
        .query_row(query, [key], |row| row.get(0))
        .optional()?;
    let Some(target) = target else {
        return Ok(Redriven::Unknown);
    };
    if targets.iter().all(|known| known.name != target) {
        return Ok(Redriven::NoTarget(target));
    }
    transaction.execute(
        "update call set parked = 0, attempts = 0, due_ms = ?2 where id = ?1",
        params![key, millis(now)],
    )?;
    let query = "select id, target, event_id, attempts, parked, due_ms, error, created_ms
                 from call where id = ?1";
    transaction
        .query_row(query, [key], view)
        .map(Redriven::Again)
}

/// Deletes a delivery. Returns false if it does not exist.
pub(super) fn discard(transaction: &Transaction<'_>, id: u64) -> rusqlite::Result<bool> {
    let dropped = transaction.execute("delete from call where id = ?1", [id.cast_signed()])?;
    Ok(dropped > 0)
}

/// Parks the pending deliveries of targets that are not in `targets`.
pub(super) fn park_others(
    transaction: &Transaction<'_>,
    targets: &[Target],
) -> rusqlite::Result<usize> {
    let query = "select distinct target from call where parked = 0";
    let mut statement = transaction.prepare(query)?;
    let held = statement.query_map([], |row| row.get::<_, String>(0))?;
    let held = held.collect::<rusqlite::Result<Vec<String>>>()?;
    let mut parked = 0;
    for name in held {
        if targets.iter().all(|target| target.name != name) {
            parked += transaction.execute(
                "update call set parked = 1, error = ?2 where target = ?1 and parked = 0",
                params![name, NO_TARGET],
            )?;
        }
    }
    Ok(parked)
}

/// Enforces the queue limits by parking the oldest pending deliveries and dropping the oldest
/// parked ones. Returns the number dropped.
///
/// Routine entries and others are limited separately, so that the former displace no user events.
pub(super) fn bound(transaction: &Transaction<'_>, targets: &[Target]) -> rusqlite::Result<usize> {
    transaction.execute(ORDER_INDEX, [])?;
    let in_memory = transaction.path() == Some("");
    let budget = if in_memory { 0 } else { QUEUE_BYTES };
    let mut dropped = 0;
    let others = format!("not {IS_ROUTINE}");
    for Target { name, .. } in targets {
        // Telling the kinds apart reads the bodies, so check the whole queue first.
        let excess = |parked, kinds| match overflow(transaction, name, parked, "true", budget)? {
            Some(_) => overflow(transaction, name, parked, kinds, budget),
            None => Ok(None),
        };
        for kinds in [IS_ROUTINE, &others] {
            if let Some(id) = excess(false, kinds)? {
                let sql = format!(
                    "update call set parked = 1, error = ?3
                     where target = ?1 and parked = 0 and id <= ?2 and {kinds}"
                );
                let parked = transaction.execute(&sql, params![name, id, OVERFLOW])?;
                tracing::warn!(name, parked, "parked the oldest deliveries of a full queue");
            }
            if let Some(id) = excess(true, kinds)? {
                let sql = format!(
                    "delete from call where target = ?1 and parked = 1 and id <= ?2 and {kinds}"
                );
                dropped += transaction.execute(&sql, params![name, id])?;
            }
        }
    }
    Ok(dropped)
}

/// Returns the newest delivery of a queue that is beyond both [`QUEUE_LENGTH`] and `budget` bytes.
/// Only rows that meet the SQL condition `kinds` count.
fn overflow(
    connection: &Connection,
    target: &str,
    parked: bool,
    kinds: &str,
    budget: u64,
) -> rusqlite::Result<Option<i64>> {
    let mut statement = connection.prepare_cached(&format!(
        "select id, octet_length(body) from call
         where target = ?1 and parked = ?2 and {kinds} order by id desc"
    ))?;
    let mut rows = statement.query(params![target, parked])?;
    let (mut length, mut bytes) = (0, 0);
    while let Some(row) = rows.next()? {
        length += 1;
        bytes += row.get::<_, i64>(1)?.cast_unsigned();
        if length > QUEUE_LENGTH && bytes > budget {
            return row.get(0).map(Some);
        }
    }
    Ok(None)
}

/// Returns the numbers of pending and parked deliveries.
pub(super) fn count(connection: &Connection) -> rusqlite::Result<(u64, u64)> {
    let mut statement = connection.prepare_cached(
        "select count(*) - coalesce(sum(parked), 0), coalesce(sum(parked), 0) from call",
    )?;
    statement.query_row([], |row| {
        let (waiting, parked): (i64, i64) = (row.get(0)?, row.get(1)?);
        Ok((waiting.cast_unsigned(), parked.cast_unsigned()))
    })
}

#[cfg(test)]
pub(super) mod tests {
    use std::time::Duration;

    use super::*;
    use crate::daemon::handlers::{ATTEMPTS_DEFAULT, Action, Filter, TIMEOUT_DEFAULT};

    const SECOND: Duration = Duration::from_secs(1);

    pub(in crate::daemon::store) fn target(name: &str) -> Target {
        Target {
            name: name.into(),
            action: Action::Program {
                command: vec!["true".into()],
            },
            filter: Filter::default(),
            timeout: TIMEOUT_DEFAULT,
            attempts: ATTEMPTS_DEFAULT,
        }
    }

    pub(in crate::daemon::store) fn now() -> SystemTime {
        SystemTime::UNIX_EPOCH + 1000 * SECOND
    }

    pub(in crate::daemon::store) fn database() -> Connection {
        let connection = Connection::open_in_memory().expect("memory");
        connection.execute_batch(TABLE).expect("valid");
        connection
    }

    fn fill(transaction: &Transaction<'_>, name: &str, events: std::ops::Range<u64>) {
        for event in events {
            write(transaction, &target(name), (event, "{}"), now()).expect("valid");
        }
    }

    fn due(transaction: &Transaction<'_>, at: SystemTime) -> Option<u64> {
        match next(transaction, "a", at).expect("valid") {
            NextCall::Now(call) => Some(call.event),
            NextCall::At(_) | NextCall::Later => None,
        }
    }

    #[test]
    fn later_deliveries_overtake_one_that_awaits_a_retry() {
        let mut connection = database();
        let transaction = connection.transaction().expect("valid");
        fill(&transaction, "a", 7..9);
        fill(&transaction, "b", 7..8);
        assert_eq!(due(&transaction, now()), Some(7));
        let retry = Settled::Retry {
            at: now() + 5 * SECOND,
            error: "busy".into(),
        };
        settle(&transaction, 1, &retry).expect("valid");
        assert_eq!(due(&transaction, now()), Some(8));
        settle(&transaction, 2, &Settled::Done).expect("valid");
        let later = next(&transaction, "a", now()).expect("valid");
        assert_eq!(later, NextCall::At(now() + 5 * SECOND));
        assert_eq!(due(&transaction, now() + 5 * SECOND), Some(7));
        let parked = Settled::Parked {
            error: "gone".into(),
        };
        settle(&transaction, 1, &parked).expect("valid");
        assert_eq!(
            next(&transaction, "a", now()).expect("valid"),
            NextCall::Later
        );
        assert_eq!(count(&transaction).expect("valid"), (1, 1));
        let calls = list(&transaction, None, 10).expect("valid");
        assert_eq!(
            (calls[0].id, calls[0].attempts, calls[0].parked),
            (1, 2, true)
        );
        assert_eq!(calls[0].error.as_deref(), Some("gone"));
    }

    #[test]
    fn redrive_makes_a_parked_delivery_due() {
        let mut connection = database();
        let transaction = connection.transaction().expect("valid");
        fill(&transaction, "a", 7..8);
        let parked = Settled::Parked {
            error: "gone".into(),
        };
        settle(&transaction, 1, &parked).expect("valid");
        let redriven = |id, names: &[&str]| {
            let targets: Vec<Target> = names.iter().map(|name| target(name)).collect();
            redrive(&transaction, id, &targets, now()).expect("valid")
        };
        assert_eq!(redriven(9, &["a"]), Redriven::Unknown);
        assert_eq!(redriven(1, &["b"]), Redriven::NoTarget("a".into()));
        assert!(matches!(redriven(1, &["a"]), Redriven::Again(call) if call.attempts == 0));
        assert_eq!(due(&transaction, now()), Some(7));
    }

    #[test]
    fn deliveries_are_paginated_and_can_be_discarded() {
        let mut connection = database();
        let transaction = connection.transaction().expect("valid");
        fill(&transaction, "a", 1..8);
        let parked = Settled::Parked {
            error: "gone".into(),
        };
        for id in [2, 5, 7] {
            settle(&transaction, id, &parked).expect("valid");
        }
        let pages = || {
            let (mut ids, mut after) = (Vec::new(), None);
            loop {
                let page = list(&transaction, after, 2).expect("valid");
                ids.extend(page.iter().map(|call| call.id));
                let Some(last) = page.last() else { return ids };
                after = Some(CallCursor {
                    parked: last.parked,
                    id: last.id,
                });
            }
        };
        assert_eq!(pages(), [2, 5, 7, 1, 3, 4, 6]);
        assert_eq!(discard(&transaction, 5), Ok(true));
        assert_eq!(discard(&transaction, 5), Ok(false));
        assert_eq!(pages(), [2, 7, 1, 3, 4, 6]);
    }

    #[test]
    fn queue_may_exceed_its_length_within_the_byte_budget() {
        let mut connection = database();
        let transaction = connection.transaction().expect("valid");
        fill(&transaction, "a", 1..QUEUE_LENGTH + 101);
        let bytes = 2 * (QUEUE_LENGTH + 100);
        assert_eq!(overflow(&transaction, "a", false, "true", bytes), Ok(None));
        assert_eq!(
            overflow(&transaction, "a", false, "true", bytes - 6),
            Ok(Some(3))
        );
        assert_eq!(overflow(&transaction, "a", false, "true", 0), Ok(Some(100)));
    }

    #[test]
    fn routine_deliveries_displace_no_others() {
        let mut connection = database();
        let transaction = connection.transaction().expect("valid");
        fill(&transaction, "a", 1..2);
        let body =
            r#"{"id":9007199254740991,"time":"2026-12-02T09:14:03.120Z","kind":"member-updated"}"#;
        for event in 2..2 * QUEUE_LENGTH + 5 {
            write(&transaction, &target("a"), (event, body), now()).expect("valid");
        }
        assert_eq!(bound(&transaction, &[target("a")]), Ok(3));
        assert_eq!(due(&transaction, now()), Some(1));
    }

    #[test]
    fn orphaned_and_overflowing_deliveries_are_parked() {
        let mut connection = database();
        let transaction = connection.transaction().expect("valid");
        fill(&transaction, "gone", 1..3);
        let most = QUEUE_LENGTH;
        fill(&transaction, "a", 1..most + 4);
        assert_eq!(park_others(&transaction, &[target("a")]).expect("valid"), 2);
        assert_eq!(bound(&transaction, &[target("a")]).expect("valid"), 0);
        assert_eq!(count(&transaction).expect("valid"), (most, 5));
        assert_eq!(due(&transaction, now()), Some(4));
        undo(&transaction, 4).expect("valid");
        assert_eq!(count(&transaction).expect("valid"), (0, 5));
    }
}
