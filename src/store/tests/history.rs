//! Retention limits, gap entries, and reads of entries that have left memory.

use super::events::{foreign, receive};
use super::keeping::Fed;
use super::*;
use crate::node::{EVENT_AGE_MAX, EVENTS_MAX, Logged, Lookup, Page, Reset};
use crate::store::writer::retention::{Pruner, Retention};

fn range(first: u64, last: u64) -> EventRange {
    EventRange::new("n2".parse().expect("valid"), Generation(9), first..=last)
}

fn fill(fed: &mut Fed, count: u64, payload: &str) {
    receive(
        fed,
        (1..=count).map(|n| foreign(n, None, 5, payload)).collect(),
    );
}

fn fetch(fed: &Fed, first: u64, last: u64) -> Vec<u64> {
    let (reply, answer) = oneshot::channel();
    fed.store.read_events(vec![range(first, last)], reply);
    let events = soon(answer).expect("readable");
    events.iter().map(|event| event.sequence).collect()
}

pub(super) fn block_on<T>(future: impl Future<Output = Result<T, Unreadable>>) -> T {
    soon(future).expect("readable")
}

pub(super) fn page(fed: &Fed, after: u64, limit: usize) -> Page {
    block_on(fed.store.read_log(&fed.kept.events, after, limit))
}

pub(super) fn reopen(fed: Fed, dir: &TestDir) -> Fed {
    fed.store.close();
    drop(fed);
    Fed::open(dir, "default", NOW).0
}

#[test]
fn entries_evicted_from_memory_are_read_from_disk() {
    let dir = TestDir::new();
    let (mut fed, _) = Fed::open(&dir, "default", NOW);
    let first = fed.append(1);
    fill(&mut fed, EVENTS_MAX as u64 + 100, "x");
    for _ in 0..2 {
        assert_eq!(fed.kept.events.oldest(), first + 101);
        for (after, from, reset) in [
            (0, first, None),
            (first + 99, first + 100, None),
            (7, first, Some(Reset::Gap)),
            (u64::MAX, first, Some(Reset::Ahead)),
        ] {
            let read = page(&fed, after, 2);
            assert_eq!(
                (read.entries[0].id, read.next, read.reset),
                (from, from + 1, reset)
            );
            assert_eq!(page(&fed, after, 0).next, from - 1);
        }
        let found = block_on(fed.store.lookup(&fed.kept.events, first + 1));
        std::assert_matches!(found, Lookup::Found(entry) if entry.id == first + 1);
        assert_eq!(fetch(&fed, 3, 5), [3, 4, 5]);
        assert_eq!(fetch(&fed, 1, u64::MAX).len(), 4096, "one reply is bounded");
        fed = reopen(fed, &dir);
    }
}

#[test]
fn the_size_limit_deletes_the_oldest_events() {
    let dir = TestDir::new();
    let (mut fed, _) = Fed::open(&dir, "default", NOW);
    fed.store
        .set_retention(Duration::from_secs(DAY), Some(1 << 20));
    fill(&mut fed, 100, &"x".repeat(65_000));
    let fed = reopen(fed, &dir);
    assert_eq!(fetch(&fed, 1, 100), (85..=100).collect::<Vec<_>>());
}

#[test]
fn expired_events_are_not_served_and_are_deleted_after_a_week() {
    let dir = TestDir::new();
    let (mut fed, _) = Fed::open(&dir, "default", NOW);
    fill(&mut fed, 50, "x");
    let mut other = dir.connect();
    let age = "update user_event set kept_ms = kept_ms - 2 * 86400000 where sequence < 48";
    other.execute(age, []).expect("written");
    assert_eq!(fetch(&fed, 1, 50), [48, 49, 50]);
    assert!(fetch(&fed, 1, 47).is_empty());
    fed.store.set_retention(Duration::from_secs(3 * DAY), None);
    assert_eq!(fetch(&fed, 1, 50).len(), 50);

    let retention = Retention {
        bytes: Some(u64::MAX),
        ..Retention::default()
    };
    let wait = EVENT_AGE_MAX - Duration::from_secs(DAY);
    let later = clock::Reading(fed.store.shared.clock.now().0 + wait.as_millis() as i64);
    let pruned = Pruner::default().prune(&mut other, retention, &fed.kept.events, later);
    pruned.expect("written");
    assert_eq!(fed.kept.events.read(0, 50).entries.len(), 3);
    assert_eq!(fetch(&fed, 1, 50), [48, 49, 50]);
}

#[test]
fn a_gap_keeps_its_place_in_the_log_and_survives_a_restart() {
    let dir = TestDir::new();
    let (mut fed, _) = Fed::open(&dir, "default", NOW);
    fed.store.receive(vec![foreign(1, None, 5, "before")]);
    fed.store.receive(vec![Arrival::Gap(range(2, 7))]);
    let late = [foreign(7, None, 5, "skipped"), foreign(8, None, 5, "after")];
    receive(&mut fed, late.into());
    fed.store.close();
    drop(fed);
    let (fed, restored) = Fed::open(&dir, "default", NOW);
    let entries = page(&fed, 0, 9).entries;
    assert_eq!(entries.len(), 3);
    assert_eq!(entries[1].what, Logged::Gap(range(2, 7)));
    assert_eq!(restored.gaps, [range(2, 7)]);
}
