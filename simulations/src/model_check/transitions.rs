//! The invariants of a single step of one node: how its table may change, and what it may send and
//! report.
//!
//! A claim is what a record says about a member's status, generation and incarnation, and its owner
//! is that member. An instance is one process of a member, identified by its generation and node
//! id.

use std::fmt;

use rumord::internals::wire::{self, Carrier, ClusterTag, SEALING_BYTES, STREAM_FRAME_BYTES_MAX};
use rumord::member::{NodeName, Status};
use rumord::protocol::{Event, EventKind, Input};

use super::refutation;
use super::snapshot::{
    CLUSTER, Instance, NodeSnapshot, OwnerVersions, StoredClaim, StoredHeartbeat, rank,
};
use super::violation::Violation;

/// The cause of a node's step.
#[derive(Clone, Copy, Debug)]
pub enum Cause<'a> {
    /// It handled this input.
    Input(Input<'a>),
    /// It ran a command.
    Command,
    /// It changed its metadata.
    MetadataChange,
}

/// Compares a node's state before and after a step.
pub fn check(
    before: &NodeSnapshot,
    after: &NodeSnapshot,
    owners: &OwnerVersions,
    cause: Cause<'_>,
    events: &[Event],
) -> Result<(), Violation> {
    check_claims(before, after)?;
    check_owners(owners, after)?;
    check_heartbeats(before, after)?;
    check_self(before, after, cause, events)?;
    let input = match cause {
        Cause::Input(input) => Some(input),
        Cause::Command | Cause::MetadataChange => None,
    };
    refutation::check(before, after, input)
}

/// Checks that every stored claim has stayed or moved forwards.
fn check_claims(before: &NodeSnapshot, after: &NodeSnapshot) -> Result<(), Violation> {
    for StoredClaim {
        member,
        name,
        claim: old,
    } in &before.claims
    {
        let violated = |invariant, new: &dyn fmt::Debug| {
            let detail = format!("{name}: {old:?} became {new:?}");
            Err(Violation::new(invariant, detail))
        };
        let Some(new) = after.claim(*member) else {
            return violated("nobody-is-lost", &"unknown");
        };
        if rank(&new) < rank(old) {
            return violated("claims-only-rise", &new);
        }

        let same_instance_is_active = new.process() == old.process() && new.status.is_active();
        if old.status == Status::Dead
            && same_instance_is_active
            && new.incarnation <= old.incarnation
        {
            return violated("the-dead-return-by-a-larger-number", &new);
        }
        if old.status == Status::Left && same_instance_is_active {
            return violated("who-left-stays-left", &new);
        }
        if old.forgotten && !new.forgotten && new.generation <= old.generation {
            return violated("a-removal-stands", &new);
        }
    }
    Ok(())
}

/// Checks that the node stores no incarnation or heartbeat that its member has not reached.
fn check_owners(owners: &OwnerVersions, after: &NodeSnapshot) -> Result<(), Violation> {
    for StoredClaim {
        member,
        name,
        claim,
    } in &after.claims
    {
        let reached = owners.reached(Instance::of(*member, claim));
        if reached.is_none_or(|(incarnation, _)| incarnation < claim.incarnation) {
            let detail = format!("{name}: {claim:?}, and the owner {reached:?}");
            return Err(Violation::new("only-the-owner-refutes", detail));
        }
    }

    for &StoredHeartbeat { instance, version } in &after.heartbeats {
        let member = instance.member;
        let reached = owners.highest_heartbeat(member, instance.generation);
        if reached < version {
            let detail = format!("{member:?}: {version:?}, and the owner {reached:?}");
            return Err(Violation::new("heartbeats-only-rise", detail));
        }
    }
    Ok(())
}

/// Checks that no instance's heartbeat has decreased.
fn check_heartbeats(before: &NodeSnapshot, after: &NodeSnapshot) -> Result<(), Violation> {
    for old in &before.heartbeats {
        let decreased = after
            .heartbeats
            .iter()
            .find(|new| new.instance == old.instance && new.version < old.version);
        if let Some(new) = decreased {
            let detail = format!("{old:?} became {new:?}");
            return Err(Violation::new("heartbeats-only-rise", detail));
        }
    }
    Ok(())
}

/// Checks that only the node's own decisions have changed its own record.
fn check_self(
    before: &NodeSnapshot,
    after: &NodeSnapshot,
    cause: Cause<'_>,
    events: &[Event],
) -> Result<(), Violation> {
    let (Some(old), Some(new)) = (&before.own, &after.own) else {
        return Ok(());
    };

    let raised_generation = events
        .iter()
        .any(|event| matches!(event, Event::GenerationRaised(_)));
    let changed_metadata = matches!(cause, Cause::MetadataChange);

    let is_instance_valid = old.process() == new.process() || raised_generation;
    // No step of the search changes an address.
    let is_address_valid = old.place == new.place;
    let is_metadata_valid = old.metadata == new.metadata || changed_metadata;
    // A node lists itself as alive, unless it is leaving or knows of another process with its name.
    let is_status_valid = new.claim.status == Status::Alive || new.apart;
    if is_instance_valid && is_address_valid && is_metadata_valid && is_status_valid {
        return Ok(());
    }

    let detail = format!("{old:?} became {new:?}");
    Err(Violation::new("nothing-is-adopted-about-oneself", detail))
}

/// Checks that the node does not accuse itself.
pub fn check_events(name: &NodeName, events: &[Event]) -> Result<(), Violation> {
    let accuses_itself = |event: &&Event| match event {
        Event::Member(change) => {
            matches!(
                change.kind,
                EventKind::MemberSuspect | EventKind::MemberDead
            ) && change.member.hash() == name.hash()
        }
        _ => false,
    };
    match events.iter().find(accuses_itself) {
        Some(event) => Err(Violation::new(
            "nobody-accuses-itself",
            format!("{event:?}"),
        )),
        None => Ok(()),
    }
}

/// Checks an outgoing frame.
///
/// # Errors
/// The frame cannot be decoded or is too long.
pub fn check_sent(bytes: &[u8], carrier: Carrier, bytes_max: usize) -> Result<(), Violation> {
    let limit = match carrier {
        Carrier::Datagram => bytes_max - SEALING_BYTES,
        Carrier::Stream => STREAM_FRAME_BYTES_MAX,
    };
    match wire::decode(ClusterTag::of(CLUSTER), bytes, carrier) {
        Ok(_) if bytes.len() <= limit => Ok(()),
        decoded => {
            let detail = format!("{} bytes, {:?}", bytes.len(), decoded.err());
            Err(Violation::new("what-is-sent-can-be-read", detail))
        }
    }
}
