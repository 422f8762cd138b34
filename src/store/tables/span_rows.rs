//! A block range index of the event log, which lets a search skip the entries that cannot match.
//!
//! A row of `log_span` summarises a *span* of consecutive entries: their earliest and latest times,
//! which need not be in order, and their [terms](Term). A span begins after the previous one. Readers
//! still apply their filters, so a summary may say too much, and deleted entries leave it valid.
//!
//! Indexes on the event tables would add several pages to each commit, and need much free space at an
//! upgrade. Spans take about a byte per entry. The writer thread adds them in batches, starting
//! after the last stored span, so it also covers entries that a release without spans has written.

use std::collections::BTreeSet;
use std::time::SystemTime;

use rusqlite::{Connection, Row, Transaction, TransactionBehavior, params};

use super::columns::{has_table, millis, unsigned};
use super::event_rows::{self, Budget, Order};
use super::routine_rows;
use crate::json::kind;
use crate::member::{ChangedKey, keyed_hash};
use crate::node::{KeyConflict, LogEntry, Logged};

/// Maximum entries in a span. A search reads about this many for an isolated match.
const SPAN_ENTRIES: u64 = 128;
/// The number of ids beyond the last span that is worth a commit.
const BATCH_IDS_MIN: u64 = 2048;
/// Bounds one batch, which delays publishers.
const BATCH: Budget = Budget {
    entries: 4096,
    bytes: 4 << 20,
};

/// The hash of something that an entry mentions, ignoring case. The database holds these hashes, so a
/// change to them or to [`Span::add`] needs a new table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Term([u8; 4]);

impl Term {
    pub(crate) fn kind(kind: &str) -> Self {
        Term::new(1, kind)
    }

    /// The entry's [member](Logged::member).
    pub(crate) fn member(name: &str) -> Self {
        Term::new(2, name)
    }

    /// The name of a user event.
    pub(crate) fn event(name: &str) -> Self {
        Term::new(3, name)
    }

    /// The name of a service, or the ID of an instance in an update that names no services.
    pub(crate) fn service(name: &str) -> Self {
        Term::new(4, name)
    }

    /// Any [change of status](Logged::status_change).
    pub(crate) fn status_change() -> Self {
        Term::new(5, "")
    }

    /// `domain` differs for each sort of term, so that a member and an event of the same name get different hashes.
    fn new(domain: u64, text: &str) -> Self {
        let hash = keyed_hash(domain, text.to_ascii_lowercase().as_bytes());
        Term((hash as u32).to_be_bytes())
    }
}

/// Conditions that all of a reader's matches meet.
#[derive(Clone, Default, Debug)]
pub(crate) struct Search {
    pub(crate) since: Option<SystemTime>,
    pub(crate) until: Option<SystemTime>,
    /// Whether the reader must be told of [routine entries](routine_rows) that were deleted early. Other gaps in the
    /// log always stop a search.
    pub(crate) stops_at_trimmed: bool,
    /// A match has a term of each set.
    pub(crate) terms: Vec<BTreeSet<Term>>,
    /// The reader also needs the entries with one of these terms, whether or not they match.
    pub(crate) context: BTreeSet<Term>,
}

impl Search {
    /// Requires one of `terms`, unless there are none.
    pub(crate) fn require_any(&mut self, terms: impl IntoIterator<Item = Term>) {
        let terms = BTreeSet::from_iter(terms);
        if !terms.is_empty() {
            self.terms.push(terms);
        }
    }

    pub(crate) fn matches_everything(&self) -> bool {
        self.since.is_none() && self.until.is_none() && self.terms.is_empty()
    }

    fn may_match(&self, span: &Row) -> rusqlite::Result<bool> {
        let is_whole: bool = span.get(1)?;
        let earliest: i64 = span.get(2)?;
        let latest: i64 = span.get(3)?;
        let terms: Vec<u8> = span.get(4)?;
        let (terms, _) = terms.as_chunks::<4>();

        // Stored times are rounded down to milliseconds, so readers accept one millisecond beyond `until`.
        let overlaps = self.since.is_none_or(|since| latest >= millis(since))
            && self.until.is_none_or(|until| earliest - 1 <= millis(until));
        let has_any = |set: &BTreeSet<Term>| terms.iter().any(|&term| set.contains(&Term(term)));
        // A span that lacks some of its ids is never skipped. Those entries may still be in memory, or else the reader
        // may have to report the gap.
        Ok(!is_whole || has_any(&self.context) || (overlaps && self.terms.iter().all(has_any)))
    }
}

/// The next read of a search: up to `limit` entries with ids above `after`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NextRead {
    pub(crate) after: u64,
    pub(crate) limit: usize,
}

/// Moves `read` past the spans that cannot match, and ends it before the next such span.
pub(crate) fn narrow(
    connection: &Connection,
    mut read: NextRead,
    search: &Search,
) -> rusqlite::Result<NextRead> {
    // What precedes the stored log is either in memory or a gap.
    let is_stored = event_rows::oldest_id(connection)?.is_some_and(|id| id <= read.after + 1);
    // A start on a full disk does not add the table.
    if !is_stored || !has_table(connection, "log_span")? {
        return Ok(read);
    }
    let trimmed = if search.stops_at_trimmed {
        routine_rows::trimmed_run(connection, read.after + 1)?
    } else {
        None
    };

    let mut statement = connection.prepare_cached(
        "select last_id, is_whole, earliest_ms, latest_ms, terms from log_span
         where last_id > ?1 order by last_id",
    )?;
    let mut spans = statement.query([read.after.cast_signed()])?;
    // The number of ids from `read.after` to the end of the last span that must be read.
    let mut wanted_ids = 0;
    while wanted_ids < read.limit as u64
        && let Some(span) = spans.next()?
    {
        let last = unsigned(span, 0)?;
        let reaches_trimmed = trimmed.as_ref().is_some_and(|run| run.start <= last);
        if reaches_trimmed || search.may_match(span)? {
            wanted_ids = last - read.after;
        } else if wanted_ids == 0 {
            // Nothing is wanted yet, so the read can start after this span.
            read.after = last;
        } else {
            // The read stops before this span. That also ends the loop.
            read.limit = wanted_ids as usize;
        }
    }
    Ok(read)
}

/// Adds the table, unless it exists.
pub(crate) fn create(transaction: &Transaction) -> rusqlite::Result<()> {
    transaction.execute_batch(
        "create table if not exists log_span (
             last_id integer primary key,
             is_whole integer not null,
             earliest_ms integer not null,
             latest_ms integer not null,
             terms blob not null
         ) strict",
    )
}

/// Summarises one batch of the stored entries, whose ids are `oldest..=written`, if enough are new. Returns whether
/// another batch may be due.
pub(crate) fn extend(
    connection: &mut Connection,
    oldest: u64,
    written: u64,
) -> rusqlite::Result<bool> {
    let covered = connection
        .prepare_cached("select coalesce(max(last_id), 0) from log_span")?
        .query_row([], |row| unsigned(row, 0))?;
    let first = oldest.max(covered + 1);
    if written < first + BATCH_IDS_MIN {
        return Ok(false);
    }

    let mut spans = Vec::new();
    let mut span = Span::starting_at(first);
    let mut budget = BATCH;
    let mut has_room = true;
    let visit = |entry: LogEntry, bytes, _| {
        if span.entries == SPAN_ENTRIES {
            let next = Span::starting_at(span.last_id + 1);
            spans.push(std::mem::replace(&mut span, next));
        }
        span.add(&entry);
        has_room = budget.spend(bytes);
        has_room
    };
    event_rows::scan_log(connection, first..=written, Order::OldestFirst, visit)?;
    if has_room {
        // The scan has reached the end. Extend the span over any ids that a crash has left unused, so that they do not
        // make another batch due.
        span.last_id = written;
    }
    spans.push(span);

    let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let expired = "delete from log_span where last_id < ?1";
    transaction.execute(expired, [oldest.cast_signed()])?;
    for span in spans {
        span.write(&transaction)?;
    }
    transaction.commit()?;
    Ok(!has_room)
}

struct Span {
    first_id: u64,
    last_id: u64,
    entries: u64,
    earliest_ms: i64,
    latest_ms: i64,
    terms: BTreeSet<Term>,
}

impl Span {
    fn starting_at(first_id: u64) -> Self {
        Span {
            first_id,
            last_id: first_id,
            entries: 0,
            earliest_ms: i64::MAX,
            latest_ms: 0,
            terms: BTreeSet::new(),
        }
    }

    fn add(&mut self, LogEntry { id, time, what }: &LogEntry) {
        self.last_id = *id;
        self.entries += 1;
        self.earliest_ms = self.earliest_ms.min(millis(*time));
        self.latest_ms = self.latest_ms.max(millis(*time));

        let terms = &mut self.terms;
        terms.extend([Term::kind(kind(what)), Term::member(what.member().as_str())]);
        terms.extend(what.status_change().map(|_| Term::status_change()));
        match what {
            Logged::User(event) | Logged::Conflict(KeyConflict { event, .. }) => {
                terms.insert(Term::event(event.name.as_str()));
            }
            Logged::Health(event) => {
                terms.insert(Term::service(&event.service));
            }
            Logged::Update(update) if update.instances.is_empty() => {
                let ids = update.keys.iter().filter_map(ChangedKey::instance);
                terms.extend(ids.map(Term::service));
            }
            Logged::Update(update) => {
                let instances = update.instances.iter();
                terms.extend(instances.map(|instance| Term::service(&instance.service)));
            }
            Logged::Member(_) | Logged::Gap(_) | Logged::Rejected(_) => {}
        }
    }

    fn write(&self, transaction: &Transaction) -> rusqlite::Result<()> {
        let mut statement =
            transaction.prepare_cached("insert into log_span values (?1, ?2, ?3, ?4, ?5)")?;
        // A span is whole if it has an entry for each of its ids.
        let is_whole = self.first_id + self.entries == self.last_id + 1;
        statement.execute(params![
            self.last_id.cast_signed(),
            is_whole,
            self.earliest_ms,
            self.latest_ms,
            Vec::from_iter(self.terms.iter().flat_map(|term| term.0)),
        ])?;
        Ok(())
    }
}
