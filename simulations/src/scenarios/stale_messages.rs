//! A member's datagrams arrive up to fifteen seconds late, after it has restarted or crashed. They
//! must neither revive it nor delay its verdict.

use rumord::protocol::EventKind;

use super::Scenario;
use super::stage::{Stage, pause_tolerance, seconds};
use crate::engine::process::ProcessId;
use crate::engine::world::{Restart, World};
use crate::net::rules::{Effect, Hosts, Rule, RuleId, TransportFilter};

/// The longest delay in seconds.
const HOLD_SECONDS: u64 = 15;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "stale-messages",
    story: "datagrams of three of 20 members arrive 15 s late: they revive and delay nothing",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_cluster(20);
    release_after_restart(stage, &nodes)?;
    stage.world.run_for(seconds(30));

    // The datagrams arrive after the verdict, during the suspicion, and just before the verdict.
    for (victim, release_after) in [(nodes[2], 8), (nodes[5], 3), (nodes[7], 5)] {
        release_after_crash(stage, &nodes, victim, release_after)?;
    }
    Ok(())
}

/// Holds one member's datagrams to another until after the sender has restarted.
fn release_after_restart(stage: &mut Stage, nodes: &[ProcessId]) -> Result<(), String> {
    let receiver = nodes[4];
    let restarted = nodes[9];
    let since = stage.world.now();

    let rule = hold(&mut stage.world, restarted, &[receiver]);
    stage.world.run_for(seconds(5));
    stage.world.crash(restarted);
    let successor: ProcessId = stage.world.restart(restarted, Restart::default());
    stage.wait_until("the new generation is known after", seconds(5), |world| {
        world.everyone_sees_process(successor)
    })?;
    stage.world.run_for(seconds(10));

    stage.record("datagrams delayed", stage.world.held());
    stage.world.remove_rule(rule);
    stage.world.run_for(seconds(5));
    stage.wait_until(
        "all alive after the delayed datagrams",
        seconds(1),
        World::all_alive,
    )?;
    stage.no_deaths(since)
}

/// Holds the datagrams from `victim` to half of the others until `release_after` seconds
/// past its crash.
fn release_after_crash(
    stage: &mut Stage,
    nodes: &[ProcessId],
    victim: ProcessId,
    release_after: u64,
) -> Result<(), String> {
    let others: Vec<ProcessId> = nodes.iter().copied().filter(|&id| id != victim).collect();
    let rule = hold(&mut stage.world, victim, &others[..others.len() / 2]);
    stage.world.run_for(seconds(HOLD_SECONDS - release_after));
    let since = stage.world.now();
    stage.world.crash(victim);
    stage.world.run_for(seconds(release_after));

    let label = format!("datagrams delayed until {release_after} s after a crash");
    stage.record(&label, stage.world.held());
    stage.world.remove_rule(rule);
    stage.world.run_for(seconds(20));

    // Half of the members got no acks from the victim before its crash, which looks like heavy
    // loss. The bound allows for that.
    let bound = pause_tolerance() + seconds(2);
    stage.check_reported_within(
        "  declared dead after",
        bound,
        &[victim],
        EventKind::MemberDead,
        since,
    )?;

    let revived = stage
        .world
        .member_events_of(victim, EventKind::MemberUp, since)
        .count();
    if revived > 0 || !stage.world.everyone_marks_dead(victim) {
        return Err(format!("{revived} members have revived the dead"));
    }
    Ok(())
}

/// Delays datagrams until the returned rule is removed.
fn hold(world: &mut World, from: ProcessId, to: &[ProcessId]) -> RuleId {
    world.add_rule(Rule {
        from: Hosts::one(world.address(from)),
        to: to.iter().map(|&id| world.address(id)).collect(),
        carried: TransportFilter::Datagrams,
        effect: Effect::Hold,
    })
}
