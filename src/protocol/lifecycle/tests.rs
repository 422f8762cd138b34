//! Admission, leaving and the reset.

use super::*;
use crate::member::{Generation, NodeId};
use crate::protocol::context::testing::{context, identity, member};
use crate::protocol::{Config, Effects, Event, Input, Node, Startup, Transmit, sync};
use crate::wire;
use crate::wire::{Message, MessageKind, RefusalCode, Table};

const STREAM: StreamId = StreamId(1);

/// Starts the admission of another process under the name of member 1.
fn contested(cx: &mut Context) -> (Lifecycle, Piggyback, Prober) {
    let mut lifecycle = Lifecycle::new(cx);
    let mut piggyback = Piggyback::new(cx);
    let mut prober = Prober::new(cx);

    let mut rival = identity(1);
    rival.generation = Generation(2);
    rival.node_id = NodeId(99);
    let request = Join {
        record: rival.record().unwrap(),
        extensions: Default::default(),
    };

    let admitted = lifecycle.on_join_request(cx, &mut piggyback, &mut prober, STREAM, request);
    assert!(admitted.is_none());
    std::assert_matches!(cx.take_messages()[..], [Message::Ping(_), Message::Ping(_)]);
    (lifecycle, piggyback, prober)
}

/// Starts a leave that times out after the pause tolerance.
fn leaving(cx: &mut Context) -> (Lifecycle, Piggyback, Prober) {
    let mut lifecycle = Lifecycle::new(cx);
    let mut piggyback = Piggyback::new(cx);
    let mut prober = Prober::new(cx);

    let timeout = cx.config.pause_tolerance;
    lifecycle.depart(cx, &mut piggyback, &mut prober, Departure::Leave, timeout);
    (lifecycle, piggyback, prober)
}

#[test]
fn a_contested_name_is_released_after_the_pause_tolerance() {
    let cx = &mut context(0, 2);
    let (lifecycle, mut piggyback, mut prober) = contested(cx);
    assert!(
        !lifecycle
            .admissions
            .on_timer(cx, &mut piggyback, &mut prober, STREAM)
    );
    cx.now = cx.now + cx.config.pause_tolerance;
    assert!(
        lifecycle
            .admissions
            .on_timer(cx, &mut piggyback, &mut prober, STREAM)
    );
}

#[test]
fn a_reset_answers_a_waiting_joiner() {
    let cx = &mut context(0, 2);
    contested(cx).0.reset(cx);
    let [Message::Refused(refused)] = &cx.take_messages()[..] else {
        panic!("expected one refusal")
    };
    assert_eq!(refused.reason, RefusalCode::UNAVAILABLE);
}

#[test]
fn a_leave_completes_with_the_last_ack() {
    let cx = &mut context(0, 3);
    let (mut lifecycle, mut piggyback, mut prober) = leaving(cx);

    // The repeated ack must not count twice.
    for peer in [1, 1, 2] {
        assert!(cx.take_events().is_empty());
        lifecycle.on_leave_ack(
            cx,
            &mut piggyback,
            &mut prober,
            member(peer),
            Departure::Leave,
        );
    }

    let completed = Event::LeaveCompleted {
        acknowledged: 2,
        expected: 2,
    };
    assert_eq!(cx.take_events(), [completed]);
}

#[test]
fn a_leave_that_times_out_counts_only_its_acks() {
    let cx = &mut context(0, 3);
    let (mut lifecycle, mut piggyback, mut prober) = leaving(cx);
    lifecycle.on_leave_ack(cx, &mut piggyback, &mut prober, member(1), Departure::Leave);
    cx.now = cx.now + cx.config.pause_tolerance;
    lifecycle.on_leave_round(cx, &mut piggyback, &mut prober);

    let completed = Event::LeaveCompleted {
        acknowledged: 1,
        expected: 2,
    };
    assert_eq!(cx.take_events(), [completed]);
}

#[test]
fn only_the_holder_of_a_name_announces_a_leave() {
    for (run_state, pings) in [(RunState::Ready, 2), (RunState::Silent, 0)] {
        let cx = &mut context(0, 3);
        cx.run_state = run_state;

        leaving(cx);
        assert_eq!(cx.take_messages().len(), pings);
        assert_eq!(
            cx.own_claim().status.is_active(),
            run_state == RunState::Silent
        );
    }
}

#[test]
fn a_handover_ends_at_its_timeout_without_any_input() {
    let cx = &mut context(0, 2);
    let mut lifecycle = Lifecycle::new(cx);
    let mut events = Piggyback::new(cx).events;
    let began = cx.now;
    let timeout = Duration::from_millis(250);

    events.expect_events(1);
    lifecycle.handover.begin(cx, Departure::Leave, timeout);
    while lifecycle.end_handover(cx, &mut events).is_none() {
        cx.next_timer().unwrap();
    }
    assert_eq!(cx.now.since(began), timeout);
}

#[test]
fn a_joiner_asks_for_another_table_only_if_the_first_stalls() {
    let seed = context(1, 12);
    let [part, end] = &[false, true].map(|last| {
        let table = Table {
            last,
            ..sync::table_frames(&seed).remove(0)
        };
        wire::encode(seed.cluster, &Message::Table(table))
    });

    // Handles `input` at a time in tenths of a second, and returns the joins that the node opens.
    let joins_after = |node: &mut Node, tenths: u32, input: Input<'_>| {
        let mut effects = Effects::new();
        let now = seed.now + Duration::from_millis(100) * tenths;
        node.handle_command(now, input.into(), &mut effects);

        let is_join =
            |frame: &[u8]| wire::peek_kind(seed.cluster, frame) == Some(MessageKind::Join);
        let transmits = effects.outbox.transmits.into_iter();
        Vec::from_iter(transmits.filter_map(|transmit| match transmit {
            Transmit::Open {
                exchange, frames, ..
            } if is_join(&frames[0]) => Some(exchange),
            _ => None,
        }))
    };

    let addresses = &[1, 2, 3].map(|index| identity(index).address);
    let mut startup = Startup::new(1, Duration::ZERO);
    startup.join.extend(addresses.map(Into::into));
    let effects = &mut Effects::new();
    let node = &mut Node::start(identity(20), Config::lan(), startup, seed.now, effects).unwrap();
    let exchange = joins_after(node, 0, Input::Join { addresses })[0];
    let reply = |frame| Input::Reply { exchange, frame };

    // A part of the table arrives every second.
    for tenths in 0..40 {
        if tenths % 10 == 0 {
            assert_eq!(joins_after(node, tenths, reply(part)), []);
        }
        assert_eq!(joins_after(node, tenths, Input::Deadline), []);
    }

    let stalled = &mut node.clone();
    // The driver ends an exchange that makes no progress.
    let mut joins = joins_after(stalled, 40, Input::ExchangeEnded { exchange });
    joins.extend((40..=50).flat_map(|tenths| joins_after(stalled, tenths, Input::Deadline)));
    assert_ne!(joins, []);

    assert_eq!(joins_after(node, 40, reply(end)), []);
    assert!(node.state().ready);
}
