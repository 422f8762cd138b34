//! Rotates the encryption key under packet loss while a member is down.
//!
//! Each member's *keyring* has the installed keys, of which the *primary* one encrypts. A *poll* asks
//! all members which keys they have.

use std::time::Duration;

use rumord::internals::member::{KeyId, KeyringChange, NodeName, Status};
use rumord::internals::protocol::{Event, EventKind, KeyringReport};
use rumord::internals::wire::SealingMode;

use super::Scenario;
use super::stage::{Stage, seconds};
use crate::engine::process::ProcessId;
use crate::engine::world::{Checking, OnViolation, Options, Restart, World, ring_key};
use crate::environment::Environment;
use crate::net::link::{Link, Loss};

/// The share of datagrams that are lost.
const LOSS: f64 = 0.2;
/// The timeout for a poll, and for a returning member to catch up.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The interval at which a wait checks its condition.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

// The keys in order of use, as arguments of `ring_key`. The cluster starts with the first.
const FIRST_KEY: u8 = 0;
const SECOND_KEY: u8 = 1;
const THIRD_KEY: u8 = 2;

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
    let nodes = stage.start_cluster(5);
    let always_up = &nodes[..4];
    let away = nodes[4];

    // The member misses a rotation, but returns while its key is still installed.
    stage.world.crash(away);
    stage.world.run_for(seconds(10));
    rotate(
        stage,
        nodes[0],
        Rotation {
            old: FIRST_KEY,
            new: SECOND_KEY,
        },
        always_up,
    )?;
    let returned = stage.world.restart(away, Restart::default());
    let uses_new_key =
        |world: &World| primary_key(world, returned) == Some(ring_key(SECOND_KEY).id());
    let after = until(stage, "the returned member has the new key", uses_new_key)?;
    stage.record("new key at the returned member after", format!("{after:?}"));
    until(stage, "all are alive again", World::all_alive)?;
    let running = [always_up, &[returned]].concat();
    remove_key(stage, nodes[1], FIRST_KEY, &running)?;

    // The member misses a second rotation, and returns after its key was removed.
    stage.world.crash(returned);
    stage.world.run_for(seconds(10));
    rotate(
        stage,
        nodes[2],
        Rotation {
            old: SECOND_KEY,
            new: THIRD_KEY,
        },
        always_up,
    )?;
    remove_key(stage, nodes[3], SECOND_KEY, always_up)?;
    let late = stage.world.restart(returned, Restart::default());
    stage.world.run_for(seconds(30));

    let undecrypted = stage.world.unopened(nodes[0]) + stage.world.unopened(nodes[1]);
    stage.record(
        "frames of the late member that two peers could not decrypt",
        undecrypted,
    );
    // The late member must list nobody but itself.
    if stage.world.process(late).node.records().count() > 1 {
        return Err("a member without any key of the ring was admitted".into());
    }
    no_false_deaths(stage, always_up)
}

/// A change of the primary key. The numbers are arguments of [`ring_key`].
struct Rotation {
    old: u8,
    new: u8,
}

/// Installs the new key and then makes it the primary. A poll confirms each step on all members.
fn rotate(
    stage: &mut Stage,
    initiator: ProcessId,
    rotation: Rotation,
    running: &[ProcessId],
) -> Result<(), String> {
    let old = ring_key(rotation.old).id();
    let new = ring_key(rotation.new);

    let install = KeyringChange::Install(new.clone());
    stage.world.change_keyring(initiator, &install);
    let report = poll(stage, initiator, running.len())?;
    if let Some((name, _)) = report
        .held
        .iter()
        .find(|(_, ring)| !ring.keys.contains(&new.id()))
    {
        return Err(format!("{name} lacks the key that was installed"));
    }

    stage
        .world
        .change_keyring(initiator, &KeyringChange::Use(new.id()));
    let report = poll(stage, initiator, running.len())?;
    match report.held.iter().find(|(_, ring)| ring.primary == old) {
        Some((name, _)) => Err(format!("{name} goes on with the old key")),
        None => Ok(()),
    }
}

/// Removes a key, and confirms by a poll that no member still has it.
fn remove_key(
    stage: &mut Stage,
    initiator: ProcessId,
    old: u8,
    running: &[ProcessId],
) -> Result<(), String> {
    let old = ring_key(old).id();
    stage
        .world
        .change_keyring(initiator, &KeyringChange::Remove(old));
    let report = poll(stage, initiator, running.len())?;
    match report
        .held
        .iter()
        .find(|(_, ring)| ring.keys.contains(&old))
    {
        Some((name, _)) => Err(format!("{name} keeps the key that was removed")),
        None => Ok(()),
    }
}

/// Polls all members for their keys. Fails unless exactly `members` answer and none is silent.
fn poll(stage: &mut Stage, initiator: ProcessId, members: usize) -> Result<KeyringReport, String> {
    let reports = |world: &World| -> Vec<KeyringReport> {
        let events = world.process(initiator).events.iter();
        let report = |(_, event): &_| match event {
            Event::KeyringPolled(report) => Some(report.clone()),
            _ => None,
        };
        events.filter_map(report).collect()
    };

    let before = reports(&stage.world).len();
    stage.world.poll_keyrings(initiator);
    let answered = |world: &World| reports(world).len() > before;
    until(stage, "the poll is over", answered)?;

    let report = reports(&stage.world).pop();
    let report = report.ok_or("no report")?;
    match report.held.len() == members && report.silent.is_empty() {
        true => Ok(report),
        false => Err(format!("{} of {members} answered", report.held.len())),
    }
}

fn primary_key(world: &World, id: ProcessId) -> Option<KeyId> {
    let ring = world.process(id).node.keyring()?;
    Some(ring.primary().0)
}

/// Runs until `holds` is true and returns the time taken. Unlike [`Stage::wait_until`], this
/// records nothing.
fn until(
    stage: &mut Stage,
    description: &str,
    holds: impl Fn(&World) -> bool,
) -> Result<Duration, String> {
    let started_at = stage.world.now();
    while !holds(&stage.world) {
        if stage.world.now().since(started_at) >= TIMEOUT {
            return Err(format!("not within {TIMEOUT:?}: {description}"));
        }
        stage.world.run_for(CHECK_INTERVAL);
    }
    Ok(stage.world.now().since(started_at))
}

/// Checks that the members in `running` never declared each other dead, and list each other as alive.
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
            if record.is_none_or(|record| record.claim.status != Status::Alive) {
                return Err(format!("{} does not list {name} as alive", process.name));
            }
        }
    }
    Ok(())
}
