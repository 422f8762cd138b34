//! Key rotation under packet loss while a member is down.

use std::time::Duration;

use rumord::member::{KeyId, KeyringChange, NodeName, Status};
use rumord::protocol::{Event, EventKind, KeyringReport};
use rumord::wire::SealingMode;

use super::Scenario;
use super::stage::{Stage, seconds};
use crate::engine::process::ProcessId;
use crate::engine::world::{Checking, OnViolation, Options, Restart, World, ring_key};
use crate::environment::Environment;
use crate::net::link::{Link, Loss};

/// Datagrams that are lost.
const LOSS: f64 = 0.2;
/// The timeout for a poll, and for a returning member to catch up.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) const SCENARIO: Scenario = Scenario {
    name: "key-rotation",
    story: "key rotation at 20 % loss: an absent member catches up while its key is installed",
    play,
};

/// hashicorp/serf#194, hashicorp/memberlist#11: a member that missed a rotation could not decrypt
/// afterwards, and some messages were rejected during the switch.
fn play(stage: &mut Stage) -> Result<(), String> {
    stage.replace_world(Environment::default_world(Options {
        link: Link {
            loss: Loss::Independent(LOSS),
            ..Link::LAN
        },
        sealing: SealingMode::Require,
        on_violation: OnViolation::Keep,
        checking: Checking::Everything,
        ..Options::seeded(stage.seed())
    }));
    let nodes = stage.settled(5);
    let away = nodes[4];
    stage.world.crash(away);
    stage.world.run_for(seconds(10));

    rotate(stage, nodes[0], (0, 1), &nodes[..4])?;
    let returned = stage.world.restart(away, Restart::default());
    let follows = |world: &World| uses(world, returned) == Some(ring_key(1).id());
    let after = until(stage, "the returned member has the new key", follows)?;
    stage.record("new key at the returned member after", format!("{after:?}"));
    let whole = |world: &World| world.all_alive();
    until(stage, "all are alive again", whole)?;
    let running = [&nodes[..4], &[returned]].concat();
    remove(stage, nodes[1], 0, &running)?;

    stage.world.crash(returned);
    stage.world.run_for(seconds(10));
    rotate(stage, nodes[2], (1, 2), &nodes[..4])?;
    remove(stage, nodes[3], 1, &nodes[..4])?;
    let late = stage.world.restart(returned, Restart::default());
    stage.world.run_for(seconds(30));
    let unopened = stage.world.unopened(nodes[0]) + stage.world.unopened(nodes[1]);
    stage.record(
        "frames of the late member that two others could not open",
        unopened,
    );
    if stage.world.process(late).node.records().count() > 1 {
        return Err("a member without any key of the ring was admitted".into());
    }
    no_false_deaths(stage, &nodes[..4])
}

/// Installs a key and uses it, each once all members hold what they need.
fn rotate(
    stage: &mut Stage,
    through: ProcessId,
    (old, new): (u8, u8),
    running: &[ProcessId],
) -> Result<(), String> {
    let (old, new) = (ring_key(old).id(), ring_key(new));
    let install = KeyringChange::Install(new.clone());
    stage.world.change_keyring(through, &install);
    let report = poll(stage, through, running.len())?;
    if let Some((name, _)) = report.held.iter().find(|it| !it.1.keys.contains(&new.id())) {
        return Err(format!("{name} lacks the key that was installed"));
    }
    stage
        .world
        .change_keyring(through, &KeyringChange::Use(new.id()));
    let report = poll(stage, through, running.len())?;
    match report.held.iter().find(|it| it.1.primary == old) {
        Some((name, _)) => Err(format!("{name} goes on with the old key")),
        None => Ok(()),
    }
}

fn remove(
    stage: &mut Stage,
    through: ProcessId,
    old: u8,
    running: &[ProcessId],
) -> Result<(), String> {
    let old = ring_key(old).id();
    stage
        .world
        .change_keyring(through, &KeyringChange::Remove(old));
    let report = poll(stage, through, running.len())?;
    match report.held.iter().find(|it| it.1.keys.contains(&old)) {
        Some((name, _)) => Err(format!("{name} keeps the key that was removed")),
        None => Ok(()),
    }
}

/// Polls all members for their keys.
fn poll(stage: &mut Stage, through: ProcessId, members: usize) -> Result<KeyringReport, String> {
    let reports = |world: &World| -> Vec<KeyringReport> {
        let events = world.process(through).events.iter();
        let report = |(_, event): &_| match event {
            Event::KeyringPolled(report) => Some(report.clone()),
            _ => None,
        };
        events.filter_map(report).collect()
    };
    let before = reports(&stage.world).len();
    stage.world.poll_keyrings(through);
    let answered = |world: &World| reports(world).len() > before;
    until(stage, "the poll is over", answered)?;
    let report = reports(&stage.world).pop();
    let report = report.ok_or("no report")?;
    match report.held.len() == members && report.silent.is_empty() {
        true => Ok(report),
        false => Err(format!("{} of {members} answered", report.held.len())),
    }
}

fn uses(world: &World, id: ProcessId) -> Option<KeyId> {
    let ring = world.process(id).node.keyring()?;
    Some(ring.primary().0)
}

fn until(
    stage: &mut Stage,
    what: &str,
    wanted: impl Fn(&World) -> bool,
) -> Result<Duration, String> {
    let begun = stage.world.now();
    while !wanted(&stage.world) {
        if stage.world.now().since(begun) >= TIMEOUT {
            return Err(format!("not within {TIMEOUT:?}: {what}"));
        }
        stage.world.run_for(POLL_INTERVAL);
    }
    Ok(stage.world.now().since(begun))
}

/// The members that ran all the time were alive all the time, to each other.
fn no_false_deaths(stage: &Stage, running: &[ProcessId]) -> Result<(), String> {
    let names: Vec<&NodeName> = running
        .iter()
        .map(|&id| &stage.world.process(id).name)
        .collect();
    for &id in running {
        let process = stage.world.process(id);
        let dead = process.events.iter().find_map(|(_, event)| match event {
            Event::Member(change) if change.kind == EventKind::MemberDead => {
                names.contains(&&change.member).then_some(&change.member)
            }
            _ => None,
        });
        if let Some(member) = dead {
            return Err(format!("{} declared {member} dead", process.name));
        }
        for name in &names {
            let record = process.node.record_of(name);
            if record.is_none_or(|record| record.standing.status != Status::Alive) {
                return Err(format!("{} does not list {name} as alive", process.name));
            }
        }
    }
    Ok(())
}
