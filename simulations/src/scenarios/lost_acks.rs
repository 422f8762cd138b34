//! One-way cuts drop the acks of an event on one of their two paths to the sender. The other path
//! must deliver them, so that few retries are needed.

use rumord::internals::protocol::EventCount;

use super::Scenario;
use super::stage::{Stage, milliseconds};
use super::user_events::{BytesEach, await_delivery, event_total, publish};
use crate::net::rules::TransportFilter;

/// The number of members that cannot send to a third of the others.
const CUT_MEMBERS: usize = 60;
/// The limit on the members that the sender asks directly for an ack. That is necessary only for
/// members with a cut on both paths.
const RETRIES_MAX: u64 = 15;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "lost-acks",
    story: "60 of 100 members cannot reach a third of the others: acks take the second path",
    play,
};

/// With a single path, one lost ack hides a whole subtree and causes hundreds of retries.
fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_cluster(100);
    let mut most_retries = 0;
    for round in 0..5 {
        let sender = nodes[99 - round];

        // Cut each of the first members off from every third member, a different third in the next
        // round. Links to the sender stay up, so that its direct requests for an ack are answered.
        let mut cuts = Vec::new();
        for member in 0..CUT_MEMBERS {
            let others = (0..nodes.len()).filter(|other| (other + member) % 3 == round % 3);
            for other in others.filter(|&other| other != member && nodes[other] != sender) {
                cuts.push(
                    stage
                        .world
                        .cut(nodes[member], nodes[other], TransportFilter::Datagrams),
                );
            }
        }

        let retries_before = event_total(stage, EventCount::Asked);
        let event = publish(stage, sender, 1, BytesEach(200))?;
        let prefix = format!("event {round}");
        await_delivery(stage, &prefix, sender, &event, milliseconds(1000))?;
        most_retries = most_retries.max(event_total(stage, EventCount::Asked) - retries_before);

        for cut in cuts {
            stage.world.remove_rule(cut);
        }
        stage.world.run_for(milliseconds(3000));
    }

    stage.record("members asked directly for an ack, at most", most_retries);
    match most_retries > RETRIES_MAX {
        true => Err(format!("{most_retries} were asked directly")),
        false => Ok(()),
    }
}
