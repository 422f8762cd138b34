//! The latency and cost of acknowledged event delivery.

use std::time::Duration;

use rand::RngExt;
use rumord::internals::protocol::{Direction, EventCount, Stats, Transport};
use rumord::member::Delivery;
use serde::{Deserialize, Serialize};

use crate::engine::process::ProcessId;
use crate::engine::world::World;
use crate::environment::Environment;
use crate::experiments::settled::Settled;

/// Extra time for counting traffic that is still in flight.
const DRAIN_TIME: Duration = Duration::from_millis(500);
/// An event counts as failed unless every member acknowledges it within this time.
pub const KNOWN_LATEST: Duration = Duration::from_secs(60);
const PAYLOAD_BYTES: usize = 200;
/// The arbitrary byte that fills the payload.
const FILLER: u8 = 7;
/// Overhead per datagram: IP and UDP headers, and encryption.
const DATAGRAM_OVERHEAD_BYTES: u64 = 28 + 40;

/// The parameters of one run.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Trial {
    /// The cluster size.
    pub nodes: usize,
    /// The share of datagrams that are lost, from 0 to 1.
    pub loss: f64,
    /// The seed of this run.
    pub seed: u64,
}

/// The result of one run.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Spread {
    /// Milliseconds until the sender had all acks; `None` on timeout.
    pub milliseconds: Option<f64>,
    /// Retries sent to members that had not acknowledged.
    pub asked: u64,
    /// Messages with acknowledgements that the sender received.
    pub acks: u64,
    /// Mean bytes sent per member, including probes.
    pub bytes_mean: f64,
    /// Bytes sent by the member that sent most.
    pub bytes_busiest: u64,
}

/// Runs one trial: an at-least-once event in a cluster with full tables.
#[must_use]
pub fn spread(trial: &Trial) -> Spread {
    spread_in(&Environment::default(), trial)
}

pub(crate) fn spread_in(environment: &Environment, trial: &Trial) -> Spread {
    let settled = Settled::new(
        environment,
        environment.config.clone(),
        trial.nodes,
        trial.loss,
        trial.seed,
    );
    let Settled {
        mut world,
        nodes,
        mut rng,
    } = settled;

    let sender = nodes[rng.random_range(0..nodes.len())];
    let before = sent_bytes(&world, &nodes);
    let Some(&event) = world
        .publish(
            sender,
            Delivery::AtLeastOnce,
            vec![vec![FILLER; PAYLOAD_BYTES]],
        )
        .first()
    else {
        return Spread::default();
    };

    // `sender_knows` looks at every member, so it is checked only when the sender has a new ack.
    let mut previous_acks = None;
    let latency = world.run_until(KNOWN_LATEST, |world| {
        let acks = acks_received(world, sender);
        let has_new_acks = previous_acks != Some(acks);
        previous_acks = Some(acks);
        has_new_acks && world.sender_knows(sender, &event)
    });

    // The sender's view counts only if the event has really reached every member.
    let latency = match latency {
        Some(latency) if world.everyone_has(&event) => Some(latency),
        _ => None,
    };

    world.run_for(DRAIN_TIME);
    let sent: Vec<u64> = sent_bytes(&world, &nodes)
        .iter()
        .zip(before)
        .map(|(after, before)| after - before)
        .collect();

    let stats = world.process(sender).node.stats();
    Spread {
        milliseconds: latency.map(|latency| latency.as_secs_f64() * 1000.0),
        asked: stats.events.get(EventCount::Asked),
        acks: stats.events.get(EventCount::Acks),
        bytes_mean: sent.iter().sum::<u64>() as f64 / sent.len() as f64,
        bytes_busiest: sent.iter().copied().max().unwrap_or_default(),
    }
}

fn acks_received(world: &World, sender: ProcessId) -> u64 {
    let stats = world.process(sender).node.stats();
    stats.events.get(EventCount::Acks)
}

/// The bytes that each member has sent, including datagram headers.
fn sent_bytes(world: &World, nodes: &[ProcessId]) -> Vec<u64> {
    let sent = |stats: &Stats| {
        let streams = stats.bytes.get((Direction::Sent, Transport::Stream));
        let payloads = stats.bytes.get((Direction::Sent, Transport::Datagram));
        let datagrams = stats
            .messages
            .iter()
            .filter(|((direction, _, transport), _)| {
                (*direction, *transport) == (Direction::Sent, Transport::Datagram)
            })
            .map(|(_, count)| count)
            .sum::<u64>();
        streams + payloads + DATAGRAM_OVERHEAD_BYTES * datagrams
    };
    nodes
        .iter()
        .map(|&id| sent(world.process(id).node.stats()))
        .collect()
}
