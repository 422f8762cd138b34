//! Announcing, fetching and serving large metadata.

use super::*;
use crate::member::Status;
use crate::protocol::MetadataChange;
use crate::protocol::context::testing::{context, member};
use crate::protocol::context::{Context, restated};
use crate::protocol::gossip::Disseminator;
use crate::protocol::interface::effects::StreamId;
use crate::wire::{Message, Update};

/// Returns the owner of large metadata and a peer that has received its announcement.
fn announced() -> (Context, Context) {
    let (mut owner, mut peer) = (context(0, 2), context(1, 2));
    let mut gossip = Disseminator::new(&owner);
    let tags = (0..20).map(|n| (format!("tag{n}"), "x".repeat(200)));
    change_local(
        &mut owner,
        &mut gossip,
        &MetadataChange::Tags(tags.collect()),
    )
    .unwrap();
    gossip.flush_local(&mut owner);
    let entry = owner.table.get(member(0)).unwrap();
    let Update::Announced(announcement) = owner.datagram_update(member(0), entry) else {
        panic!("expected an announcement")
    };
    let (update, wanted) = accept_announcement(&mut peer, &announcement).unwrap();
    peer.merge(&update);
    let mut gossip = Disseminator::new(&peer);
    finish_announcement(&mut peer, &mut gossip, member(0), wanted);
    (owner, peer)
}

#[test]
fn announced_metadata_is_fetched_from_its_holder() {
    let (mut owner, mut peer) = announced();
    let [Message::Pull(pull)] = &peer.take_messages()[..] else {
        panic!("expected one request")
    };
    MetadataServer::new().on_pull(&mut owner, StreamId(1), pull);
    let [Message::Values(values)] = &owner.take_messages()[..] else {
        panic!("expected one reply")
    };
    assert!(is_as_announced(&peer, member(0), &values.records[0].record));
    assert_ne!(peer.table.fingerprint(), owner.table.fingerprint());
    peer.merge(&values.records[0]);
    assert_eq!(peer.table.fingerprint(), owner.table.fingerprint());
    assert!(peer.announced.is_idle());
}

#[test]
fn a_reset_abandons_the_fetch() {
    let (_, mut peer) = announced();
    assert!(!peer.announced.is_idle());
    reset(&mut peer);
    assert!(peer.announced.is_idle());
}

#[test]
fn an_unfetched_announcement_is_forwarded_only_while_its_owner_is_active() {
    for status in [Status::Suspect, Status::Dead, Status::Left] {
        let (_, mut peer) = announced();
        let entry = peer.table.get(member(0)).unwrap();
        peer.merge(&restated(entry, entry.record.claim.with_status(status)));
        let update = peer.datagram_update(member(0), peer.table.get(member(0)).unwrap());
        assert_eq!(matches!(update, Update::Announced(_)), status.is_active());
    }
}
