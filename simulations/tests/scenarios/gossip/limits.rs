//! Heavy load: large tables, concurrent changes and events, and payloads of every size.

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng, RngExt, SeedableRng};
use rumord::internals::member::{
    Delivery, EVENT_PAYLOAD_BYTES_MAX, EventRef, METADATA_BYTES_MAX, Tags,
};
use rumord::internals::protocol::{EventCount, MetadataChange};
use rumord_sim::engine::world::Recording;
use rumord_sim::{Link, Options, ProcessId, Start, World};

use crate::support::{checking, seconds, settled};

/// Tags of the given size that differ for each `number`.
fn tags(bytes: usize, number: usize) -> Tags {
    let piece = |n: usize, length: usize| {
        let value = format!("{number:05}-{n:04}-").repeat(length / 11 + 1);
        (format!("{n:04}"), value[..length].to_owned())
    };
    let (full, rest) = (bytes / 1000, bytes % 1000);
    let mut tags: Tags = (0..full).map(|n| piece(n, 996)).collect();
    if rest > 4 {
        tags.extend([piece(full, rest - 4)]);
    }
    tags
}

fn describe(world: &mut World, id: ProcessId, tags: Tags) {
    world.describe(id, &MetadataChange::Tags(tags));
}

/// moby/moby PR#49939, PR#50193, hashicorp/memberlist#299: two queues each used the whole budget,
/// or one starved the other. Events sent during a thousand tag changes must arrive on time, as must
/// the last change. An invariant checks every datagram's length.
#[test]
fn changes_and_events_share_the_datagram_budget() {
    for (seed, loss) in [(1, 0.0), (2, 0.1)] {
        let (mut world, nodes) = settled(seed, 50);
        world.set_usual_link(Link::LAN.losing(loss));
        let mut sent = Vec::new();
        let mut slowest = 0.0_f64;
        for round in 0..20 {
            for (number, &node) in nodes.iter().enumerate() {
                describe(&mut world, node, tags(300, round * nodes.len() + number));
            }
            if round % 2 == 0 {
                let sender = nodes[round % nodes.len()];
                let bodies = vec![vec![round as u8; 700]];
                let event = world.publish(sender, Delivery::AtLeastOnce, bodies)[0];
                let known = world.run_until(seconds(2.0), |world| world.everyone_has(&event));
                let known = known.unwrap_or_else(|| panic!("event {round} at {loss}: not in time"));
                slowest = known.as_secs_f64().max(slowest);
                sent.push((sender, event));
            }
            world.run_for(seconds(0.05));
        }
        let read = world.run_until(seconds(5.0), |world| {
            nodes.iter().all(|&node| world.everyone_reads(node))
        });
        let read = read.unwrap_or_else(|| panic!("changes at {loss}: not in time"));
        for (sender, event) in sent {
            let known = world.run_until(seconds(5.0), |world| world.sender_knows(sender, &event));
            assert!(known.is_some(), "{event:?} at {loss}");
        }
        println!("at {loss}: slowest event {slowest:.3} s, all changes {read:?} after the last");
    }
}

/// A payload size. Most are small, and some reach the limit.
fn size(rng: &mut Xoshiro256PlusPlus) -> usize {
    match rng.random_range(0..400) {
        0 => EVENT_PAYLOAD_BYTES_MAX - rng.random_range(0..3),
        1..=8 => rng.random_range(0..=EVENT_PAYLOAD_BYTES_MAX / 8),
        9..=60 => rng.random_range(900..1500),
        _ => rng.random_range(0..300),
    }
}

/// al8n/memberlist#90: payloads arrived truncated or mixed with other bytes. An invariant compares
/// every delivered payload with the original, and all at-least-once events must arrive.
#[test]
fn ten_thousand_events_of_any_size_arrive_intact() {
    let mut world = World::new(Options {
        recording: Recording::Nothing,
        ..Options::seeded(1)
    });
    let nodes = world.start_cluster(8);
    world.run_for(seconds(5.0));
    world.set_usual_link(Link::LAN.losing(0.05));
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
    let mut last = Vec::<(ProcessId, EventRef)>::new();
    let mut bytes = 0;
    for batch in 0..250 {
        for (place, &node) in nodes.iter().enumerate().take(4) {
            let bodies = (0..10).map(|_| {
                let mut body = vec![0; size(&mut rng)];
                rng.fill_bytes(&mut body);
                body
            });
            let bodies: Vec<_> = bodies.collect();
            bytes += bodies.iter().map(Vec::len).sum::<usize>();
            let delivery = Delivery::ALL[place % 2];
            let events = world.publish(node, delivery, bodies);
            if delivery == Delivery::AtLeastOnce && batch == 249 {
                last.extend(events.last().map(|event| (node, *event)));
            }
        }
        world.run_for(seconds(0.1));
    }
    for (sender, event) in last {
        let known = world.run_until(seconds(30.0), |world| world.sender_knows(sender, &event));
        assert!(known.is_some(), "{event:?}");
    }
    let count = |world: &World, id: ProcessId, delivery: Delivery| {
        let events = world.process(id).store.events().iter();
        events.filter(|event| event.delivery == delivery).count()
    };
    for &node in &nodes {
        assert_eq!(count(&world, node, Delivery::AtLeastOnce), 5000);
        let fleeting = count(&world, node, Delivery::AtMostOnce);
        assert!(fleeting > 4000, "{fleeting} of 5000 at-most-once events");
    }
    let pulled = world.total(|stats| stats.events.get(EventCount::Pulled));
    println!("10,000 events, {bytes} bytes; {pulled} pulled");
}

/// All members start within half a second and set their tags at once.
fn cold_start(seed: u64, count: usize, bytes: usize, bound: f64) {
    let mut world = World::new(Options {
        recording: Recording::Nothing,
        checking: checking(count),
        ..Options::seeded(seed)
    });
    let address = |number: usize| {
        let [high, low] = ((number % count) as u16).to_be_bytes();
        std::net::SocketAddr::from(([10, 200, high, low], 7480))
    };
    let mut nodes = Vec::new();
    for number in 0..count {
        let start = Start {
            address: Some(address(number)),
            ..Start::named(&format!("n{number}"))
        };
        let others = [1, 7, 31].map(|step| address(number * 7 + step));
        let node = world.start(start.joining(others));
        describe(&mut world, node, tags(bytes, number));
        nodes.push(node);
        world.run_for(seconds(0.5 / count as f64));
    }
    let started = world.now();
    // Comparing all tables is slow, so it is done rarely.
    while !are_equal(&world, count) {
        let took = world.now().since(started);
        assert!(
            took < seconds(bound),
            "{count} with {bytes} bytes: not in time"
        );
        world.run_for(seconds(0.1));
    }
    let took = world.now().since(started);
    assert!(world.all_alive() && world.everyone_reads(nodes[count / 2]));
    println!("{count} members with {bytes} bytes of tags each: one cluster after {took:?}");
}

fn are_equal(world: &World, count: usize) -> bool {
    let mut prints = world.up().map(|process| process.node.fingerprint());
    let first = prints.next();
    let mut all = world.up();
    prints.all(|print| Some(print) == first)
        && all.all(|process| process.node.records().count() == count)
}

/// CASSANDRA-21132: a new cluster with large state could not start, because it did not fit the
/// first messages. This uses 500 members with medium tags and a few with maximum ones, since 500 of
/// those would need 16 GB.
#[test]
fn a_cold_start_with_large_tags_forms_one_cluster() {
    cold_start(1, 500, 600, 10.0);
    cold_start(2, 16, METADATA_BYTES_MAX, 30.0);
}
