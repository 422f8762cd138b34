//! Queries on the `idempotency` table, which lets a client retry an HTTP request without repeating its effect.
//!
//! The first request with a key takes a *lease* on it, and later stores its response, which retries then get. A row's
//! `status` is null until then. The `scope` is the client's authenticated identity, the `fingerprint` is a hash of the
//! request, and the `owner` identifies the attempt that holds the lease.
//!
//! Subtracting `lag_ms` converts a stored wall-clock time to the [store's clock](super::clock).

use std::time::{Duration, SystemTime};

use rusqlite::{Connection, OptionalExtension, Params, Transaction, params};

use super::clock::Reading;
use super::columns::millis;
use crate::member::EventKey;
use crate::store::idempotency::{Answer, Keyed, Token};

/// How long a response is stored.
pub(crate) const LIFETIME: Duration = Duration::from_hours(24);
/// How long a request holds its key before a retry may take over. This is several times the
/// duration of the slowest requests, join and leave.
pub(crate) const LEASE: Duration = Duration::from_secs(60);
/// Estimated fixed overhead of a row, in bytes.
const ROW_BYTES: usize = 128;
/// Maximum expired rows deleted at once, which bounds the delay for other writes.
const EXPIRE_MAX: i64 = 10_000;

/// The row stored for a key.
pub(crate) struct Known {
    pub(crate) fingerprint: [u8; 32],
    /// When the lease expires.
    pub(crate) lease_end: Reading,
    pub(crate) answer: Option<Answer>,
}

/// Looks up a key, ignoring a row that has expired at `now`.
pub(crate) fn find(
    transaction: &Transaction,
    keyed: &Keyed,
    now: Reading,
) -> rusqlite::Result<Option<Known>> {
    let mut statement = transaction.prepare_cached(
        "select fingerprint, lease_ms - lag_ms, status, headers, body from idempotency
         where scope = ?1 and key = ?2 and expires_ms - lag_ms > ?3",
    )?;
    let row = statement.query_row(params![keyed.scope, keyed.key, now.0], |row| {
        let status: Option<u16> = row.get(2)?;
        let headers: Option<String> = row.get(3)?;
        Ok(Known {
            fingerprint: row.get(0)?,
            lease_end: Reading(row.get(1)?),
            answer: match status {
                Some(status) => Some(Answer {
                    status,
                    headers: serde_json::from_str(&headers.unwrap_or_default()).unwrap_or_default(),
                    body: row.get(4)?,
                }),
                None => None,
            },
        })
    });
    row.optional()
}

/// Atomically claims a key for `owner` if it is unknown or has expired. A retry of the same request may also take over
/// a lease that has run out without a response. Returns whether the key was claimed.
pub(crate) fn take(
    transaction: &Transaction,
    keyed: &Keyed,
    owner: Token,
    now: Reading,
    lease: Duration,
) -> rusqlite::Result<bool> {
    let mut statement = transaction.prepare_cached(
        "insert into idempotency
         (scope, key, fingerprint, owner, lease_ms, bytes, created_ms, expires_ms, lag_ms)
         values (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)
         on conflict (scope, key) do update set
         fingerprint = excluded.fingerprint, owner = excluded.owner,
         lease_ms = excluded.lease_ms, event_key = null, status = null, headers = null,
         body = null, bytes = excluded.bytes, created_ms = excluded.created_ms,
         expires_ms = excluded.expires_ms, lag_ms = excluded.lag_ms
         where idempotency.expires_ms - idempotency.lag_ms <= ?10
         or (idempotency.status is null and idempotency.lease_ms - idempotency.lag_ms <= ?10
             and idempotency.fingerprint = excluded.fingerprint)
         returning 1",
    )?;

    let wall = SystemTime::now();
    let now_ms = millis(wall);
    let taken: Option<i64> = statement
        .query_row(
            params![
                keyed.scope,
                keyed.key,
                keyed.fingerprint,
                owner.0.cast_signed(),
                now_ms.saturating_add(lease.as_millis() as i64),
                bytes(keyed, None) as i64,
                now_ms,
                now_ms.saturating_add(LIFETIME.as_millis() as i64),
                now.lag_behind(wall),
                now.0,
            ],
            |row| row.get(0),
        )
        .optional()?;
    Ok(taken.is_some())
}

/// Stores the response, if `owner` still holds the lease. `event` is the cluster-wide key of the event that the request
/// has published, by which `release` finds the row.
pub(crate) fn complete(
    transaction: &Transaction,
    keyed: &Keyed,
    owner: Token,
    answer: &Answer,
    event: Option<EventKey>,
) -> rusqlite::Result<bool> {
    let mut statement = transaction.prepare_cached(
        "update idempotency set status = ?4, headers = ?5, body = ?6, bytes = ?7, event_key = ?8
         where scope = ?1 and key = ?2 and owner = ?3 and status is null",
    )?;
    let changed = statement.execute(params![
        keyed.scope,
        keyed.key,
        owner.0.cast_signed(),
        answer.status,
        headers_text(answer),
        answer.body,
        bytes(keyed, Some(answer)) as i64,
        event.map(|EventKey(bytes)| bytes),
    ])?;
    Ok(changed > 0)
}

/// Deletes the key if `owner` still holds it and has stored no response.
pub(crate) fn abandon(
    transaction: &Transaction,
    keyed: &Keyed,
    owner: Token,
) -> rusqlite::Result<bool> {
    let mut statement = transaction.prepare_cached(
        "delete from idempotency
         where scope = ?1 and key = ?2 and owner = ?3 and status is null",
    )?;
    let changed = statement.execute(params![keyed.scope, keyed.key, owner.0.cast_signed()])?;
    Ok(changed > 0)
}

/// Deletes the responses for an event whose key has passed to another event, as when two nodes accepted the key at
/// once. A retry then learns of that other event. Returns the space freed.
pub(crate) fn release(
    transaction: &Transaction,
    EventKey(event): EventKey,
) -> rusqlite::Result<KeyCount> {
    let sql = "delete from idempotency where event_key = ?1 returning bytes";
    delete(transaction, sql, [event])
}

/// Runs a deletion that returns the size of each row.
fn delete(
    transaction: &Transaction,
    sql: &str,
    parameters: impl Params,
) -> rusqlite::Result<KeyCount> {
    let mut statement = transaction.prepare_cached(sql)?;
    let bytes = statement.query_map(parameters, |row| row.get::<_, i64>(0))?;
    let mut freed = KeyCount::default();
    for bytes in bytes {
        freed.keys += 1;
        freed.bytes += bytes?.unsigned_abs();
    }
    Ok(freed)
}

/// Removes a row that a failed commit may have left.
pub(crate) fn undo(transaction: &Transaction, keyed: &Keyed) -> rusqlite::Result<()> {
    transaction.execute(
        "delete from idempotency where scope = ?1 and key = ?2",
        params![keyed.scope, keyed.key],
    )?;
    Ok(())
}

/// Deletes one batch of expired rows. Returns the space freed.
pub(crate) fn expire(transaction: &Transaction, now: Reading) -> rusqlite::Result<KeyCount> {
    let sql = "delete from idempotency where rowid in
        (select rowid from idempotency where expires_ms - lag_ms <= ?1 limit ?2) returning bytes";
    delete(transaction, sql, [now.0, EXPIRE_MAX])
}

/// Returns the number and total size of stored keys.
pub(crate) fn measure(connection: &Connection) -> rusqlite::Result<KeyCount> {
    let query = "select count(*), ifnull(sum(bytes), 0) from idempotency";
    connection.query_row(query, [], |row| {
        let keys: i64 = row.get(0)?;
        let bytes: i64 = row.get(1)?;
        Ok(KeyCount {
            keys: keys.unsigned_abs(),
            bytes: bytes.unsigned_abs(),
        })
    })
}

/// Returns the size of a key's row, even if it has expired.
pub(crate) fn held_bytes(
    transaction: &Transaction,
    keyed: &Keyed,
) -> rusqlite::Result<Option<u64>> {
    let mut statement = transaction
        .prepare_cached("select bytes from idempotency where scope = ?1 and key = ?2")?;
    let bytes = statement.query_row(params![keyed.scope, keyed.key], |row| row.get::<_, i64>(0));
    Ok(bytes.optional()?.map(i64::unsigned_abs))
}

/// Returns the accounted size of a key and its response.
pub(crate) fn bytes(keyed: &Keyed, answer: Option<&Answer>) -> usize {
    let answer = answer.map_or(0, |answer| {
        let headers = answer.headers.iter();
        let headers: usize = headers.map(|(name, value)| name.len() + value.len()).sum();
        headers + answer.body.len()
    });
    ROW_BYTES + keyed.scope.len() + keyed.key.len() + answer
}

fn headers_text(answer: &Answer) -> String {
    // Pairs of strings always serialize.
    serde_json::to_string(&answer.headers).unwrap_or_default()
}

/// The number and total size of stored idempotency keys.
#[derive(Clone, Copy, Default)]
pub(crate) struct KeyCount {
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
}

impl KeyCount {
    pub(crate) fn without(self, freed: KeyCount) -> KeyCount {
        KeyCount {
            keys: self.keys.saturating_sub(freed.keys),
            bytes: self.bytes.saturating_sub(freed.bytes),
        }
    }
}
