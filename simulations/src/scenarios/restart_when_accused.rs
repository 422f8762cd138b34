//! A member restarts while its old generation is suspected.

use rumord::protocol::EventKind;
use rumord::time::Instant;

use super::Scenario;
use super::stage::{Stage, milliseconds, seconds};
use crate::engine::process::ProcessId;
use crate::engine::world::{Restart, World};

/// Downtimes in milliseconds: before, during and at the end of the suspicion.
const AWAY: [u64; 6] = [300, 1500, 3000, 4900, 5100, 5400];

pub(super) const SCENARIO: Scenario = Scenario {
    name: "restart-when-accused",
    story: "one of 40 members restarts while suspected: its new generation is not suspected",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.settled(40);
    let mut one = nodes[11];
    let start = stage.world.now();
    for away in AWAY {
        stage.world.crash(one);
        stage.world.run_for(milliseconds(away));
        one = stage.world.restart(one, Restart::default());
        let since = stage.world.now();
        let what = format!("gone for {away} ms: its new life is known after");
        stage.within(&what, seconds(5), |world| world.everyone_sees_process(one))?;
        stage.world.run_for(seconds(30));
        not_accused(&stage.world, one, since)?;
        stage.no_deaths_except(start, &[one])?;
        stage.within("  and all are alive", seconds(1), World::all_alive)?;
    }
    Ok(())
}

/// Checks that the current generation of `one` was never suspected or declared dead.
fn not_accused(world: &World, one: ProcessId, since: Instant) -> Result<(), String> {
    let generation = world.process(one).generation;
    for kind in [EventKind::MemberSuspect, EventKind::MemberDead] {
        let mut news = world.member_events_of(one, kind, since);
        if let Some(news) = news.find(|news| news.event.generation >= generation) {
            return Err(format!("{} reported {:?}", news.observer, news.event));
        }
    }
    Ok(())
}
