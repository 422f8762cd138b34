//! Records the members' heartbeats, and computes the suspicion level (phi) that their absence gives.
//!
//! A *heartbeat* is a member's generation, which identifies its run, and a version that counts up within that run.

use std::time::Duration;

use crate::member::{HeartbeatState, NameHash, Version};
use crate::protocol::common::heartbeat_phi::ArrivalWindow;
use crate::protocol::context::Context;
use crate::protocol::stats::Rejection;
use crate::protocol::table::Entry;
use crate::time::Instant;
use crate::wire::{GenerationLow, HeartbeatEntry, Heartbeats, Sender};

impl Context {
    /// The local heartbeat. It grows every period and with every change of the local record.
    pub fn heartbeat(&self) -> HeartbeatState {
        HeartbeatState {
            generation: self.local.generation,
            version: Version(self.local.version),
        }
    }

    /// Increments the local heartbeat.
    pub fn bump_version(&mut self) {
        self.local.version += 1;
        let version = Version(self.local.version);
        if let Some(entry) = self.table.get_mut(self.local.hash) {
            entry.version = version;
        }
    }

    /// Sets the sender of the current message and records its heartbeat.
    pub fn observe_sender(&mut self, sender: &Sender) {
        self.current_sender = Some(sender.member);
        self.record_heartbeat(sender.member, sender.heartbeat(), Duration::ZERO);
    }

    /// Records a heartbeat that `member` produced `age` ago.
    fn record_heartbeat(&mut self, member: NameHash, beat: HeartbeatState, age: Duration) {
        if member == self.local.hash {
            return;
        }
        if let Some(entry) = self.table.get_mut(member)
            && !count_heartbeat(entry, beat, self.now.before(age))
        {
            self.reject(Rejection::Heartbeat);
        }
    }

    /// Records piggybacked heartbeats. They usually belong to members that are adjacent in the table's order, so
    /// each search starts where the last one ended.
    pub fn record_forwarded_heartbeats(&mut self, heartbeats: &Heartbeats) {
        let mut near = 0;
        for incoming in heartbeats.iter() {
            self.record_forwarded(&incoming, &mut near);
        }
    }

    /// Records one piggybacked heartbeat, searching from position `near` in the list of active members.
    fn record_forwarded(&mut self, incoming: &HeartbeatEntry, near: &mut usize) {
        // A heartbeat of unknown age does not say when the member was alive.
        let Some(age) = incoming.age.nanos() else {
            return;
        };
        let Some((position, entry)) = self.table.active_with(incoming.member, *near) else {
            return;
        };
        *near = position + 1;
        // To save space, the entry has only the low bits of the generation and the version. The table supplies the
        // rest.
        let held = entry.heartbeat();
        if GenerationLow::of(held.generation) != incoming.generation {
            return;
        }
        let beat = HeartbeatState {
            generation: held.generation,
            version: incoming.version.nearest(held.version),
        };
        let counted_at = Instant::from_nanos(self.now.as_nanos().saturating_sub(age));
        if !count_heartbeat(entry, beat, counted_at) {
            self.reject(Rejection::Heartbeat);
        }
    }

    /// The current phi of the heartbeat silence of an active member.
    pub fn heartbeat_phi(&self, member: NameHash) -> f64 {
        self.table
            .get(member)
            .filter(|entry| entry.record.claim.status.is_active())
            .map_or(0.0, |entry| {
                let silence = self.now.since(entry.counted_at);
                entry.arrivals.phi(silence, self.loss.share())
            })
    }
}

/// Stores `beat`, which the member produced at `counted_at`, if it is a newer heartbeat of the entry's generation.
/// Returns `false` only if it is implausibly far ahead. Storing that would make every real heartbeat look old.
fn count_heartbeat(
    entry: &mut Entry<ArrivalWindow>,
    beat: HeartbeatState,
    counted_at: Instant,
) -> bool {
    let held = entry.heartbeat();
    if beat.generation != held.generation || beat.version <= held.version {
        return true;
    }
    if !held.accepts(beat) {
        return false;
    }
    entry.version = beat.version;
    entry.arrivals.record(counted_at.since(entry.counted_at));
    entry.counted_at = entry.counted_at.max(counted_at);
    true
}
