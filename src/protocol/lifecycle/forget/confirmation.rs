//! Proves that every awaited member has the tombstones of this node's removals.
//!
//! A *tombstone* is the record of a forgotten member. The *awaited* members are the active ones that are not switched
//! off for maintenance.
//!
//! A ping carries the tombstones, so its ack proves their merge. All removals share the pings. They are numbered in
//! order, and a member is sent the oldest ones that it has not acknowledged, as many as fit. One number per member
//! therefore says which it has.

use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::context::{Context, Timer};
use crate::protocol::probe::{Prober, Purpose};
use crate::protocol::{gossip, probe};
use crate::util::sorted::SortedMap;
use crate::wire::Update;

/// The interval between rounds of pings.
const ROUND_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum number of members pinged in one round. With the interval, this limits the pings to 500 a second.
const ROUND_MEMBERS_MAX: usize = 100;

/// A tombstone that some members have not acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Unconfirmed {
    pub(super) serial: u64,
    pub(super) member: NameHash,
}

/// How far one member has come.
#[derive(Clone, Copy, Default, Debug)]
struct Receipt {
    /// The member has all unconfirmed tombstones up to this serial number.
    through: u64,
    /// Whether the latest ping to the member still lacks its ack.
    is_ping_unanswered: bool,
}

/// The acks of all removals.
#[derive(Clone, Debug, Default)]
pub(super) struct Confirmations {
    last_serial: u64,
    receipts: SortedMap<NameHash, Receipt>,
    /// The last member that was pinged. The next round starts after it, in order of name hash.
    cursor: Option<NameHash>,
}

impl Confirmations {
    /// Drops all acks. The serial numbers continue, so that a late ack confirms no later removal.
    pub(super) fn reset(&mut self) {
        self.receipts.clear();
        self.cursor = None;
    }

    /// Returns the serial number for a new tombstone, which the next round includes.
    pub(super) fn add(&mut self, cx: &mut Context) -> u64 {
        if cx.timers.deadline(Timer::Tombstones).is_none() {
            // Let gossip push the tombstone first, so that most members only need to confirm it.
            let pause = cx.config.push_window;
            cx.timers.set(Timer::Tombstones, cx.now, pause);
        }

        self.last_serial += 1;
        self.last_serial
    }

    fn acknowledged_by(&self, peer: NameHash) -> u64 {
        let receipt = self.receipts.get(&peer);
        receipt.map_or(0, |receipt| receipt.through)
    }

    /// The number of awaited members that have the tombstone with `serial`.
    pub(super) fn count(&self, cx: &Context, serial: u64) -> usize {
        cx.awaited_members()
            .filter(|&peer| self.acknowledged_by(peer) >= serial)
            .count()
    }

    /// The serial number up to which all awaited members have the tombstones.
    pub(super) fn complete_through(&self, cx: &Context) -> u64 {
        let acknowledged = cx.awaited_members().map(|peer| self.acknowledged_by(peer));
        acknowledged.min().unwrap_or(self.last_serial)
    }

    /// Records the ack of a ping that carried the tombstones up to `serial`.
    pub(super) fn on_ack(&mut self, peer: NameHash, serial: u64) {
        if let Some(receipt) = self.receipts.get_mut(&peer) {
            receipt.through = receipt.through.max(serial);
            receipt.is_ping_unanswered = false;
        }
    }

    /// Pings the next members that lack any of the sorted `tombstones`.
    pub(super) fn run_round(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        tombstones: &[Unconfirmed],
    ) {
        let Some(newest) = tombstones.last() else {
            return self.reset();
        };
        self.receipts.retain(|&peer, _| cx.table.is_active(peer));

        // Continue after the last round, and wrap around.
        let active = cx.table.active();
        let split = cx.table.ring_after(self.cursor.unwrap_or(cx.local.hash));
        let ring = active[split..].iter().chain(&active[..split]).copied();
        let behind =
            ring.filter(|&peer| cx.is_awaited(peer) && self.acknowledged_by(peer) < newest.serial);
        let round: Vec<NameHash> = behind.take(ROUND_MEMBERS_MAX).collect();

        for peer in round {
            self.ping(cx, prober, peer, tombstones);
            self.cursor = Some(peer);
        }
        cx.timers.set(Timer::Tombstones, cx.now, ROUND_INTERVAL);
    }

    fn ping(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        peer: NameHash,
        tombstones: &[Unconfirmed],
    ) {
        let Some(recipient) = cx.address_of(peer).zip(cx.target(peer)) else {
            return;
        };
        let receipt = self.receipts.get_or_insert_with(peer, Receipt::default);
        let known = tombstones.partition_point(|tombstone| tombstone.serial <= receipt.through);
        let missing = &tombstones[known..];

        // After an unanswered ping, the next carries only one tombstone, because the path may lose only large
        // datagrams.
        let count_max = if receipt.is_ping_unanswered {
            1
        } else {
            missing.len()
        };
        let updates = missing.iter().take(count_max).map_while(|tombstone| {
            let entry = cx.table.get(tombstone.member)?;
            Some(Update::Record(cx.record_update(entry)))
        });
        let payload = gossip::fitting_gossip(cx, updates);
        // The ack will confirm the tombstones up to the last one that has fitted.
        let Some(last) = missing[..payload.updates.len()].last() else {
            return;
        };

        receipt.is_ping_unanswered = true;
        let timeout = probe::ack_timeout(cx, peer);
        let purpose = Purpose::Forget(last.serial);
        prober.ping_with(cx, recipient, purpose, timeout, payload);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::context::testing::{context, member};

    #[test]
    fn a_late_ack_from_before_a_reset_confirms_no_later_removal() {
        let mut cx = context(0, 2);
        let mut confirmations = Confirmations::default();
        let earlier = confirmations.add(&mut cx);
        confirmations.reset();
        let later = confirmations.add(&mut cx);
        confirmations.receipts.insert(member(1), Receipt::default());

        confirmations.on_ack(member(1), earlier);
        assert_eq!(confirmations.count(&cx, later), 0);
        confirmations.on_ack(member(1), later);
        assert_eq!(confirmations.count(&cx, later), 1);
    }
}
