//! A member restarts while its old generation is suspected.

use rumord::protocol::EventKind;
use rumord::time::Instant;

use super::Scenario;
use super::stage::{Stage, milliseconds, seconds};
use crate::engine::process::ProcessId;
use crate::engine::world::{Restart, World};

/// Downtimes in milliseconds: before, during and at the end of the suspicion.
const DOWNTIMES_MS: [u64; 6] = [300, 1500, 3000, 4900, 5100, 5400];

pub(super) const SCENARIO: Scenario = Scenario {
    name: "restart-when-accused",
    story: "one of 40 members restarts while suspected: its new generation is not suspected",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_cluster(40);
    let mut member = nodes[11];
    let start = stage.world.now();

    for downtime_ms in DOWNTIMES_MS {
        stage.world.crash(member);
        stage.world.run_for(milliseconds(downtime_ms));
        member = stage.world.restart(member, Restart::default());

        let since = stage.world.now();
        let label = format!("gone for {downtime_ms} ms: the new generation is known after");
        stage.wait_until(&label, seconds(5), |world| {
            world.everyone_sees_process(member)
        })?;

        stage.world.run_for(seconds(30));
        check_not_suspected(&stage.world, member, since)?;
        stage.no_deaths_except(start, &[member])?;
        stage.wait_until("  and all are alive", seconds(1), World::all_alive)?;
    }
    Ok(())
}

/// Checks that the current generation of `member` was not suspected or declared dead after `since`.
fn check_not_suspected(world: &World, member: ProcessId, since: Instant) -> Result<(), String> {
    let generation = world.process(member).generation;
    for kind in [EventKind::MemberSuspect, EventKind::MemberDead] {
        let mut events = world.member_events_of(member, kind, since);
        if let Some(observed) = events.find(|observed| observed.event.generation >= generation) {
            return Err(format!(
                "{} reported {:?}",
                observed.observer, observed.event
            ));
        }
    }
    Ok(())
}
