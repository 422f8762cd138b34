//! Searches skip the stored entries that cannot match, and no others.

use std::time::SystemTime;

use support::release::Release;

use super::events::draft;
use super::history::{block_on, reopen};
use super::keeping::Fed;
use super::routine::health;
use super::*;
use crate::json::tests::death;
use crate::member::EventName;
use crate::node::{LogEntry, Logged, Reset};
use crate::store::tables::span_rows;

const ENTRIES: u64 = 40_000;
const CHUNK: usize = 1024;
/// The spans around a few matches, and the end of the log that the index does not cover.
const EXAMINED_MAX: usize = 3000;

fn second(number: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(NOW + number) + Duration::from_micros(500)
}

fn user(name: &str, sequence: u64) -> Logged {
    let mut draft = draft(None, "x");
    draft.name = EventName::new(name).expect("valid");
    let origin = "publisher".parse().expect("valid");
    Logged::User(draft.into_event(origin, Generation(9), sequence, 5).into())
}

/// Logs an entry a second, and returns the id before the first. The clock is wrong twice.
fn fill(fed: &Fed, numbers: std::ops::RangeInclusive<u64>) -> u64 {
    let start = fed.kept.events.head();
    for number in numbers {
        let time = match number {
            7000 => second(ENTRIES),
            9000 => second(0),
            _ => second(number),
        };
        let what = match number {
            3000 | 12_000 => user("rare", number),
            5000 => death(1).what,
            6000 => health("Web"),
            _ => user("common", number),
        };
        fed.kept.events.append(time, what);
        if number % 1000 == 0 {
            fed.store.wake();
            fed.settle("written", |condition| condition.unsaved_events == 0);
        }
    }
    start
}

fn await_index(fed: &Fed, dir: &TestDir) {
    let connection = dir.connect();
    let sql = "select coalesce(max(last_id), 0) from log_span";
    let covered = || {
        connection
            .query_row(sql, [], |row| row.get(0))
            .map(i64::cast_unsigned)
            .expect("readable")
    };
    fed.settle("indexed", |_| covered() + 2049 >= fed.kept.events.head());
}

/// Returns the entries that a search has to examine, and the number of gaps that it sees.
fn examine(fed: &Fed, mut after: u64, search: &Search) -> (Vec<Arc<LogEntry>>, usize) {
    let log = &fed.kept.events;
    let mut entries = Vec::new();
    let mut gaps = 0;
    while after < log.head() {
        let read = block_on(fed.store.narrow(log, after, CHUNK, search));
        let page = block_on(fed.store.read_log(log, read.after, read.limit));
        gaps += usize::from(page.reset == Some(Reset::Gap));
        entries.extend(page.entries);
        after = page.next;
    }
    (entries, gaps)
}

fn having(term: Term) -> Search {
    let mut search = Search::default();
    search.require_any([term]);
    search
}

#[test]
fn a_search_examines_few_entries_besides_its_matches_also_in_an_older_database() {
    let dir = TestDir::new();
    let (mut fed, _) = Fed::open(&dir, "default", NOW);
    let start = fill(&fed, 1..=ENTRIES);
    let period = |since: Option<u64>, until: Option<u64>| Search {
        since: since.map(second),
        until: until.map(second),
        ..Search::default()
    };
    let with_context = Search {
        context: [Term::service("web")].into(),
        ..period(None, Some(1))
    };
    let dead = death(1).what;
    let cases = [
        (having(Term::event("rare")), vec![3000, 12_000]),
        (having(Term::event("unknown")), vec![]),
        (having(Term::kind("member-dead")), vec![5000]),
        (having(Term::member(dead.member().as_str())), vec![5000]),
        (having(Term::status_change()), vec![5000]),
        (having(Term::service("wEB")), vec![6000]),
        (period(Some(ENTRIES), None), vec![7000, ENTRIES]),
        (period(None, Some(1)), vec![1, 9000]),
        (with_context, vec![1, 6000, 9000]),
        (period(Some(100), Some(300)), Vec::from_iter(100..=300)),
    ];

    for _ in 0..2 {
        await_index(&fed, &dir);
        for (search, matches) in &cases {
            let (examined, gaps) = examine(&fed, start, search);
            let has = |number: &u64| examined.iter().any(|entry| entry.id == start + number);
            assert!(matches.iter().all(has) && gaps == 0, "{search:?}");
            assert!(
                examined.len() < EXAMINED_MAX,
                "{} for {search:?}",
                examined.len()
            );
        }
        let (examined, _) = examine(&fed, start, &having(Term::event("common")));
        assert_eq!(examined.len() as u64, ENTRIES);

        fed.store.close();
        drop(fed);
        let older = dir.connect();
        older.execute("drop table log_span", []).expect("written");
        drop(older);
        fed = Fed::open(&dir, "default", NOW).0;
    }
}

#[test]
fn a_search_skips_no_gap() {
    let dir = TestDir::new();
    let (fed, _) = Fed::open(&dir, "default", NOW);
    let start = fill(&fed, 1..=10_000);
    drop(fed);
    let (fed, _) = Fed::open(&dir, "default", NOW);
    fill(&fed, 10_001..=ENTRIES);
    // A restart leaves only the end of the log in memory.
    let fed = reopen(fed, &dir);
    await_index(&fed, &dir);

    let mut search = having(Term::event("unknown"));
    assert_eq!(examine(&fed, start, &search).1, 1, "the crash");
    assert_eq!(examine(&fed, 7, &search).1, 2, "an expired cursor");

    let mut connection = dir.connect();
    let immediate = rusqlite::TransactionBehavior::Immediate;
    let transaction = connection
        .transaction_with_behavior(immediate)
        .expect("begun");
    tables::routine_rows::trim(&transaction, 0, |_| true).expect("written");
    transaction.commit().expect("written");
    assert_eq!(examine(&fed, start, &search).1, 1, "of no concern");
    search.stops_at_trimmed = true;
    assert_eq!(examine(&fed, start, &search).1, 2, "the trimmed entry");
}

/// The first span of `n24` has user events, and the health events of its service `db`.
#[test]
fn the_spans_of_every_release_have_the_same_terms() {
    for release in Release::V0_10.and_later() {
        let recorded = fs::read(release.fixture("data-n24/rumord.db")).expect("recorded");
        let dir = TestDir::holding(&recorded);
        let connection = dir.connect();
        let oldest = event_rows::oldest_id(&connection).expect("readable");
        let after = oldest.expect("there") - 1;
        let is_skipped = |term| {
            let read = span_rows::NextRead { after, limit: 1 };
            let read = span_rows::narrow(&connection, read, &having(term));
            read.expect("readable").after > after
        };

        assert!(!is_skipped(Term::kind("user")));
        assert!(!is_skipped(Term::member("n24")));
        assert!(!is_skipped(Term::event("flush")));
        assert!(!is_skipped(Term::service("db")));
        assert!(is_skipped(Term::event("unknown")));
    }
}
