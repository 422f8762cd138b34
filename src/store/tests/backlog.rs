//! The writer's work beside large tables, in bytes read. SQLite caches only a few pages.

use std::time::SystemTime;

use super::events::accepted;
use super::keeping::Fed;
use super::routine::handler_for;
use super::*;
use crate::store::outbox::{CallCursor, Calls, NextCall, Outbox};

/// A few paths through the B-trees. Each table below is over ten times as large.
const BYTES_MAX: u64 = 128 << 10;

/// The row number `n` of each table that a sweep visits.
const ROWS: [&str; 4] = [
    "call (target, event_id, body, attempts, parked, due_ms, created_ms)
     select 'handler', n, '{}', 1, n % 2, 1 << 50, 0",
    "idempotency (scope, key, fingerprint, owner, lease_ms, status, bytes, created_ms, expires_ms)
     select '', n, randomblob(32), 0, 0, 200, 1, 0, 1 << 50",
    "event_key (key, log_id, origin, generation, sequence, content, unix_ms, kept_ms)
     select randomblob(16), n, 'n2', 1, n, x'', 0, (1 << 50) + n",
    "event_mark (origin, delivery, generation, upto) select n << 40, 1, 1 << 40, 1 << 40",
];

/// Inserts in batches, because the watchdog fails a long write.
fn insert(fed: &Fed, rows: &str, count: u32) {
    const BATCH: u32 = 2000;
    for first in (1..=count).step_by(BATCH as usize) {
        let last = count.min(first + BATCH - 1);
        let sql = format!(
            "with recursive numbers (n) as (select ?1 union all select n + 1 from numbers where n < ?2)
             insert into {rows} from numbers"
        );
        on_writer(fed, move |connection| {
            connection.execute(&sql, [first, last])
        });
    }
}

/// Runs `read` on the writer's thread, after all that it has been asked to do.
fn on_writer<T: Send + 'static>(
    fed: &Fed,
    read: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
) -> T {
    let (reply, answer) = oneshot::channel();
    fed.store.query(reply, read);
    soon(answer).expect("readable")
}

fn bytes_read_by(fed: &Fed, work: impl FnOnce()) -> u64 {
    let total = || {
        on_writer(fed, |_| {
            let counters = fs::read_to_string("/proc/thread-self/io").expect("readable");
            let rchar = counters.split_whitespace().nth(1).expect("there");
            Ok(rchar.parse::<u64>().expect("a number"))
        })
    };
    let before = total();
    work();
    total() - before
}

fn sweep(fed: &Fed) {
    fed.store.follow(fed.kept.clone());
}

#[test]
fn sweeps_and_pages_of_the_outbox_do_not_read_the_backlog() {
    let dir = TestDir::new();
    let (fed, _) = Fed::open(&dir, "default", NOW);
    fed.store.tell(vec![handler_for("web")]);
    for rows in ROWS {
        insert(&fed, rows, 60_000);
    }

    let swept = bytes_read_by(&fed, || sweep(&fed));
    assert!(swept < BYTES_MAX, "{swept}");
    let failing = fed.store.failing_calls();
    assert_eq!(
        Vec::from_iter(failing.iter().map(|calls| calls.count)),
        [30_000; 2]
    );

    let listed = bytes_read_by(&fed, || {
        let last_parked = CallCursor {
            parked: true,
            id: 59_997,
        };
        for (after, ids) in [(None, [1, 3]), (Some(last_parked), [59_999, 2])] {
            let calls = soon(fed.store.list_calls(after, 2)).expect("read");
            assert_eq!(Vec::from_iter(calls.iter().map(|call| call.id)), ids);
        }
        let next = soon(fed.store.next_due("handler", SystemTime::now()));
        std::assert_matches!(next, Ok(NextCall::At(_)));
    });
    assert!(listed < BYTES_MAX, "{listed}");
}

#[test]
fn a_sweep_after_new_events_evicts_the_oldest_keys() {
    let dir = TestDir::new();
    let (fed, _) = Fed::open(&dir, "default", NOW);
    insert(&fed, ROWS[2], 131_072 + 3);
    accepted(&fed, None, "x").expect("accepted");
    sweep(&fed);

    let oldest: i64 = on_writer(&fed, |connection| {
        connection.query_row("select min(log_id) from event_key", [], |row| row.get(0))
    });
    assert_eq!(oldest, 4);
}
