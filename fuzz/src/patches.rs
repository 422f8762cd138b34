//! Fuzzes the patch that accompanies a genuine announcement of changed services.

use std::time::Duration;

use rumord::wire::{self, Carrier, Extension, Message, News};

use super::choices::Choices;
use super::cluster::{Cluster, Flight, MEMBERS, OWNER, name, tag};
use super::commands::{self, Opcode};

/// The changes, each with its instance.
const CHANGES: [(Opcode, u8); 5] = [
    (Opcode::SetHealth, 3),
    (Opcode::Register, 3),
    (Opcode::Register, 100),
    (Opcode::Deregister, 3),
    (Opcode::SetAttribute, 0),
];
/// The maximum size of an extension.
const EXTENSION_BYTES_MAX: usize = 1024;
const STEPS_MAX: usize = 10_000;

/// The first byte selects the change, and the rest replaces the extension with its patch. Nodes
/// must only ever hold the old or the new metadata, and all must obtain the new.
pub fn run(bytes: &[u8]) {
    let mut choices = Choices::of(bytes);
    let mut cluster = Cluster::formed();
    let old = cluster.node(OWNER).own_metadata().cloned();
    let mut news = announce(&mut cluster, choices.byte());
    let new = cluster.node(OWNER).own_metadata().cloned();
    let replacement = Extension {
        tag: Extension::KEYED_PATCHES,
        bytes: choices.take(EXTENSION_BYTES_MAX).to_vec().into(),
    };
    news.gossip.extensions = vec![replacement].into();
    let frame = cluster.next_flight().and_then(Flight::frame);
    *frame.expect("the announcement is in flight") = wire::encode(tag(), &Message::News(news));

    let (owner, end) = (name(OWNER), cluster.now() + Duration::from_secs(10));
    for number in 1..=MEMBERS {
        loop {
            let record = cluster.node(number).record_of(&owner);
            let held = &record.expect("the owner is listed").metadata;
            if *held == new {
                break;
            }
            assert_eq!(*held, old, "a patch produced wrong metadata");
            assert!(
                cluster.step() && cluster.now() < end,
                "node {number} missed the change"
            );
        }
    }
}

/// Makes a change, and runs until the next message is its announcement.
fn announce(cluster: &mut Cluster, choice: u8) -> News {
    let (opcode, number) = CHANGES[usize::from(choice) % CHANGES.len()];
    let command = commands::encode(opcode, number, b"error");
    commands::read(&mut Choices::of(&command), OWNER, |it| {
        cluster.execute(OWNER, it)
    });
    for _ in 0..STEPS_MAX {
        if let Some(Flight::Datagram(_, frame)) = cluster.next_flight()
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
        .find(|it| it.tag == Extension::KEYED_PATCHES)
}

/// The genuine patch of each change.
pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |choice: u8| {
        let news = announce(&mut Cluster::formed(), choice);
        Some([&[choice], &patch(&news)?.bytes[..]].concat())
    };
    (0..).take(CHANGES.len()).filter_map(seed).collect()
}
