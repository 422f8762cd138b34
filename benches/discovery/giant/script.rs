//! Records what each scripted member will send, by running its protocol core beforehand in virtual time.
//!
//! The scripted members surround one real agent. They run no protocol during the measurement, and only
//! replay these records and datagrams.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, UNIX_EPOCH};

use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::index;
use rumord::internals::member::{Generation, Health, NodeId, ServiceChange};
use rumord::internals::protocol::{
    Config, Effects, ExchangeId, Identity, Input, Node, Startup, Transmit,
};
use rumord::internals::wire::{
    self, Carrier, ClusterTag, Extension, Message, RecordUpdate, Sender, Table,
};
use rumord::time::Instant;

use crate::instance::{INSTANCES_PER_SERVICE, Instance};

pub const CLUSTER: &str = "giant";
pub const PORT: u16 = 7490;
/// The IP address of member 0. Other members add their index.
pub const FIRST_IP: u32 = Ipv4Addr::new(127, 2, 0, 1).to_bits();
/// Seeds the choice of the instances, and each core's random choices.
const RNG_SEED: u64 = 1;

/// Every member's record, and the changes that they announce.
pub struct Script {
    pub records: Vec<RecordUpdate>,
    pub changes: Vec<Change>,
}

/// A failed check, and the datagram that announces it as a patch to the member's metadata.
pub struct Change {
    pub instance: Instance,
    pub datagram: Vec<u8>,
}

impl Script {
    /// Gives each member `per_member` instances, and picks `changes` of all instances to fail.
    pub fn new(members: usize, per_member: usize, changes: usize) -> Self {
        let total = members * per_member;
        let services = total.div_ceil(INSTANCES_PER_SERVICE);
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(RNG_SEED);
        let instances: Vec<_> = (0..total)
            .map(|number| Instance::new(number / per_member, number % services, &mut rng))
            .collect();

        // The datagrams are filled in below, when the owner's core runs.
        let failing = index::sample(&mut rng, total, changes.min(total)).into_iter();
        let mut changes: Vec<_> = failing
            .map(|number| Change {
                instance: instances[number].clone(),
                datagram: Vec::new(),
            })
            .collect();

        // A core broadcasts only if it has a peer, so each one joins a made-up extra member.
        let (_, peer) = Core::new(members, &[]).request_join();
        let record = |(owner, instances)| {
            let mut core = Core::new(owner, instances);
            let (exchange, record) = core.request_join();
            let is_last_part = true;
            let reply = table(&peer, &[peer.clone(), record.clone()], is_last_part);
            let frame = &encode(&reply);
            core.run(Input::Reply { exchange, frame });
            core.run(Input::ExchangeEnded { exchange });

            for change in changes
                .iter_mut()
                .filter(|change| change.instance.owner == owner)
            {
                change.datagram = core.fail_check(&change.instance);
            }
            record
        };

        let records = instances
            .chunks(per_member)
            .enumerate()
            .map(record)
            .collect();
        Script { records, changes }
    }
}

/// The protocol core of one scripted member.
struct Core {
    node: Node,
    now: Instant,
}

impl Core {
    fn new(index: usize, instances: &[Instance]) -> Self {
        let since_epoch = UNIX_EPOCH.elapsed().expect("the clock is set");
        let identity = Identity {
            name: format!("host-{index:05}").parse().expect("a valid name"),
            cluster: CLUSTER.into(),
            generation: Generation(since_epoch.as_secs()),
            node_id: NodeId(index as u64 + 1),
            address: address(index),
            tags: Default::default(),
            services: Vec::new(),
        };

        let now = Instant::ORIGIN;
        let mut startup = Startup::new(RNG_SEED, since_epoch);
        startup
            .join
            .push(SocketAddr::from((Ipv4Addr::LOCALHOST, PORT)).into());
        let node = Node::start(identity, Config::lan(), startup, now, &mut Effects::new());
        let mut core = Core {
            node: node.expect("a valid identity"),
            now,
        };

        let put = |instance: &Instance| ServiceChange::Put(instance.published(Health::Passing));
        core.change_services(&Vec::from_iter(instances.iter().map(put)));
        core
    }

    fn change_services(&mut self, changes: &[ServiceChange]) -> Vec<Transmit> {
        let mut effects = Effects::new();
        let outcome = self.node.change_services(self.now, changes, &mut effects);
        outcome.expect("valid instances");
        effects.outbox.transmits
    }

    fn run(&mut self, input: Input<'_>) -> Vec<Transmit> {
        let mut effects = Effects::default();
        self.node
            .handle_command(self.now, input.into(), &mut effects);
        effects.outbox.transmits
    }

    /// Runs the timers until `select` accepts one of `transmits`, or a later transmission.
    fn run_until<T>(
        &mut self,
        mut transmits: Vec<Transmit>,
        select: fn(Transmit) -> Option<T>,
    ) -> T {
        let deadline = self.now + Duration::from_secs(60);
        loop {
            if let Some(found) = transmits.into_iter().find_map(select) {
                return found;
            }
            self.now = self.now.max(self.node.next_deadline());
            assert!(
                self.now < deadline,
                "the core has not sent the expected message"
            );
            transmits = self.run(Input::Deadline);
        }
    }

    /// Starts a join, and returns its exchange and the record that the member sends about itself.
    fn request_join(&mut self) -> (ExchangeId, RecordUpdate) {
        let addresses = &[(Ipv4Addr::LOCALHOST, PORT).into()];
        let transmits = self.run(Input::Join { addresses });
        self.run_until(transmits, |transmit| {
            let Transmit::Open {
                exchange, frames, ..
            } = transmit
            else {
                return None;
            };
            let Message::Join(join) = decode(frames.first()?)? else {
                return None;
            };
            Some((exchange, join.record))
        })
    }

    /// Makes an instance critical, and returns the datagram that announces this with a patch.
    fn fail_check(&mut self, instance: &Instance) -> Vec<u8> {
        let put = ServiceChange::Put(instance.published(Health::Critical));
        // After a pause, the change is sent at once.
        self.now = self.now + Duration::from_secs(1);
        let transmits = self.change_services(&[put]);
        self.run_until(transmits, |transmit| {
            let Transmit::Datagram { payload, .. } = transmit else {
                return None;
            };
            let Message::News(news) = decode(&payload)? else {
                return None;
            };
            let mut extensions = news.gossip.extensions.iter();
            extensions
                .any(|extension| extension.tag == Extension::KEYED_PATCHES)
                .then_some(payload)
        })
    }
}

/// The gossip address of the member with this index.
pub fn address(member: usize) -> SocketAddr {
    (Ipv4Addr::from_bits(FIRST_IP + member as u32), PORT).into()
}

/// The header of the messages from `member`.
pub fn sender(member: &RecordUpdate) -> Sender {
    Sender {
        member: member.record.name.hash(),
        generation: member.record.claim.generation,
        version: member.version,
    }
}

/// One part of the table with which `seed` answers a join.
pub fn table(seed: &RecordUpdate, records: &[RecordUpdate], is_last_part: bool) -> Message {
    Message::Table(Table {
        sender: sender(seed),
        records: records.to_vec().into(),
        last: is_last_part,
    })
}

pub fn encode(message: &Message) -> Vec<u8> {
    let mut frame = wire::encode(ClusterTag::of(CLUSTER), message);
    wire::add_checksum(&mut frame);
    frame
}

pub fn decode(frame: &[u8]) -> Option<Message> {
    wire::decode(ClusterTag::of(CLUSTER), frame, Carrier::Stream).ok()
}
