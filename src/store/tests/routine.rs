//! Batching and separate retention of health and update entries.

use std::time::SystemTime;

use super::events::accepted;
use super::history::{block_on, page, reopen};
use super::keeping::Fed;
use super::*;
use crate::member::Health;
use crate::node::{EVENTS_MAX, HealthEvent, Logged, Lookup, Reset};
use crate::store::outbox::{Action, Calls, Filter, TIMEOUT_DEFAULT, Target};

pub(super) fn health(service: &str) -> Logged {
    Logged::Health(HealthEvent {
        member: "n2".parse().expect("valid"),
        service: service.into(),
        instance: service.into(),
        previous: Health::Passing,
        health: Health::Critical,
        reason: String::new(),
        drain_note: None,
    })
}

fn flap(fed: &Fed, count: usize) {
    for _ in 0..count {
        fed.kept.events.append(SystemTime::now(), health("web"));
    }
    fed.store.wake();
}

fn publish(fed: &Fed) -> u64 {
    accepted(fed, None, "x").expect("accepted").id
}

pub(super) fn handler_for(service: &str) -> Target {
    Target {
        name: "handler".into(),
        action: Action::Program {
            command: vec!["true".into()],
        },
        filter: Filter {
            names: vec![service.into()],
            ..Filter::default()
        },
        timeout: TIMEOUT_DEFAULT,
        attempts: 1,
    }
}

#[test]
fn routine_entries_wait_unless_a_handler_takes_them_or_the_batch_is_full() {
    let must_save = |entries: Vec<Logged>| {
        let shared = Shared::default();
        shared.targets.store(vec![handler_for("db")].into());
        let log = EventLog::new(Generation(0), Vec::new(), None);
        for what in entries {
            shared.must_save(&log);
            log.append(SystemTime::now(), what);
        }
        shared.must_save(&log)
    };
    assert!(!must_save(vec![health("web"); 511]));
    assert!(must_save(vec![health("web"); 512]));
    assert!(must_save(vec![health("web"), health("db")]));
    assert!(must_save(vec![
        health("web"),
        crate::json::tests::death(1).what
    ]));
}

#[test]
fn waiting_entries_are_saved_periodically_on_close_and_on_drop() {
    let dir = TestDir::new();
    let (fed, _) = Fed::open(&dir, "default", NOW);
    flap(&fed, 1);
    fed.settle("written", |condition| condition.unsaved_events == 0);
    flap(&fed, 2);
    let fed = reopen(fed, &dir);
    flap(&fed, 4);
    drop(fed);
    assert_eq!(Fed::open(&dir, "default", NOW).1.events.len(), 7);
}

#[test]
fn a_new_handler_does_not_get_entries_that_were_waiting() {
    let dir = TestDir::new();
    let (fed, _) = Fed::open(&dir, "default", NOW);
    flap(&fed, 3);
    fed.store.tell(vec![handler_for("web")]);
    flap(&fed, 1);
    let calls = soon(fed.store.list_calls(None, 9)).expect("read");
    let events: Vec<_> = calls.iter().map(|call| call.event).collect();
    assert_eq!(events, [fed.kept.events.head()]);
}

#[test]
fn evicted_routine_entries_are_read_from_disk_in_order() {
    let dir = TestDir::new();
    let (mut fed, _) = Fed::open(&dir, "default", NOW);
    fed.store.evict_stored_entries();
    let first = publish(&fed);
    for _ in 0..3 {
        flap(&fed, EVENTS_MAX / 2);
        publish(&fed);
    }
    fed.settle("evicted", |_| {
        fed.kept.events.read(0, usize::MAX).entries.len() < 1000
    });
    for _ in 0..2 {
        let log = &fed.kept.events;
        assert_eq!((log.oldest(), log.get(first + 1)), (first, Lookup::Gone));
        std::assert_matches!(block_on(fed.store.lookup(log, first + 1)), Lookup::Found(_));
        let mut cursor = first;
        while cursor < log.head() {
            let read = page(&fed, cursor, 1000);
            assert_eq!(read.reset, None);
            assert!(
                read.entries
                    .iter()
                    .map(|entry| entry.id)
                    .eq(cursor + 1..=read.next)
            );
            cursor = read.next;
        }
        fed = reopen(fed, &dir);
    }
}

#[test]
fn the_size_limit_trims_routine_entries_and_only_their_readers_see_a_gap() {
    let dir = TestDir::new();
    let (fed, _) = Fed::open(&dir, "default", NOW);
    let before_crash = publish(&fed);
    drop(fed);
    let (fed, _) = Fed::open(&dir, "default", NOW);
    fed.store
        .set_retention(Duration::from_secs(DAY), Some(1 << 16));
    let ids = [(); 3].map(|()| {
        flap(&fed, 1000);
        publish(&fed)
    });
    let fed = reopen(fed, &dir);
    let log = &fed.kept.events;
    assert!((100..200).contains(&page(&fed, 0, 9999).entries.len()));
    for (after, next, reset) in [
        (7, before_crash, Some(Reset::Gap)),
        (before_crash, ids[0], Some(Reset::Gap)),
        (ids[0], ids[1], None),
        (ids[0] + 500, ids[1], None),
    ] {
        let read = block_on(fed.store.read_log_ignoring_trimmed(log, after, 1));
        assert_eq!((read.next, read.reset), (next, reset));
        assert_eq!(page(&fed, after, 1).reset, Some(Reset::Gap));
    }
}
