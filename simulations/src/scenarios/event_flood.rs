//! Two members publish events faster than a client should. No event may be lost, and tag changes
//! must still spread quickly.

use std::time::Duration;

use rumord::internals::protocol::{Config, Direction, EventCount, MetadataChange, Transport};
use rumord::member::{Delivery, Tags};

use super::Scenario;
use super::stage::{Stage, milliseconds, seconds};
use super::user_events::event_total;
use crate::engine::world::World;

/// At-least-once and at-most-once events together.
const EVENTS_PER_SECOND: usize = 1000;
/// The duration of the flood.
const FLOOD_SECONDS: usize = 5;
const BATCHES_PER_SECOND: usize = 50;
const BATCH_INTERVAL: Duration = milliseconds(20);
const EVENT_BYTES: usize = 80;
/// The bytes per second that a member may send in addition to its rate limit for events.
const RATE_MARGIN: u64 = 65_536;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "event-flood",
    story: "1000 events a second among 10 members: none is lost, and tag changes stay fast",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_cluster(10);
    let since = stage.world.now();
    let most_bytes_sent = |stage: &Stage| {
        let key = (Direction::Sent, Transport::Datagram);
        let bytes_sent = |&id: &_| stage.world.process(id).node.stats().bytes.get(key);
        nodes.iter().map(bytes_sent).max().unwrap_or_default()
    };
    let bytes_before = most_bytes_sent(stage);

    let mut slowest_tag_change = 0.0;
    let mut largest_backlog = 0;
    for batch in 0..FLOOD_SECONDS * BATCHES_PER_SECOND {
        // Each of the two senders publishes half of a batch.
        let count = EVENTS_PER_SECOND / BATCHES_PER_SECOND / 2;
        for (sender, delivery) in [(0, Delivery::AtLeastOnce), (1, Delivery::AtMostOnce)] {
            let bodies = (0..count).map(|n| vec![n as u8; EVENT_BYTES]).collect();
            stage.world.publish(nodes[sender], delivery, bodies);
            let waiting = stage.world.process(nodes[sender]).node.event_backlog();
            largest_backlog = waiting.events.max(largest_backlog);
        }

        // Change a tag once a second, and time its spread.
        if batch % BATCHES_PER_SECOND == BATCHES_PER_SECOND / 2 {
            let tags = Tags::from([("v".to_owned(), batch.to_string())]);
            stage.world.describe(nodes[0], &MetadataChange::Tags(tags));
            let spread_time = stage
                .world
                .run_until(milliseconds(500), |world| world.everyone_reads(nodes[0]));
            let spread_time = spread_time.ok_or("a change of tags was not known within 500 ms")?;
            slowest_tag_change = spread_time.as_secs_f64().max(slowest_tag_change);
            stage
                .world
                .run_for(BATCH_INTERVAL.saturating_sub(spread_time));
        } else {
            stage.world.run_for(BATCH_INTERVAL);
        }
    }

    let rate = (most_bytes_sent(stage) - bytes_before) / FLOOD_SECONDS as u64;
    stage.record("bytes per second of the busiest member", rate);
    stage.record(
        "most events that waited for their first round",
        largest_backlog,
    );
    stage.record(
        "slowest change of tags meanwhile",
        format!("{slowest_tag_change:.3} s"),
    );

    let published = EVENTS_PER_SECOND * FLOOD_SECONDS;
    let has_all = |world: &World| {
        let mut counts = nodes
            .iter()
            .map(|&id| world.process(id).store.events().len());
        counts.all(|count| count == published)
    };
    stage.wait_until("all members have all events after", seconds(2), has_all)?;
    stage.record(
        "members asked directly for an ack",
        event_total(stage, EventCount::Asked),
    );

    if rate > u64::from(Config::lan().event_rate) + RATE_MARGIN {
        return Err(format!("{rate} bytes a second"));
    }
    stage.no_deaths(since)
}
