//! Both sides of a sync.

use super::*;
use crate::protocol::context::RequestSource;
use crate::protocol::context::testing::{context, identity, member};
use crate::wire::{Advice, Difference, Message};

/// Delivers the digest that `cx` has sent to a peer with ten members, and returns the reply.
fn reply(cx: &mut Context) -> Difference {
    let [message @ Message::Digest(digest)] = &cx.take_messages()[..] else {
        panic!("expected one digest")
    };
    let peer = &mut context(1, 10);
    let (from, bytes) = (
        identity(0).address,
        crate::wire::encode(cx.cluster, message).len(),
    );
    AntiEntropy::new(peer).on_digest(peer, RequestSource::Datagram { from, bytes }, digest);
    let Some(Message::Difference(reply)) = peer.take_messages().pop() else {
        panic!("expected a difference")
    };
    reply
}

#[test]
fn missing_records_are_sent_once_the_address_is_proven() {
    let cx = &mut context(0, 6);
    let (mut sync, mut prober) = (AntiEntropy::new(cx), Prober::new(cx));
    sync.start(cx, &mut prober, member(1), Path::Datagrams);
    for expected in [(Advice::ProveAddress, 0), (Advice::GoOn, 4)] {
        let reply = reply(cx);
        assert_eq!((reply.advice, reply.records.len()), expected);
        assert!(sync.accept_difference(cx, ReplySource::Datagram(identity(1).address), &reply));
        sync.after_difference(cx, &mut prober, &reply, reply.records.len());
    }
    assert_eq!((cx.stats.exchanged_records, cx.next_timer()), (4, None));
}

#[test]
fn a_reply_from_before_a_reset_is_ignored() {
    let cx = &mut context(0, 6);
    let (mut sync, mut prober) = (AntiEntropy::new(cx), Prober::new(cx));
    sync.start(cx, &mut prober, member(1), Path::Datagrams);
    let reply = reply(cx);
    sync.reset(cx);
    assert!(!sync.accept_difference(cx, ReplySource::Datagram(identity(1).address), &reply));
}
