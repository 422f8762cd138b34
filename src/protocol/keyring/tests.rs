//! Keyring distribution and polls.

use super::*;
use crate::member::{Key, KeyringChange};
use crate::protocol::Event;
use crate::protocol::context::testing::{context, identity};
use crate::wire::Message;

fn node(index: u8) -> (Context, KeyManager) {
    let mut keys = KeyManager::default();
    keys.install(&Keyring::of_file(&[Key::from([1; 32])]).unwrap().into());
    (context(index, 2), keys)
}

#[test]
fn a_poll_delivers_a_new_key_and_reports_its_holders() {
    let ((mut cx, mut keys), (mut peer_cx, mut peer)) = (node(0), node(1));
    let change = KeyringChange::Install(Key::from([2; 32]));
    assert_eq!(keys.change(&mut cx, &change), Some(Ok(true)));
    keys.start_poll(&mut cx, Vec::new());
    let [Message::KeyringPush(request)] = &cx.take_messages()[..] else {
        panic!("expected one keyring")
    };
    peer.on_keyring(&mut peer_cx, request);
    let [Message::KeyringSummary(reply)] = &peer_cx.take_messages()[..] else {
        panic!("expected key ids")
    };
    keys.on_key_ids(&mut cx, reply);
    let Some(Event::KeyringPolled(report)) = cx.take_events().pop() else {
        panic!("expected a report")
    };
    let counts: Vec<_> = report.held.iter().map(|it| it.1.keys.len()).collect();
    assert_eq!(counts, [2, 2]);
    assert_eq!(cx.next_timer(), None);
}

#[test]
fn a_reset_reports_the_poll_as_unanswered() {
    let (mut cx, mut keys) = node(0);
    keys.start_poll(&mut cx, Vec::new());
    keys.reset(&mut cx);
    let [Event::KeyringPolled(report)] = &cx.take_events()[..] else {
        panic!("expected one report")
    };
    assert_eq!(report.silent, [identity(1).name]);
    assert!(!keys.is_polling());
}
