//! Invalid datagrams for floods. The integration tests include this file too.

use std::sync::Arc;
use std::time::Duration;

use rumord::internals::member::{
    Generation, Keyring, Metadata, NodeId, NodeName, Record, StatusClaim, Tags, Version, WireRange,
};
use rumord::internals::wire::{
    self, Age, Carrier, Centiseconds, ClusterTag, Gossip, List, Message, MissRate, NONCE_BYTES,
    Nack, News, PeriodPhase, Ping, PingReq, ProbeSeq, RecordUpdate, RelayedAck, Sealer,
    SealingMode, Sender, Target, Update,
};
use serde_json::Value;
use support::Agent;
use support::flood::Payload;

use crate::cases::mutation::{Rng, mutated};
use crate::cases::seeds;

/// The cluster name.
const CLUSTER: &str = "default";

/// Mutations of the messages of `agent`'s cluster that no longer decode.
pub fn mutations(agent: &Agent, ring: Option<Arc<Keyring>>, seed: u64) -> Payload {
    let mut templates = Templates::new(agent, ring);
    let mut rng = Rng::seeded(seed);
    Box::new(move || templates.undecodable(&mut rng))
}

/// Random bytes, frames with only a valid header, and empty datagrams.
pub fn garbage(seed: u64) -> Payload {
    let mut rng = Rng::seeded(seed);
    Box::new(move || random_datagram(&mut rng))
}

fn random_datagram(rng: &mut Rng) -> Vec<u8> {
    let length = rng.below(1200);
    let filler = rng.byte();
    let mut bytes = vec![filler; length];
    match rng.below(4) {
        0 => bytes.clear(),
        // A valid header in front of the filler.
        1 => {
            let header = wire::encode(ClusterTag::of(CLUSTER), &news());
            let header = &header[..wire::HEADER_BYTES];
            bytes.splice(0..0, header.iter().copied());
        }
        // The filler, with up to eight random bytes in it.
        _ => {
            for _ in 0..8.min(length) {
                let index = rng.below(length);
                bytes[index] = rng.byte();
            }
        }
    }
    bytes
}

/// The valid frames that the mutations start from.
struct Templates {
    frames: Vec<Vec<u8>>,
    /// Encrypts and decrypts like a member.
    sealer: Sealer,
}

impl Templates {
    /// Builds messages of every kind for the agent's cluster. With a keyring, both encrypted and
    /// plaintext versions are included.
    fn new(agent: &Agent, ring: Option<Arc<Keyring>>) -> Self {
        let table = agent.members(0).expect("GET /v1/members");
        let members = table["members"].as_array().expect("`members` is a list");
        let records: Vec<Record> = members.iter().filter_map(record).collect();
        let sealer = Sealer::new(CLUSTER, ring, SealingMode::Require);

        let mut frames = seeds::frames();
        for from in &records {
            for about in &records {
                for message in sample_messages(from, about, &records) {
                    frames.push(wire::encode(ClusterTag::of(CLUSTER), &message));
                }
            }
        }

        if sealer.seals() {
            let seal = |(frame, number): (&Vec<u8>, u8)| {
                let nonce = [number; NONCE_BYTES];
                sealer.seal(Carrier::Datagram, None, nonce, frame.clone())
            };
            let numbers = (0..=u8::MAX).cycle();
            let sealed: Vec<_> = frames.iter().zip(numbers).map(seal).collect();
            frames.extend(sealed);
        }
        Templates { frames, sealer }
    }

    /// A mutation that no longer decodes. One that still decoded could legitimately change the
    /// table.
    fn undecodable(&mut self, rng: &mut Rng) -> Vec<u8> {
        loop {
            let template = &self.frames[rng.below(self.frames.len())];
            let other = &self.frames[rng.below(self.frames.len())];
            let bytes = mutated(template, other, rng);
            if !self.decodes(bytes.clone()) {
                return bytes;
            }
        }
    }

    fn decodes(&mut self, mut bytes: Vec<u8>) -> bool {
        let opened = self.sealer.open(Carrier::Datagram, None, &mut bytes);
        opened.is_ok_and(|opened| {
            let cluster = ClusterTag::of(CLUSTER);
            let frame = &bytes[opened.frame];
            wire::decode(cluster, frame, Carrier::Datagram).is_ok()
        })
    }
}

/// The record for a row of `GET /v1/members`.
fn record(row: &Value) -> Option<Record> {
    let name: NodeName = row["name"].as_str()?.parse().ok()?;
    let generation = Generation(row["generation"].as_u64()?);
    let claim = StatusClaim::alive(generation, NodeId(7));
    let metadata = Metadata {
        generation,
        node_id: claim.node_id,
        version: 1,
        address: row["address"].as_str()?.parse().ok()?,
        tags: Tags::from([("zone".into(), "a".into())]).into(),
        services: Vec::new(),
        wire: WireRange::CURRENT,
        maintenance: None,
    };
    Some(Record {
        name,
        claim,
        metadata: Some(metadata.into()),
    })
}

/// Sample messages from `from` about `about`.
fn sample_messages(from: &Record, about: &Record, all: &[Record]) -> Vec<Message> {
    let sender = Sender {
        member: from.name.hash(),
        generation: from.claim.generation,
        version: Version(9),
    };
    let target = Target {
        member: about.name.hash(),
        generation: about.claim.generation,
    };
    let seq = ProbeSeq(7);
    let extensions = List::default();
    let gossip = Gossip {
        updates: all.iter().map(update).collect::<Vec<_>>().into(),
        ..Gossip::default()
    };

    vec![
        Message::Ping(Ping {
            sender,
            seq,
            target,
            period: PeriodPhase::default(),
            gossip: gossip.clone(),
        }),
        Message::PingReq(PingReq {
            sender,
            seq,
            target,
            gossip: gossip.clone(),
        }),
        Message::News(News { sender, gossip }),
        Message::Nack(Nack {
            sender,
            seq,
            miss_rate: MissRate::from_share(0.1),
            answered: Centiseconds::UNKNOWN,
            extensions: extensions.clone(),
        }),
        Message::RelayedAck(RelayedAck {
            sender,
            seq,
            extensions,
        }),
    ]
}

fn update(record: &Record) -> Update {
    Update::Record(RecordUpdate {
        record: record.clone().into(),
        version: Version(9),
        age: Age(0),
        window_left: Duration::ZERO,
    })
}

/// A gossip message without updates.
fn news() -> Message {
    Message::News(News {
        sender: Sender {
            member: "n1".parse::<NodeName>().expect("a valid name").hash(),
            generation: Generation(1),
            version: Version(1),
        },
        gossip: Gossip::default(),
    })
}
