//! Invariants of a single node's step.

use std::fmt;

use rumord::member::{Generation, NameHash, NodeId, NodeName, Status, Version};
use rumord::protocol::{Event, EventKind, Input};
use rumord::wire::{self, Carrier, ClusterTag, SEALING_BYTES, STREAM_FRAME_BYTES_MAX};

use super::accusations;
use super::snapshot::{CLUSTER, Owners, Seen, rank};
use super::violation::Violation;

/// Compares a node's state before and after it handled `input`.
pub fn check(
    before: &Seen,
    after: &Seen,
    owners: &Owners,
    input: Input<'_>,
    events: &[Event],
) -> Result<(), Violation> {
    check_claims(before, after)?;
    check_owners(owners, after)?;
    check_heartbeats(before, after)?;
    check_self(before, after, input, events)?;
    accusations::check(before, after, input)
}

fn check_claims(before: &Seen, after: &Seen) -> Result<(), Violation> {
    for (member, name, was) in &before.standings {
        let broken = |invariant, is: &dyn fmt::Debug| {
            Err(Violation::new(
                invariant,
                format!("{name}: {was:?} became {is:?}"),
            ))
        };
        let Some(is) = after.standing(*member) else {
            return broken("nobody-is-lost", &"unknown");
        };
        let same = is.instance() == was.instance();
        if rank(&is) < rank(was) {
            return broken("claims-only-rise", &is);
        }
        let revived = was.status == Status::Dead && is.status.is_active();
        if revived && same && is.incarnation <= was.incarnation {
            return broken("the-dead-return-by-a-larger-number", &is);
        }
        if was.status == Status::Left && is.status.is_active() && same {
            return broken("who-left-stays-left", &is);
        }
        if was.forgotten && !is.forgotten && is.generation <= was.generation {
            return broken("a-removal-stands", &is);
        }
    }
    Ok(())
}

fn check_owners(owners: &Owners, after: &Seen) -> Result<(), Violation> {
    for (member, name, held) in &after.standings {
        let (generation, node_id) = held.instance();
        let reached = owners.0.get(&(*member, generation, node_id));
        if reached.is_none_or(|reached| reached.0 < held.incarnation) {
            let detail = format!("{name}: {held:?}, and the owner {reached:?}");
            return Err(Violation::new("only-the-owner-refutes", detail));
        }
    }
    for &(member, generation, _, version) in &after.beats {
        let counted = owners.counted(member, generation);
        if counted < version {
            let detail = format!("{member:?}: {version:?}, and the owner {counted:?}");
            return Err(Violation::new("heartbeats-only-rise", detail));
        }
    }
    Ok(())
}

fn check_heartbeats(before: &Seen, after: &Seen) -> Result<(), Violation> {
    for was in &before.beats {
        let fell = |is: &&(NameHash, Generation, NodeId, Version)| {
            (is.0, is.1, is.2) == (was.0, was.1, was.2) && is.3 < was.3
        };
        if let Some(is) = after.beats.iter().find(fell) {
            let detail = format!("{was:?} became {is:?}");
            return Err(Violation::new("heartbeats-only-rise", detail));
        }
    }
    Ok(())
}

/// A node's own record changes by its own decisions only.
fn check_self(
    before: &Seen,
    after: &Seen,
    input: Input<'_>,
    events: &[Event],
) -> Result<(), Violation> {
    let (Some(was), Some(is)) = (&before.own, &after.own) else {
        return Ok(());
    };
    let raised = events
        .iter()
        .any(|event| matches!(event, Event::GenerationRaised(_)));
    let described = matches!(input, Input::Describe { .. });
    let kept = (was.life() == is.life() || raised)
        && was.place == is.place
        && (was.metadata == is.metadata || described)
        && (is.standing.status == Status::Alive || is.apart);
    if kept {
        return Ok(());
    }
    let detail = format!("{was:?} became {is:?}");
    Err(Violation::new("nothing-is-adopted-about-oneself", detail))
}

/// Checks that the node does not accuse itself.
pub fn check_events(name: &NodeName, events: &[Event]) -> Result<(), Violation> {
    let accuses = |event: &&Event| match event {
        Event::Member(it) => {
            matches!(it.kind, EventKind::MemberSuspect | EventKind::MemberDead)
                && it.member.hash() == name.hash()
        }
        _ => false,
    };
    match events.iter().find(accuses) {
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
    let most = match carrier {
        Carrier::Datagram => bytes_max - SEALING_BYTES,
        Carrier::Stream => STREAM_FRAME_BYTES_MAX,
    };
    match wire::decode(ClusterTag::of(CLUSTER), bytes, carrier) {
        Ok(_) if bytes.len() <= most => Ok(()),
        decoded => {
            let detail = format!("{} bytes, {:?}", bytes.len(), decoded.err());
            Err(Violation::new("what-is-sent-can-be-read", detail))
        }
    }
}
