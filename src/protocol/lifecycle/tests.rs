//! Admission, leaving and the reset.

use super::*;
use crate::member::{Generation, NodeId};
use crate::protocol::Event;
use crate::protocol::context::testing::{context, identity, member};
use crate::protocol::gossip::Piggyback;
use crate::protocol::probe::Prober;
use crate::wire::Message;

const STREAM: StreamId = StreamId(1);

/// Starts the admission of another process under the name of member 1.
fn contested(cx: &mut Context) -> (Lifecycle, Piggyback, Prober) {
    let (mut lifecycle, mut piggyback, mut prober) =
        (Lifecycle::new(cx), Piggyback::new(cx), Prober::new(cx));
    let mut rival = identity(1);
    (rival.generation, rival.node_id) = (Generation(2), NodeId(99));
    let record = rival.record().unwrap();
    let admitted = lifecycle.on_join_request(cx, &mut piggyback, &mut prober, STREAM, record);
    assert!(admitted.is_none());
    assert!(matches!(
        cx.take_messages()[..],
        [Message::Ping(_), Message::Ping(_)]
    ));
    (lifecycle, piggyback, prober)
}

#[test]
fn a_contested_name_is_released_after_the_pause_tolerance() {
    let cx = &mut context(0, 2);
    let (lifecycle, mut piggyback, mut prober) = contested(cx);
    assert!(!lifecycle.on_admission_timer(cx, &mut piggyback, &mut prober, STREAM));
    cx.now = cx.now + cx.config.pause_tolerance;
    assert!(lifecycle.on_admission_timer(cx, &mut piggyback, &mut prober, STREAM));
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
    let (mut lifecycle, mut piggyback, mut prober) =
        (Lifecycle::new(cx), Piggyback::new(cx), Prober::new(cx));
    let timeout = cx.config.pause_tolerance;
    lifecycle.depart(cx, &mut piggyback, &mut prober, Departure::Leave, timeout);
    for peer in [1, 1, 2] {
        assert!(cx.take_events().is_empty());
        lifecycle.on_leave_ack(cx, &mut piggyback, &mut prober, member(peer));
    }
    let completed = Event::LeaveCompleted {
        acknowledged: 2,
        expected: 2,
    };
    assert_eq!(cx.take_events(), [completed]);
}
