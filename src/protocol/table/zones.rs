//! Groups the active members by their tags `region` and `zone`.
//!
//! Gossip passes updates along *rings*: sorted lists in which the first item follows the last.
//!
//! The zones form a ring, on which those of one region are adjacent. The members of each zone form a ring
//! of their own. Members without either tag count as one more zone, and those with only a `region` as
//! one zone of that region.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::member::{NameHash, Record, Site, keyed_hash};

/// Keeps these hashes apart from other uses of `keyed_hash`.
const ZONE_DOMAIN: u64 = 41;

/// The hashes of a region and a zone, in which 0 stands for a missing tag.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
struct ZoneKey([u32; 2]);

const UNTAGGED: ZoneKey = ZoneKey([0; 2]);

/// The part of a record that the index depends on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Place {
    zone: ZoneKey,
    address: Option<SocketAddr>,
}

impl Place {
    /// A restarted member keeps the place of its previous run until its metadata arrives.
    pub(super) fn of(record: &Record) -> Self {
        // The low bit is set, because 0 stands for a missing tag.
        let hash = |tag: &str| keyed_hash(ZONE_DOMAIN, tag.as_bytes()) as u32 | 1;
        record
            .metadata
            .as_ref()
            .map_or_else(Place::default, |metadata| Place {
                zone: ZoneKey(
                    Site::of(&metadata.tags)
                        .levels()
                        .map(|level| level.map_or(0, hash)),
                ),
                address: Some(metadata.address),
            })
    }

    pub(super) fn is_tagged(self) -> bool {
        self.zone != UNTAGGED
    }
}

/// This node and its active peers, by zone.
#[derive(Clone, PartialEq, Debug)]
pub struct Zones {
    local: NameHash,
    own: ZoneKey,
    /// Sorted, as are the members of each zone. No zone is empty.
    zones: Vec<(ZoneKey, Vec<NameHash>)>,
    /// The zone of each address. The key includes the member, because two members can claim one address.
    addresses: BTreeMap<(SocketAddr, NameHash), ZoneKey>,
}

impl Zones {
    pub(super) fn new(local: NameHash, members: impl Iterator<Item = (NameHash, Place)>) -> Self {
        let mut zones = Zones {
            local,
            own: UNTAGGED,
            zones: Vec::new(),
            addresses: BTreeMap::new(),
        };
        members.for_each(|(member, place)| zones.insert(member, place));
        zones
    }

    pub(super) fn insert(&mut self, member: NameHash, place: Place) {
        let index = self.position(place.zone).unwrap_or_else(|index| {
            self.zones.insert(index, (place.zone, Vec::new()));
            index
        });
        let members = &mut self.zones[index].1;
        members.insert(members.partition_point(|&other| other < member), member);
        self.addresses
            .extend(place.address.map(|address| ((address, member), place.zone)));
        if member == self.local {
            self.own = place.zone;
        }
    }

    pub(super) fn remove(&mut self, member: NameHash, place: Place) {
        if let Ok(index) = self.position(place.zone) {
            self.zones[index].1.retain(|&other| other != member);
            if self.zones[index].1.is_empty() {
                self.zones.remove(index);
            }
        }
        if let Some(address) = place.address {
            self.addresses.remove(&(address, member));
        }
    }

    /// The rings that gossip follows, if tags name several zones. Members without tags follow them too, because each
    /// member relies on its predecessors to pass updates on.
    pub fn rings(&self) -> Option<ZoneRings<'_>> {
        let tagged = self.zones.len() - usize::from(self.position(UNTAGGED).is_ok());
        if tagged < 2 {
            return None;
        }
        let own = self.position(self.own).ok()?;
        let rank = self.zones[own].1.binary_search(&self.local).ok()?;
        Some(ZoneRings {
            zones: &self.zones,
            own,
            rank,
        })
    }

    /// Whether this node and the member at `address` both have tags, and those name different zones.
    pub fn is_remote(&self, address: SocketAddr) -> bool {
        let found = self.addresses.range((address, NameHash::MIN)..).next();
        self.own != UNTAGGED
            && found.is_some_and(|(&(at, _), zone)| {
                at == address && ![self.own, UNTAGGED].contains(zone)
            })
    }

    fn position(&self, zone: ZoneKey) -> Result<usize, usize> {
        self.zones.binary_search_by_key(&zone, |&(key, _)| key)
    }
}

/// Two or more zones, as seen from this node.
#[derive(Clone, Copy)]
pub struct ZoneRings<'a> {
    zones: &'a [(ZoneKey, Vec<NameHash>)],
    /// The position of this node's zone in `zones`.
    own: usize,
    /// The position of this node in its zone.
    pub rank: usize,
}

impl<'a> ZoneRings<'a> {
    /// The number of other members in this node's zone.
    pub fn neighbours(self) -> usize {
        self.zones[self.own].1.len() - 1
    }

    /// The member of its zone that follows this node after `skipped` others. The count wraps around and never lands on
    /// this node. `None` if the node is alone in its zone.
    pub fn neighbour(self, skipped: usize) -> Option<NameHash> {
        let members = &self.zones[self.own].1;
        Some(members[(self.rank + 1 + skipped.checked_rem(self.neighbours())?) % members.len()])
    }

    pub fn other_zones(self) -> usize {
        self.zones.len() - 1
    }

    /// The argument for [`other_zone`](Self::other_zone) that gives the zone of `record`, unless that is unknown or
    /// this node's own.
    pub fn position_of(self, record: &Record) -> Option<usize> {
        let index = self
            .zones
            .binary_search_by_key(&Place::of(record).zone, |&(key, _)| key)
            .ok()?;
        // This is the distance around the ring, less one. The node's own zone has the distance 0.
        ((index + self.zones.len() - self.own) % self.zones.len()).checked_sub(1)
    }

    /// The members of the zone that follows this node's after `skipped` others. The count wraps around and never lands
    /// on this node's zone.
    pub fn other_zone(self, skipped: usize) -> &'a [NameHash] {
        &self.zones[(self.own + 1 + skipped % self.other_zones()) % self.zones.len()].1
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use crate::member::{Generation, Status};
    use crate::protocol::context::Context;
    use crate::protocol::context::testing::{context, identity};

    /// Merges a run of the member `index` that has this zone, or whose metadata is missing.
    fn merge(cx: &mut Context, index: u8, generation: u64, zone: Option<&str>, status: Status) {
        let mut identity = identity(index);
        identity.generation = Generation(generation);
        identity
            .tags
            .extend(zone.map(|zone| ("zone".into(), zone.into())));
        let mut update = identity.record().unwrap();
        let record = Arc::make_mut(&mut update.record);
        record.claim.status = status;
        record.metadata.take_if(|_| zone.is_none());
        cx.merge(&update);
    }

    #[test]
    fn gossip_follows_two_tagged_zones() {
        let mut cx = context(0, 4);
        for (index, zone, status, other_zones) in [
            (0, "a", Status::Alive, None),
            (1, "b", Status::Alive, Some(2)),
            (2, "b", Status::Alive, Some(2)),
            (2, "b", Status::Dead, Some(2)),
            (3, "a", Status::Alive, Some(1)),
            (0, "a", Status::Left, Some(1)),
            (1, "b", Status::Left, None),
        ] {
            merge(&mut cx, index, 2, Some(zone), status);
            assert_eq!(
                cx.table.zone_rings().map(|it| it.other_zones()),
                other_zones
            );
        }
    }

    #[test]
    fn only_a_tagged_member_is_in_another_zone() {
        let mut cx = context(0, 4);
        let remote =
            |cx: &Context| [1, 2, 3, 4].map(|it| cx.table.is_in_other_zone(identity(it).address));
        merge(&mut cx, 1, 2, Some("a"), Status::Alive);
        merge(&mut cx, 2, 2, Some("b"), Status::Alive);
        assert_eq!(remote(&cx), [false; 4]);
        merge(&mut cx, 0, 2, Some("a"), Status::Alive);
        assert_eq!(remote(&cx), [false, true, false, false]);
    }

    proptest! {
        #[test]
        fn the_index_equals_one_built_from_scratch(
            steps in prop::collection::vec((0..5u8, 1..6u64, prop::option::weighted(0.8, "[abc]?"), 0..4usize), 0..40)
        ) {
            let mut cx = context(0, 3);
            for (index, generation, zone, action) in steps {
                match [Status::Alive, Status::Suspect, Status::Dead].get(action) {
                    Some(&status) => merge(&mut cx, index, generation, zone.as_deref(), status),
                    None => cx.table.drop_active(cx.now),
                }
                if let Some(zones) = &cx.table.zones {
                    prop_assert_eq!(zones, &cx.table.group_by_zone());
                }
            }
        }
    }
}
