//! One member's datagrams arrive up to fifteen seconds late.

use rumord::protocol::EventKind;

use super::Scenario;
use super::stage::{Stage, seconds, tolerance};
use crate::engine::process::ProcessId;
use crate::engine::world::{Restart, World};
use crate::net::rules::{Effect, Hosts, Rule, RuleId, TransportFilter};

/// The longest delay in seconds.
const KEPT: u64 = 15;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "stale-messages",
    story: "datagrams of three of 20 members arrive 15 s late: they revive and delay nothing",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.settled(20);
    after_a_restart(stage, &nodes)?;
    stage.world.run_for(seconds(30));
    // After the verdict; while it is prepared; and shortly before.
    for (victim, early) in [(nodes[2], 8), (nodes[5], 3), (nodes[7], 5)] {
        after_a_crash(stage, &nodes, victim, early)?;
    }
    Ok(())
}

fn after_a_restart(stage: &mut Stage, nodes: &[ProcessId]) -> Result<(), String> {
    let (deaf, restarted, since) = (nodes[4], nodes[9], stage.world.now());
    let rule = hold(&mut stage.world, restarted, &[deaf]);
    stage.world.run_for(seconds(5));
    stage.world.crash(restarted);
    let back: ProcessId = stage.world.restart(restarted, Restart::default());
    stage.within("its new life is known after", seconds(5), |world| {
        world.everyone_sees_process(back)
    })?;
    stage.world.run_for(seconds(10));
    stage.record("datagrams kept back", stage.world.held());
    stage.world.remove_rule(rule);
    stage.world.run_for(seconds(5));
    stage.within("all alive after they came", seconds(1), World::all_alive)?;
    stage.no_deaths_except(since, &[])
}

/// Holds the datagrams from `victim` to half of the others until `after` seconds past its crash.
fn after_a_crash(
    stage: &mut Stage,
    nodes: &[ProcessId],
    victim: ProcessId,
    after: u64,
) -> Result<(), String> {
    let others: Vec<ProcessId> = nodes.iter().copied().filter(|&id| id != victim).collect();
    let rule = hold(&mut stage.world, victim, &others[..others.len() / 2]);
    stage.world.run_for(seconds(KEPT - after));
    let since = stage.world.now();
    stage.world.crash(victim);
    stage.world.run_for(seconds(after));
    let what = format!("kept back until {after} s after a crash");
    stage.record(&what, stage.world.held());
    stage.world.remove_rule(rule);
    stage.world.run_for(seconds(20));
    let dead = (&[victim][..], EventKind::MemberDead, since);
    // Until the crash half of the members had no answer from it: as where much is lost.
    let bound = tolerance() + seconds(2);
    stage.each_within("  declared dead after", bound, dead)?;
    let revived = stage
        .world
        .member_events_of(victim, EventKind::MemberUp, since)
        .count();
    if revived > 0 || !stage.world.everyone_marks_dead(victim) {
        return Err(format!("{revived} members have revived the dead"));
    }
    Ok(())
}

fn hold(world: &mut World, from: ProcessId, to: &[ProcessId]) -> RuleId {
    world.add_rule(Rule {
        from: Hosts::one(world.address(from)),
        to: to.iter().map(|&id| world.address(id)).collect(),
        carried: TransportFilter::Datagrams,
        effect: Effect::Hold,
    })
}
