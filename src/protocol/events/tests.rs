//! Tests of the subsystem as the receiver `n0`, with `n1` as the origin.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::member::{Delivery, EventName, Generation, UserEvent};
use crate::protocol::Event;
use crate::protocol::context::testing::{context, identity, member};

pub fn series(generation: u64) -> Series {
    Series::new(member(1), Generation(generation))
}

pub fn event(generation: u64, sequence: u64) -> Arc<UserEvent> {
    Arc::new(UserEvent {
        origin: identity(1).name,
        generation: Generation(generation),
        delivery: Delivery::AtLeastOnce,
        sequence,
        key: None,
        unix_ms: 0,
        name: EventName::new("e").unwrap(),
        payload: vec![0; 10],
    })
}

pub fn numbers(events: &[Arc<UserEvent>]) -> Vec<u64> {
    events.iter().map(|event| event.sequence).collect()
}

/// A receiver whose table has the origin in generation 9.
pub fn receiver() -> (UserEvents, Context) {
    let mut cx = context(0, 1);
    let mut origin = identity(1);
    origin.generation = Generation(9);
    cx.merge(&origin.record().unwrap());
    (UserEvents::new(&cx.config), cx)
}

#[test]
fn an_overtaken_event_is_a_gap() {
    let gap = Event::UserMissed {
        first: series(8).event(1),
        last: 1,
    };
    let (mut state, mut cx) = receiver();
    for generation in [9, 8, 8] {
        state.accept(&mut cx, &event(generation, 1), member(1));
    }
    assert_eq!(cx.take_events(), [Event::User(event(9, 1)), gap]);
    assert!(!state.gaps.may_acknowledge(&cx, member(1)));
}

#[test]
fn a_lost_event_of_a_discarded_local_run_is_a_gap() {
    let (mut state, mut cx) = receiver();
    let discarded = Series::new(cx.local.hash, Generation(0));
    state.skip(&mut cx, discarded, 2);
    let first = discarded.event(1);
    assert_eq!(cx.take_events(), [Event::UserMissed { first, last: 2 }]);
}

#[test]
fn delivery_and_fetching_pause_while_the_store_is_behind() {
    let (mut state, mut cx) = receiver();
    state.attach_store(&[]);
    for sequence in 1..=20_000 {
        state.accept(&mut cx, &event(9, sequence), member(1));
    }
    assert_eq!((cx.take_events().len(), state.held_count()), (8192, 0));
    assert_eq!(state.next_fetch_due(&cx), None);
    state.on_stored(&mut cx, &[series(9).event(8192)]);
    assert!(state.next_fetch_due(&cx).is_some());
    assert!(state.accept(&mut cx, &event(9, 8193), member(1)));
}

#[test]
fn the_heads_of_a_forgotten_origin_outlast_every_retention() {
    let (mut state, mut listed) = receiver();
    for sequence in [1, 2, 5] {
        state.accept(&mut listed, &event(9, sequence), member(1));
    }
    state.forget_events_of(member(1));
    assert_eq!(state.held_count(), 1, "its last event is still owed");
    let mut cx = context(0, 1);
    cx.now = cx.now + Duration::from_hours(365 * 24);
    state.tidy_events(&mut cx);
    assert!(state.has(&series(9).event(2)));
}

#[test]
fn a_failed_fetch_does_not_end_the_search_for_an_overtaken_series() {
    let (mut state, mut cx) = receiver();
    state.accept(&mut cx, &event(9, 1), member(1));
    state.want(&mut cx, &series(8).event(2), member(1), Duration::ZERO);
    let key = FetchKey::of(&series(8).event(2));
    let exchange = cx.new_exchange_id();
    state.fetches.started(&[(key, 1)], member(1), exchange);
    state.on_event_pull_failed(&mut cx, exchange, member(1));
    assert_eq!(cx.take_events(), [Event::User(event(9, 1))]);
    assert_eq!(state.fetches.wanted(&key), Some(2));
}

#[test]
fn a_later_series_waits_only_if_a_peer_offers_it() {
    for (source, is_waiting) in [(member(1), false), (member(2), true)] {
        let (mut state, mut cx) = receiver();
        for generation in [7, 8] {
            state.want(
                &mut cx,
                &series(generation).event(1),
                source,
                Duration::ZERO,
            );
        }
        assert_eq!(state.sequencer.is_blocking(series(7)), is_waiting);
    }
}

#[test]
fn large_events_fill_the_write_window_by_their_size() {
    let (mut state, mut cx) = receiver();
    state.attach_store(&[]);
    for sequence in 1..=200 {
        let mut large = event(9, sequence);
        Arc::make_mut(&mut large).payload = vec![0; 64 << 10];
        state.accept(&mut cx, &large, member(1));
    }
    assert_eq!(cx.take_events().len(), 128);
}
