//! Queries on the `call` table, the outbox of handler and webhook deliveries.
//!
//! A *delivery*, or call, is one entry of the event log that awaits sending to one *target*, a handler or webhook. It
//! is pending, or *parked* until an operator *redrives* (retries) it.

use std::time::SystemTime;

use rusqlite::{Connection, OptionalExtension, Row, Transaction, params};

use super::call_queues;
use super::columns::{millis, time, unsigned};
use super::routine_rows::IS_ROUTINE;
use crate::store::outbox::{Call, CallCursor, CallView, NextCall, Redriven, Settled, Target};

/// Each target can always have this many pending deliveries, and as many parked ones.
const QUEUE_LENGTH: u64 = 10_000;
/// On disk, a queue may be longer while its bodies fit in this size. A node that catches up after
/// an absence logs events much faster than a handler can process them.
const QUEUE_BYTES: u64 = 128 << 20;

/// The table of calls, since schema 2.
pub(crate) const TABLE: &str = "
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
pub(crate) fn write(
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
pub(crate) fn bring_forward(transaction: &Transaction<'_>, by_ms: i64) -> rusqlite::Result<()> {
    let sql = "update call set due_ms = due_ms - ?1 where parked = 0";
    transaction.execute(sql, [by_ms]).map(drop)
}

/// Removes the deliveries for event `first` and later, which a failed commit may have left.
pub(crate) fn undo(transaction: &Transaction<'_>, first: u64) -> rusqlite::Result<()> {
    let first = first.cast_signed();
    transaction.execute("delete from call where event_id >= ?1", [first])?;
    Ok(())
}

/// Returns the oldest delivery that is due for `target`, even if it overtakes a retry, or when to check
/// again.
pub(crate) fn next(
    connection: &Connection,
    target: &str,
    now: SystemTime,
) -> rusqlite::Result<NextCall> {
    let mut earliest = connection
        .prepare_cached("select min(due_ms) from call where target = ?1 and parked = 0")?;
    match earliest.query_row([target], |row| row.get::<_, Option<i64>>(0))? {
        None => return Ok(NextCall::Later),
        Some(at) if at > millis(now) => return Ok(NextCall::At(time(at))),
        Some(_) => {}
    }

    // The unary plus keeps SQLite from choosing `call_due` over `call_order`.
    let mut due = connection.prepare_cached(&format!(
        "select {CALL_COLUMNS} from call
         where target = ?1 and parked = 0 and +due_ms <= ?2 order by id limit 1"
    ))?;
    due.query_row(params![target, millis(now)], call)
        .map(NextCall::Now)
}

/// The columns that [`call`] reads.
pub(super) const CALL_COLUMNS: &str = "id, event_id, body, attempts";

pub(crate) fn call(row: &Row<'_>) -> rusqlite::Result<Call> {
    Ok(Call {
        id: row.get::<_, i64>(0)?.cast_unsigned(),
        // A delivery without a log entry is stored with a negative event id.
        event: row.get::<_, i64>(1)?.max(0).cast_unsigned(),
        body: row.get(2)?,
        attempts: row.get(3)?,
    })
}

/// The id of the newest delivery, or 0 if there is none.
pub(crate) fn last_id(connection: &Connection) -> rusqlite::Result<u64> {
    let query = "select coalesce(max(id), 0) from call";
    connection.query_row(query, [], |row| unsigned(row, 0))
}

/// Records the result of an attempt.
///
/// The new count of attempts is the lower of the stored count plus one and the attempt's own number. A repeated result
/// of one attempt is thus not counted twice, and an attempt during which a redrive reset the count becomes the first.
pub(crate) fn settle(
    transaction: &Transaction<'_>,
    id: u64,
    settled: &Settled,
) -> rusqlite::Result<()> {
    let id = id.cast_signed();
    match settled {
        Settled::Done => transaction.execute("delete from call where id = ?1", [id]),
        Settled::Retry { attempt, at, error } => transaction.execute(
            "update call set attempts = min(attempts + 1, ?2), due_ms = ?3, error = ?4 where id = ?1",
            params![id, attempt, millis(*at), error],
        ),
        Settled::Parked { attempt, error } => transaction.execute(
            "update call set attempts = min(attempts + 1, ?2), parked = 1, error = ?3 where id = ?1",
            params![id, attempt, error],
        ),
    }?;
    Ok(())
}

/// Lists up to `limit` deliveries after the cursor: parked ones first, then by id.
pub(crate) fn list(
    connection: &Connection,
    after: Option<CallCursor>,
    limit: usize,
) -> rusqlite::Result<Vec<CallView>> {
    let mut statement = connection.prepare_cached(
        "select id, target, event_id, attempts, parked, due_ms, error, created_ms from call
         where target = ?1 and parked = ?2 and id > ?3 order by id limit ?4",
    )?;
    let start = |parked| CallCursor { parked, id: 0 };
    let after = after.unwrap_or(start(true));
    let then_pending = after.parked.then_some(start(false));

    let mut calls = Vec::new();
    for CallCursor { parked, id } in std::iter::once(after).chain(then_pending) {
        let room = i64::try_from(limit - calls.len()).unwrap_or(i64::MAX);
        // Only the queue of each target is indexed by id, so merge them.
        for target in call_queues::targets(connection, parked)? {
            for call in
                statement.query_map(params![target, parked, id.cast_signed(), room], view)?
            {
                calls.push(call?);
            }
            calls.sort_by_key(|call| (!call.parked, call.id));
            calls.truncate(limit);
        }
    }
    Ok(calls)
}

fn view(row: &Row<'_>) -> rusqlite::Result<CallView> {
    Ok(CallView {
        id: row.get::<_, i64>(0)?.cast_unsigned(),
        target: row.get(1)?,
        // As in `call`, a negative id means that there is no log entry.
        event: row.get::<_, i64>(2)?.max(0).cast_unsigned(),
        attempts: row.get(3)?,
        parked: row.get(4)?,
        due: time(row.get(5)?),
        error: row.get(6)?,
        created: time(row.get(7)?),
    })
}

/// Makes a delivery due at `now` and resets its attempts, if its target is still configured.
pub(crate) fn redrive(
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
pub(crate) fn discard(transaction: &Transaction<'_>, id: u64) -> rusqlite::Result<bool> {
    let dropped = transaction.execute("delete from call where id = ?1", [id.cast_signed()])?;
    Ok(dropped > 0)
}

/// Parks the pending deliveries of targets that are not in `targets`.
pub(crate) fn park_others(
    transaction: &Transaction<'_>,
    targets: &[Target],
) -> rusqlite::Result<usize> {
    let mut parked = 0;
    let is_parked = false;
    for name in call_queues::targets(transaction, is_parked)? {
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
/// [Routine](crate::node::Logged::is_routine) entries and others are limited separately, so that the former displace no
/// user events.
pub(crate) fn bound(transaction: &Transaction<'_>, targets: &[Target]) -> rusqlite::Result<usize> {
    transaction.execute(ORDER_INDEX, [])?;
    // SQLite reports an empty path for a database in memory. There, only `QUEUE_LENGTH` applies.
    let in_memory = transaction.path() == Some("");
    let budget = if in_memory { 0 } else { QUEUE_BYTES };
    let mut dropped = 0;
    for Target { name, .. } in targets {
        for routine in [true, false] {
            let kinds = format!("{IS_ROUTINE} = {routine}");

            let is_parked = false;
            if let Some(id) = overflow(transaction, name, is_parked, routine, budget)? {
                let sql = format!(
                    "update call set parked = 1, error = ?3
                     where target = ?1 and parked = 0 and id <= ?2 and {kinds}"
                );
                let parked = transaction.execute(&sql, params![name, id, OVERFLOW])?;
                tracing::warn!(name, parked, "parked the oldest deliveries of a full queue");
            }

            let is_parked = true;
            if let Some(id) = overflow(transaction, name, is_parked, routine, budget)? {
                let sql = format!(
                    "delete from call where target = ?1 and parked = 1 and id <= ?2 and {kinds}"
                );
                dropped += transaction.execute(&sql, params![name, id])?;
            }
        }
    }
    Ok(dropped)
}

/// Returns the id up to which the oldest deliveries must leave a queue, so that it is within [`QUEUE_LENGTH`] or within
/// `budget` bytes.
fn overflow(
    connection: &Connection,
    target: &str,
    parked: bool,
    routine: bool,
    budget: u64,
) -> rusqlite::Result<Option<i64>> {
    let (mut length, mut bytes) = call_queues::size(connection, target, parked, routine)?;
    let mut statement = connection.prepare_cached(&format!(
        "select id, octet_length(body) from call
         where target = ?1 and parked = ?2 and {IS_ROUTINE} = ?3 order by id"
    ))?;
    let mut oldest = statement.query(params![target, parked, routine])?;

    let mut last = None;
    while length > QUEUE_LENGTH
        && bytes > budget
        && let Some(row) = oldest.next()?
    {
        last = Some(row.get(0)?);
        length -= 1;
        bytes = bytes.saturating_sub(unsigned(row, 1)?);
    }
    Ok(last)
}

/// Parks the deliveries of removed targets and enforces the limits. Returns the pending and parked counts.
pub(crate) fn sweep(
    transaction: &Transaction<'_>,
    targets: &[Target],
) -> rusqlite::Result<(u64, u64)> {
    let parked = park_others(transaction, targets)?;
    if parked > 0 {
        tracing::warn!(
            parked,
            "parked deliveries whose target is no longer configured"
        );
    }
    let dropped = bound(transaction, targets)?;
    if dropped > 0 {
        tracing::error!(
            dropped,
            "dropped the oldest parked deliveries because the outbox is full"
        );
    }
    call_queues::count(transaction)
}

#[cfg(test)]
pub(crate) mod tests {
    use std::time::Duration;

    use super::call_queues::count;
    use super::*;
    use crate::store::outbox::{ATTEMPTS_DEFAULT, Action, Filter, TIMEOUT_DEFAULT};

    const SECOND: Duration = Duration::from_secs(1);

    pub(in crate::store) fn target(name: &str) -> Target {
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

    pub(in crate::store) fn now() -> SystemTime {
        SystemTime::UNIX_EPOCH + 1000 * SECOND
    }

    pub(in crate::store) fn database() -> Connection {
        let mut connection = Connection::open_in_memory().expect("memory");
        let transaction = connection.transaction().expect("valid");
        transaction.execute_batch(TABLE).expect("valid");
        call_queues::rebuild(&transaction).expect("valid");
        transaction.commit().expect("valid");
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
            attempt: 1,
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
            attempt: 2,
            error: "gone".into(),
        };
        for _ in 0..2 {
            settle(&transaction, 1, &parked).expect("valid");
        }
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
            attempt: 1,
            error: "gone".into(),
        };
        settle(&transaction, 1, &parked).expect("valid");
        let redriven = |id, names: &[&str]| {
            let targets: Vec<Target> = names.iter().map(|name| target(name)).collect();
            redrive(&transaction, id, &targets, now()).expect("valid")
        };
        assert_eq!(redriven(9, &["a"]), Redriven::Unknown);
        assert_eq!(redriven(1, &["b"]), Redriven::NoTarget("a".into()));
        std::assert_matches!(redriven(1, &["a"]), Redriven::Again(call) if call.attempts == 0);
        assert_eq!(due(&transaction, now()), Some(7));
    }

    #[test]
    fn deliveries_are_paginated_and_can_be_discarded() {
        let mut connection = database();
        let transaction = connection.transaction().expect("valid");
        fill(&transaction, "a", 1..8);
        let parked = Settled::Parked {
            attempt: 1,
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
    fn queue_sizes_follow_every_change_also_in_an_older_database() {
        for is_migrated_first in [true, false] {
            let mut connection = Connection::open_in_memory().expect("memory");
            let transaction = connection.transaction().expect("valid");
            transaction.execute_batch(TABLE).expect("valid");
            if is_migrated_first {
                call_queues::rebuild(&transaction).expect("valid");
            }
            for event in 1..5 {
                fill(&transaction, "b", event..event + 1);
                fill(&transaction, "a", event..event + 1);
            }
            let error = String::from("gone");
            let parked = Settled::Parked {
                attempt: 1,
                error: error.clone(),
            };
            let retry = Settled::Retry {
                attempt: 1,
                at: now(),
                error,
            };
            for (id, settled) in [
                (1, &retry),
                (2, &retry),
                (3, &parked),
                (5, &parked),
                (7, &parked),
            ] {
                settle(&transaction, id, settled).expect("valid");
            }
            call_queues::rebuild(&transaction).expect("valid");
            settle(&transaction, 1, &Settled::Done).expect("valid");
            redrive(&transaction, 3, &[target("b")], now()).expect("valid");

            assert_eq!(count(&transaction), Ok((5, 2)));
            assert_eq!(
                call_queues::size(&transaction, "a", false, false),
                Ok((4, 8))
            );
            let failing = call_queues::failing(&transaction).expect("valid");
            let failing = failing
                .iter()
                .map(|calls| (calls.are_parked, calls.count, &*calls.target));
            assert_eq!(Vec::from_iter(failing), [(true, 2, "b"), (false, 1, "a")]);
            let listed = list(&transaction, None, 5).expect("valid");
            assert_eq!(
                Vec::from_iter(listed.iter().map(|call| call.id)),
                [5, 7, 2, 3, 4]
            );
        }
    }

    #[test]
    fn queue_may_exceed_its_length_within_the_byte_budget() {
        let mut connection = database();
        let transaction = connection.transaction().expect("valid");
        fill(&transaction, "a", 1..QUEUE_LENGTH + 101);
        let bytes = 2 * (QUEUE_LENGTH + 100);
        assert_eq!(overflow(&transaction, "a", false, false, bytes), Ok(None));
        assert_eq!(
            overflow(&transaction, "a", false, false, bytes - 6),
            Ok(Some(3))
        );
        assert_eq!(overflow(&transaction, "a", false, false, 0), Ok(Some(100)));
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
