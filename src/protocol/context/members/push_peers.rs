//! Chooses the receivers of a push, for updates and events alike.
//!
//! A *push* sends a change at once, without waiting for a probe to carry it. The change starts at its *origin*, and
//! each member that learns of it forwards it in a few *rounds*. The *ring* is the list of active members in the order
//! of their name hashes. A `Round` goes to `random` random members, and to `ring` successors on the ring, after the
//! `ring_offset` successors that earlier rounds have covered.
//!
//! With zones, a member does that within its own zone. The zones form a ring too, and each zone likewise pushes to
//! its successors and to random zones. The first few members of a zone share that work, so a change leaves each zone
//! 4 to 14 times, however large the zone is. Every zone forwards, which takes a change around a broken link. A zone
//! that is smaller than a round has too few senders to make up for a lost datagram, so its members fill the round
//! from the ring of all members.
//!
//! Verdicts (suspicions and deaths) and their refutations also go to the peers that would get them without zones.
//! When most of a zone has failed, the few copies for that zone would rarely reach its survivors. Until the failed
//! members are declared dead, other changes may reach those survivors only on a probe.
//!
//! The acks of an event return over the same few paths. Above 10 % packet loss, its origin therefore retries more
//! often and waits longer than without zones.

use std::collections::BTreeSet;

use rand::seq::{IndexedRandom, index};
use rand::{Rng, RngExt};

use crate::member::NameHash;
use crate::protocol::common::{self, Round};
use crate::protocol::context::Context;
use crate::protocol::table::ZoneRings;

/// The zones on either side of its own that the origin of a change informs directly.
const ADJACENT_ZONES: usize = 2;

impl Context {
    /// The push schedule for the current cluster size and packet loss.
    pub fn push_rounds(&self) -> &'static [Round] {
        common::rounds(self.table.active().len(), self.loss.share())
    }

    /// Like [`Self::push_rounds`], for forwarded changes of tags or services. Their narrow first round relies on
    /// each member getting a copy from several predecessors. A small zone has too few, so it uses the normal
    /// schedule.
    pub fn routine_push_rounds(&self) -> &'static [Round] {
        let is_small = |rings: ZoneRings<'_>| rings.neighbours() < common::ROUTINE_ROUNDS[0].ring;
        if self.table.zone_rings().is_some_and(is_small) {
            self.push_rounds()
        } else {
            common::ROUTINE_ROUNDS
        }
    }

    /// Chooses the peers of a push round, given whether this node `is_origin` of any of its contents.
    pub fn push_peers(&mut self, round: Round, is_origin: bool) -> Vec<NameHash> {
        let round = self.with_fanout(round);
        let mut peers = self.zoned_peers(round, is_origin);

        // The ring of all members supplies what the zones have not, which is everything in a cluster without zones.
        let room = round.peers().saturating_sub(peers.len());
        let others = self.unzoned_peers(round, &peers);
        peers.extend(others.into_iter().take(room));
        peers
    }

    /// Like [`Self::push_peers`], for a round that carries a verdict or a refutation.
    pub fn verdict_peers(&mut self, round: Round, is_origin: bool) -> Vec<NameHash> {
        let round = self.with_fanout(round);
        let mut peers = self.zoned_peers(round, is_origin);
        peers.extend(self.unzoned_peers(round, &peers));
        peers
    }

    /// Applies the fanout that a simulator may have fixed for the first round.
    fn with_fanout(&self, mut round: Round) -> Round {
        if let Some(fanout) = self.push_fanout
            && round.is_first()
        {
            let fanout = usize::from(fanout.get());
            round.random = (fanout / 2).max(1);
            round.ring = fanout - round.random;
        }
        round
    }

    /// The peers of `round` by zone. A cluster without zones has none.
    fn zoned_peers(&mut self, round: Round, is_origin: bool) -> Vec<NameHash> {
        match self.table.zone_rings() {
            Some(rings) => peers_by_zone(rings, round, is_origin, &mut self.rngs.spread),
            None => Vec::new(),
        }
    }

    /// The peers of `round` on the ring of all members, except those that are already `chosen`.
    fn unzoned_peers(&mut self, round: Round, chosen: &[NameHash]) -> Vec<NameHash> {
        let active = self.table.active();
        let start = self.table.ring_after(self.local.hash);
        positions(active.len(), start, round, &mut self.rngs.spread)
            .into_iter()
            .map(|position| active[position])
            .filter(|peer| !chosen.contains(peer))
            .collect()
    }
}

/// Chooses among the `count` positions of a ring: those from `start` on that earlier rounds have not
/// covered, plus random ones. On a small ring that is all of them.
fn positions(count: usize, start: usize, round: Round, rng: &mut impl Rng) -> Vec<usize> {
    if count <= round.peers() {
        return (0..count).collect();
    }
    let mut chosen =
        Vec::from_iter((0..round.ring).map(|step| (start + round.ring_offset + step) % count));
    // Drawing the size of the whole round leaves enough after those that are already chosen are removed.
    let mut random = index::sample(rng, count, round.peers()).into_vec();
    random.retain(|peer| !chosen.contains(peer));
    chosen.extend(random.into_iter().take(round.random));
    chosen
}

/// The peers of `round` in this node's zone, and one random member of each other zone that this node informs.
///
/// `rings` numbers this node's *neighbours*, the other members of its zone, from its successor on. It numbers the
/// other zones in the same way, so 0 is the next zone and the highest number is the previous one.
fn peers_by_zone(
    rings: ZoneRings<'_>,
    mut round: Round,
    is_origin: bool,
    rng: &mut impl Rng,
) -> Vec<NameHash> {
    let mut zones = assigned_zones(rings, round, rng);
    // The origin's copies to adjacent zones are additional. Any other copy to a zone replaces one within this zone,
    // so that the round keeps its size.
    if is_origin && round.is_first() {
        let count = rings.other_zones();
        zones.extend((0..count.min(ADJACENT_ZONES)).flat_map(|zone| [zone, count - 1 - zone]));
    } else {
        round = round.without(zones.len());
    }
    let near = positions(rings.neighbours(), 0, round, rng).into_iter();
    let far = zones
        .into_iter()
        .filter_map(|zone| rings.other_zone(zone).choose(rng).copied());
    near.filter_map(|index| rings.neighbour(index))
        .chain(far)
        .collect()
}

/// This node's share of the zones that its zone pushes to. The copies of a round are dealt to the zone's members in
/// turn, and `rings.rank` is this node's place in that order. As among members, the first copies go to the
/// succeeding zones and the rest to random ones. If there are no more zones than copies, all go to the zones in turn.
fn assigned_zones(rings: ZoneRings<'_>, round: Round, rng: &mut impl Rng) -> BTreeSet<usize> {
    // The deal continues after the members that earlier rounds used. Those rounds sent `ring_offset` copies to
    // successors, and at most as many to random zones.
    let first = 2 * round.ring_offset;
    let members = rings.neighbours() + 1;
    let count = rings.other_zones();
    let copies = (0..round.peers()).filter(|copy| (first + copy) % members == rings.rank);
    let zone = |copy| {
        if copy < round.ring || count <= round.peers() {
            (round.ring_offset + copy) % count
        } else {
            (round.ring_offset + rng.random_range(round.ring..count)) % count
        }
    };
    copies.map(zone).collect()
}
