//! The `patches` target: a member announces a change to its services, and the fuzzer replaces the
//! metadata patch in that announcement.
//!
//! A patch is the difference between two versions of a member's metadata. The *owner* is the member
//! whose service instances change.

use std::time::Duration;

use rumord::internals::wire::{self, Carrier, Extension, Message, News};

use super::cluster::{Arrival, Cluster, MEMBERS, OWNER, name, tag};
use super::commands::Opcode;
use super::cursor::Cursor;

/// The changes that the owner can make, each with the number of its instance.
const CHANGES: [(Opcode, u8); 5] = [
    (Opcode::SetHealth, EXISTING_INSTANCE),
    (Opcode::Register, EXISTING_INSTANCE),
    (Opcode::Register, NEW_INSTANCE),
    (Opcode::Deregister, EXISTING_INSTANCE),
    // This command ignores the number.
    (Opcode::SetAttribute, 0),
];
const EXISTING_INSTANCE: u8 = 3;
const NEW_INSTANCE: u8 = 100;
/// The maximum size of an extension.
const EXTENSION_BYTES_MAX: usize = 1024;
/// The deliveries and deadlines within which a change must be announced.
const STEPS_MAX: usize = 10_000;

/// The first byte selects the change, and the rest replaces the bytes of its patch. Nodes
/// must only ever hold the old or the new metadata, and all must obtain the new.
pub fn run(bytes: &[u8]) {
    let mut input = Cursor::new(bytes);
    let mut cluster = Cluster::formed();
    let old = cluster.node(OWNER).own_metadata().cloned();
    let mut news = announce(&mut cluster, input.byte());
    let new = cluster.node(OWNER).own_metadata().cloned();

    let replacement = Extension {
        tag: Extension::KEYED_PATCHES,
        bytes: input.take(EXTENSION_BYTES_MAX).to_vec().into(),
    };
    news.gossip.extensions = vec![replacement].into();
    let frame = cluster.next_arrival().and_then(Arrival::frame);
    *frame.expect("the announcement is in flight") = wire::encode(tag(), &Message::News(news));

    let owner = name(OWNER);
    let deadline = cluster.now + Duration::from_secs(10);
    for number in 1..=MEMBERS {
        loop {
            let record = cluster.node(number).record_of(&owner);
            let stored = &record.expect("the owner is listed").metadata;
            if *stored == new {
                break;
            }
            assert_eq!(*stored, old, "a patch produced wrong metadata");
            assert!(
                cluster.step() && cluster.now < deadline,
                "node {number} missed the change"
            );
        }
    }
}

/// Makes a change, and runs until the next message is its announcement.
fn announce(cluster: &mut Cluster, choice: u8) -> News {
    let (opcode, number) = CHANGES[usize::from(choice) % CHANGES.len()];
    cluster.execute_opcode(OWNER, opcode, number, b"error");

    for _ in 0..STEPS_MAX {
        if let Some(Arrival::Datagram(_, frame)) = cluster.next_arrival()
            && let Ok(Message::News(news)) = wire::decode(tag(), frame, Carrier::Datagram)
            && patch(&news).is_some()
        {
            return news;
        }
        cluster.step();
    }
    panic!("the change was not announced with a patch");
}

fn patch(news: &News) -> Option<&Extension> {
    news.gossip
        .extensions
        .iter()
        .find(|extension| extension.tag == Extension::KEYED_PATCHES)
}

/// The genuine patch of each change.
pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |choice: u8| {
        let news = announce(&mut Cluster::formed(), choice);
        Some([&[choice], &patch(&news)?.bytes[..]].concat())
    };
    (0..).take(CHANGES.len()).filter_map(seed).collect()
}
