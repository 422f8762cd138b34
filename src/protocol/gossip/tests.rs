//! Push and piggyback.

use super::*;
use crate::member::Status;
use crate::protocol::context::restated;
use crate::protocol::context::testing::{context, member};
use crate::wire::Update;

/// Runs the push timer until it stops, and returns the number of datagrams per round.
fn push_all(cx: &mut Context, gossip: &mut Disseminator) -> Vec<usize> {
    let round = || {
        gossip.arm_push(cx);
        cx.next_timer()?;
        gossip.on_push(cx);
        Some(cx.take_messages().len())
    };
    std::iter::from_fn(round).collect()
}

#[test]
fn an_update_is_pushed_in_three_rounds_unless_reset() {
    let cx = &mut context(0, 30);
    let mut gossip = Disseminator::new(cx);
    gossip.publish(cx, member(1), Form::Record, Urgency::Normal);
    assert_eq!(push_all(cx, &mut gossip), [5, 3, 2]);
    gossip.publish(cx, member(2), Form::Record, Urgency::Normal);
    gossip.reset(cx);
    assert!(push_all(cx, &mut gossip).is_empty());
}

#[test]
fn a_routine_change_does_not_narrow_the_rounds_of_its_batch() {
    let cx = &mut context(0, 30);
    let mut gossip = Disseminator::new(cx);
    gossip.publish(cx, member(1), Form::Record, Urgency::Routine);
    gossip.publish(cx, member(2), Form::Record, Urgency::Normal);
    assert_eq!(push_all(cx, &mut gossip), [5, 3, 2]);
}

#[test]
fn a_suspicion_of_the_receiver_precedes_all_other_updates() {
    let cx = &mut context(0, 100);
    let mut piggyback = Piggyback::new(cx);
    for index in 2..100 {
        piggyback
            .gossip
            .publish(cx, member(index), Form::Record, Urgency::First);
    }
    let entry = cx.table.get(member(1)).unwrap();
    cx.merge(&restated(
        entry,
        entry.record.claim.with_status(Status::Suspect),
    ));
    let built = piggyback.build(cx, member(1), 400, Fill::Updates);
    std::assert_matches!(&built.updates[0], Update::Status(it) if it.member == member(1));
    assert!((2..20).contains(&built.updates.len()));
}
