//! Helpers for the scenarios that publish user events and check their delivery.

use std::time::Duration;

use rumord::internals::protocol::EventCount;
use rumord::member::{Delivery, EventRef};

use super::stage::Stage;
use crate::engine::process::ProcessId;

/// The size of every event in a batch.
pub(super) struct BytesEach(pub usize);

/// Publishes `count` at-least-once events and returns the last one.
pub(super) fn publish(
    stage: &mut Stage,
    sender: ProcessId,
    count: usize,
    size: BytesEach,
) -> Result<EventRef, String> {
    let bodies = (0..count).map(|n| vec![n as u8; size.0]).collect();
    let sent = stage.world.publish(sender, Delivery::AtLeastOnce, bodies);
    sent.last()
        .copied()
        .ok_or_else(|| "nothing was sent".to_owned())
}

/// Waits until all members have `event` and `sender` has their acks. Each of the two waits
/// may take `bound`, and is recorded under a label that starts with `prefix`.
pub(super) fn await_delivery(
    stage: &mut Stage,
    prefix: &str,
    sender: ProcessId,
    event: &EventRef,
    bound: Duration,
) -> Result<Duration, String> {
    let delivered_label = format!("{prefix}: all members have the event after");
    stage.wait_until(&delivered_label, bound, |world| world.everyone_has(event))?;

    let acked_label = format!("{prefix}: the sender has all acks after");
    stage.wait_until(&acked_label, bound, |world| {
        world.sender_knows(sender, event)
    })
}

/// Checks that each of `nodes` has exactly `count` events.
pub(super) fn check_event_count(
    stage: &Stage,
    nodes: &[ProcessId],
    count: usize,
) -> Result<(), String> {
    for &node in nodes {
        let process = stage.world.process(node);
        let stored = process.store.events().len();
        if stored != count {
            return Err(format!("{} has {stored} events of {count}", process.name));
        }
    }
    Ok(())
}

/// Sums an event counter over all processes.
pub(super) fn event_total(stage: &Stage, counter: EventCount) -> u64 {
    stage.world.total(|stats| stats.events.get(counter))
}
