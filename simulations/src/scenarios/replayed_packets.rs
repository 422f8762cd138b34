//! Old event datagrams are replayed, also to a member that has restarted. No event may be delivered
//! twice.

use rumord::internals::wire::{
    self, ClusterTag, EventContent, Events, GossipedEvent, List, Message, Sender,
};
use rumord::member::Delivery;

use super::Scenario;
use super::stage::{Stage, seconds};
use super::user_events::{BytesEach, await_delivery, check_event_count, publish};
use crate::engine::process::ProcessId;
use crate::engine::world::Restart;

/// The number of at-least-once events, and also of at-most-once events.
const EVENTS_PER_KIND: usize = 10;
const EVENTS: usize = 2 * EVENTS_PER_KIND;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "replayed-packets",
    story: "old event datagrams are replayed, also after a restart: no duplicates",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_cluster(5);
    let last_event = publish(stage, nodes[0], EVENTS_PER_KIND, BytesEach(100))?;
    let bodies = (0..EVENTS_PER_KIND).map(|n| vec![n as u8; 50]).collect();
    stage.world.publish(nodes[0], Delivery::AtMostOnce, bodies);
    await_delivery(
        stage,
        "events before the replay",
        nodes[0],
        &last_event,
        seconds(1),
    )?;
    stage.world.run_for(seconds(1));
    check_event_count(stage, &nodes, EVENTS)?;

    replay(stage, nodes[0], &nodes[1..]);
    check_event_count(stage, &nodes, EVENTS)?;

    stage.world.crash(nodes[4]);
    stage.world.run_for(seconds(1));
    let restarted = stage.world.restart(nodes[4], Restart::default());
    stage.wait_until("the restarted member is alive after", seconds(5), |world| {
        world.everyone_sees_process(restarted)
    })?;
    replay(stage, nodes[0], &[restarted]);
    stage.world.run_for(seconds(5));
    check_event_count(stage, &[restarted, nodes[1], nodes[2], nodes[3]], EVENTS)
}

/// Sends every event of `sender` again, newest first, in datagrams that imitate the originals.
fn replay(stage: &mut Stage, sender: ProcessId, to: &[ProcessId]) {
    let process = stage.world.process(sender);
    let from = process.address;
    let events: Vec<GossipedEvent> = process
        .store
        .events()
        .iter()
        .rev()
        .map(|event| GossipedEvent {
            hop: 1,
            collects: true,
            what: EventContent::Whole(event.clone()),
        })
        .collect();
    let header = Sender {
        member: process.name.hash(),
        generation: process.node.state().generation,
        version: Default::default(),
    };
    let cluster = ClusterTag::of(&process.cluster);

    for event in events {
        let message = Message::Events(Events {
            sender: header,
            asked: List::default(),
            items: vec![event].into(),
        });
        let payload = wire::encode(cluster, &message);
        for &id in to {
            stage.world.inject(from, id, &payload);
        }
    }
}
