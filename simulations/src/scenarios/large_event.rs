//! Events of the maximum size do not fit in a datagram, so gossip only announces them and members
//! pull their bodies. Each member must pull each event about once.

use rumord::internals::protocol::EventCount;

use super::Scenario;
use super::stage::{Stage, seconds};
use super::user_events::{BytesEach, await_delivery, event_total, publish};
use crate::net::link::Link;

/// The cluster size.
const MEMBERS: usize = 50;
/// The number of events published at each loss rate.
const EVENTS: usize = 2;
const EVENT_BYTES: usize = 65_536;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "large-event",
    story: "events of 64 KiB are announced, and each of 50 members pulls each once",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_cluster(MEMBERS);
    for (loss, bound) in [(0.0, seconds(1)), (0.1, seconds(8))] {
        stage.world.set_usual_link(Link::LAN.losing(loss));
        let pulled_before = event_total(stage, EventCount::Pulled);
        let event = publish(stage, nodes[7], EVENTS, BytesEach(EVENT_BYTES))?;
        let prefix = format!("{} %", loss * 100.0);
        await_delivery(stage, &prefix, nodes[7], &event, bound)?;

        let pulled = event_total(stage, EventCount::Pulled) - pulled_before;
        stage.record(&format!("{prefix}: pulled"), pulled);
        let needed = (EVENTS * (MEMBERS - 1)) as u64;
        // Up to a quarter of the pulls may be repeated.
        let allowed = needed * 5 / 4;
        if pulled < needed || pulled > allowed {
            return Err(format!("{pulled} pulled, {needed} needed"));
        }
    }
    Ok(())
}
