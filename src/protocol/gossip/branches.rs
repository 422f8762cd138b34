//! Chooses the receivers of the broadcast [`tree`](super::tree).
//!
//! The *owner* of changed metadata is the root. Each member passes the change to a few children, and gives each a
//! *span*: the number of members, or zones, after that child which it must inform in turn. Positions count from
//! this node along the *ring*, the list of active members in the order of their name hashes. To fill the holes that
//! a lost datagram leaves, each member later *repeats* the change to a member in another branch.
//!
//! With zones, the tree has two levels. It enters each zone once, at a member that informs the rest of it. Members
//! repeat within their zone, and a few of them also repeat to other zones.

use std::collections::BTreeSet;

use crate::member::{NameHash, Status};
use crate::protocol::common::LARGE_CLUSTER;
use crate::protocol::context::Context;
use crate::wire::Span;

/// The number of children among which a member divides its span. With zones, it has that many on each level.
const FANOUT: usize = 8;
/// The *bridges*: the members of a zone that repeat to other zones, by their position (`rank`) in it. At most one in
/// eight does, so that the cost per member stays low.
const BRIDGES: [usize; 4] = [0, 8, 16, 24];

/// The span of the root.
pub fn everybody(cx: &Context) -> Span {
    match cx.table.zone_rings() {
        Some(rings) => Span::Zones(rings.other_zones() as u32),
        None => Span::Ring(cx.table.active().len() as u32),
    }
}

/// The children for a change of `owner`, with their spans. Returns `None` if the change travels outside the tree
/// (`Span::None`), or if `span` refers to zones that this node does not follow, as when its table lacks the members of
/// other zones.
pub fn children(cx: &Context, owner: NameHash, span: Span) -> Option<Vec<(NameHash, Span)>> {
    // The numbers of *neighbours*, the other members of this zone, and of other zones that this node must inform.
    let (neighbours, zones) = match span {
        Span::None => return None,
        Span::Ring(count) => {
            let count = cx.table.active().len().min(count as usize);
            let member_at = |position| successor(cx, position);
            return Some(divide(cx, count, member_at, Span::Ring));
        }
        Span::Neighbours(count) => (count as usize, 0),
        // This node is the first in its zone, so it also informs all of its neighbours there.
        Span::Zones(count) => (usize::MAX, count as usize),
    };

    let rings = cx.table.zone_rings()?;
    let entry = |position| entry_member(cx, rings.other_zone(position), owner);
    let mut children = divide(cx, zones.min(rings.other_zones()), entry, Span::Zones);

    let neighbours = neighbours.min(rings.neighbours());
    let neighbour = |position| rings.neighbour(position);
    children.extend(divide(cx, neighbours, neighbour, Span::Neighbours));
    Some(children)
}

/// The members to which this node repeats all changes.
pub fn repeat_peers(cx: &Context, is_lossy: bool) -> Vec<NameHash> {
    match cx.table.zone_rings() {
        Some(rings) => repeat_positions(rings.neighbours(), is_lossy)
            .filter_map(|position| rings.neighbour(position))
            .collect(),
        None => repeat_positions(cx.table.active().len(), is_lossy)
            .filter_map(|position| successor(cx, position))
            .collect(),
    }
}

/// The members of other zones to which this node repeats a change of `owner`, or `None` unless this node is a bridge.
/// The owner's zone is left out of the ring of zones, so that each zone gets a repeat over another link than the one
/// that the tree takes.
pub fn remote_repeat_peers(cx: &Context, owner: NameHash, is_lossy: bool) -> Option<Vec<NameHash>> {
    let rings = cx.table.zone_rings()?;
    let bridge = BRIDGES.iter().position(|&rank| rank == rings.rank)?;
    let owner_zone = rings.position_of(&cx.table.get(owner)?.record);
    let count = rings.other_zones() - usize::from(owner_zone.is_some());

    let peer = |position: usize| {
        // Each bridge of this zone shifts the position by its own number, so that they reach different zones.
        let position = (position + bridge).checked_rem(count)?;
        let is_past_owner = owner_zone.is_some_and(|owner_zone| owner_zone <= position);
        let zone = rings.other_zone(position + usize::from(is_past_owner));
        // The receiver changes with each period, to spread the load. Within a period it is the same, so that
        // repeats can share a datagram.
        Some(zone[(cx.local.periods as usize + bridge) % zone.len()])
    };
    repeat_positions(count, is_lossy).map(peer).collect()
}

/// The positions, among `count` successors, that get repeats: the one opposite on the ring, and under packet loss
/// also the first two.
fn repeat_positions(count: usize, is_lossy: bool) -> impl Iterator<Item = usize> {
    // On a ring of even size, exactly opposite members repeat to each other, so neither gets a change that the tree
    // has failed to bring to both. That is likely only on a large ring, which therefore shifts the position by one.
    // All members must compute the same position, or some would get no repeat.
    let opposite = if count > LARGE_CLUSTER {
        count.div_ceil(2)
    } else {
        count / 2
    };

    let next = if is_lossy { 0..2 } else { 0..0 };
    BTreeSet::from_iter(next.chain([opposite])).into_iter()
}

/// Divides `count` positions into segments, and makes the first reliable member of each the child that informs the
/// rest. A member before it may be down, so it gets the change directly and has nobody to inform.
fn divide(
    cx: &Context,
    count: usize,
    member_at: impl Fn(usize) -> Option<NameHash>,
    span: fn(u32) -> Span,
) -> Vec<(NameHash, Span)> {
    let mut children = Vec::new();
    for segment in 0..FANOUT {
        let start = count * segment / FANOUT;
        let end = count * (segment + 1) / FANOUT;
        for (position, child) in (start..end).filter_map(|at| Some((at, member_at(at)?))) {
            if is_reliable(cx, child) {
                children.push((child, span((end - position - 1) as u32)));
                break;
            }
            children.push((child, span(0)));
        }
    }
    children
}

/// The member that carries the changes of `owner` into `zone`. The candidates are the few that follow the owner's name
/// hash there, so they differ between owners, which spreads the work. If none is reliable, the first is used anyway.
fn entry_member(cx: &Context, zone: &[NameHash], owner: NameHash) -> Option<NameHash> {
    let (before, after) = zone.split_at(zone.partition_point(|&member| member < owner));
    let mut candidates = after.iter().chain(before).copied().take(FANOUT);
    candidates
        .clone()
        .find(|&member| is_reliable(cx, member) && !cx.is_restarting(member))
        .or(candidates.next())
}

/// Whether `member` can be trusted to pass a change on: it is not suspect, and has announced no maintenance.
fn is_reliable(cx: &Context, member: NameHash) -> bool {
    let status = cx.table.get(member).map(|entry| entry.record.claim.status);
    status == Some(Status::Alive) && !cx.in_maintenance(member)
}

/// The active member that follows this node on the ring after `skipped` others.
fn successor(cx: &Context, skipped: usize) -> Option<NameHash> {
    let ring = cx.table.active();
    let position = cx.table.ring_after(cx.local.hash) + skipped;
    Some(ring[position.checked_rem(ring.len())?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_members_of_a_large_ring_depend_on_each_other_for_their_repeats() {
        for members in LARGE_CLUSTER + 2..=10_000 {
            let [position] = Vec::from_iter(repeat_positions(members - 1, false))[..] else {
                panic!("expected one repeat among {members} members");
            };
            assert_ne!(2 * (position + 1) % members, 0, "{members} members");
        }
    }

    #[test]
    fn a_smaller_ring_repeats_to_fixed_positions() {
        for count in 4..=LARGE_CLUSTER {
            assert_eq!(Vec::from_iter(repeat_positions(count, false)), [count / 2]);
            assert_eq!(
                Vec::from_iter(repeat_positions(count, true)),
                [0, 1, count / 2]
            );
        }
    }
}
