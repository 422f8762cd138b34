//! Validates and merges records, and encodes them for sending.
//!
//! A merge also updates the *side tables*, which hold state per member outside the table: the ends of maintenance
//! *windows*, and the *announcements* of metadata that is too large for gossip and has yet to be fetched.
//!
//! A record has a *claim* and may have *metadata*, which holds the address, tags and services. The claim states the
//! member's status, its *process* (one run, identified by generation and node id) and its *incarnation*, which the
//! member raises to refute a suspicion.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::member::{
    Generation, HeartbeatState, Incarnation, Metadata, NameHash, Record, StatusClaim, Version,
};
use crate::protocol::common::heartbeat_phi::ArrivalWindow;
use crate::protocol::context::Context;
use crate::protocol::stats::{Queue, Rejection};
use crate::protocol::table::{Change, Entry};
use crate::time::Instant;
use crate::util::situation;
use crate::wire::{Age, Announcement, MetadataDigest, RecordUpdate, Update};

/// The maximum heartbeat version accepted for an unknown member. It exceeds a century of heartbeats, but leaves the
/// member room to count on after a bogus value.
const VERSION_FIRST_MAX: u64 = 1 << 32;

impl Context {
    /// Rejects records that no peer may send.
    pub fn check_record(&self, record: &Record) -> Result<(), Rejection> {
        self.check_claim(record)?;
        match &record.metadata {
            Some(metadata) if metadata.check().is_err() => Err(Rejection::Metadata),
            _ => Ok(()),
        }
    }

    /// Like [`check_record`](Self::check_record), for a record whose metadata is known to be valid.
    pub fn check_claim(&self, record: &Record) -> Result<(), Rejection> {
        if self.wall.is_ahead(self.now, record.claim.generation) {
            return Err(Rejection::FutureGeneration);
        }
        let held = self.table.get(record.name.hash());
        let claimed = record.claim;
        // A huge incarnation or eviction count (`strikes`) could never be outbid, so each may rise only by a
        // bounded step.
        let plausible = match held.map(|entry| entry.record.claim) {
            Some(held) if held.process() == claimed.process() => {
                held.incarnation.accepts(claimed.incarnation) && held.accepts_strikes(claimed)
            }
            _ => {
                claimed.incarnation <= Incarnation::FIRST_MAX
                    && claimed.strikes <= StatusClaim::STRIKES_FIRST_MAX
            }
        };
        if !plausible {
            return Err(Rejection::Incarnation);
        }
        // The table is keyed by the hash of the name, and two names may have the same hash.
        let other_name = |held: &str| !held.eq_ignore_ascii_case(record.name.as_str());
        if held.is_some_and(|entry| other_name(entry.record.name.as_str())) {
            return Err(Rejection::NameCollision);
        }
        Ok(())
    }

    /// Whether the heartbeat version of a received record can be accepted.
    pub fn has_plausible_heartbeat(&self, incoming: &RecordUpdate) -> bool {
        let beat = HeartbeatState {
            generation: incoming.record.claim.generation,
            version: incoming.version,
        };
        match self.table.get(incoming.record.name.hash()) {
            Some(entry) => entry.heartbeat().accepts(beat),
            None => beat.version.0 <= VERSION_FIRST_MAX,
        }
    }

    /// Merges a record into the table and its side tables, without gossiping or reporting it.
    pub fn merge(&mut self, incoming: &RecordUpdate) -> Option<Change> {
        // `packing` caches the digest of each member's metadata by version. If the merge replaces the content under
        // the same version, the cached digest would be wrong.
        if self.conflicts_with_table(&incoming.record) {
            self.packing.drop(incoming.record.name.hash());
        }
        // The heartbeat statistics with which a new entry starts.
        let no_arrivals = || ArrivalWindow::new(self.config.probe_period);
        let change = self.table.merge(self.now, incoming, no_arrivals);
        if change.is_none() && self.table.is_full_for(incoming.record.name.hash()) {
            self.drop_for_limit(Queue::Members);
        }
        self.update_side_tables(incoming);
        change
    }

    /// Updates windows and announcements after a merge.
    fn update_side_tables(&mut self, incoming: &RecordUpdate) {
        self.update_window(incoming);
        if incoming.record.metadata.is_none() {
            return;
        }
        let member = incoming.record.name.hash();
        let held = self.table.get(member);
        let Some(held) = held.and_then(|entry| entry.record.current_metadata()) else {
            return;
        };
        // An announcement of this version or an older one no longer needs a fetch.
        let process = (held.generation, held.node_id);
        self.announced.held(member, process, held.version);
    }

    /// Brings a member's window into line with its merged record.
    fn update_window(&mut self, incoming: &RecordUpdate) {
        let Some(received_metadata) = &incoming.record.metadata else {
            // A bare claim starts no window. It can still end one, by hiding the metadata that states it.
            self.drop_stale_window(incoming.record.name.hash());
            return;
        };
        let member = incoming.record.name.hash();
        // Fast path: there is no window to start, and none to end.
        if received_metadata.maintenance.is_none() && self.windows.is_empty() {
            return;
        }
        let held = self.table.get(member).and_then(Entry::shown_metadata);
        let Some(held) = held.filter(|held| held.maintenance.is_some()) else {
            self.windows.drop(member);
            return;
        };
        let key = |metadata: &Metadata| (metadata.generation, metadata.node_id, metadata.version);
        // The remaining time in the message applies only if the table has kept that message's metadata.
        if key(held) == key(received_metadata) {
            let ends_at = self.now + incoming.window_left;
            self.windows.learn(member, key(received_metadata), ends_at);
        }
    }

    /// Drops the window of `member` if the metadata that readers see no longer states one.
    fn drop_stale_window(&mut self, member: NameHash) {
        if self.windows.is_empty() {
            return;
        }
        let entry = self.table.get(member);
        let has_window = entry
            .and_then(Entry::shown_metadata)
            .is_some_and(|metadata| metadata.maintenance.is_some());
        if !has_window {
            self.windows.drop(member);
        }
    }

    /// Whether `record` and the table have different metadata under one version of one process.
    pub fn conflicts_with_table(&self, record: &Record) -> bool {
        let entry = self.table.get(record.name.hash());
        let held = entry.and_then(|entry| entry.record.metadata.as_ref());
        let key = |metadata: &Metadata| (metadata.generation, metadata.node_id, metadata.version);
        held.zip(record.metadata.as_ref())
            .is_some_and(|(held, received)| key(held) == key(received) && held != received)
    }

    /// Records that the sender of the current message has accepted `generation`. Generations are Unix times, so
    /// enough such votes show that the local clock is behind.
    pub fn observe_generation(&mut self, generation: Generation) {
        if let Some(sender) = self.current_sender
            && self.table.get(sender).is_some()
        {
            self.wall
                .vote(self.now, sender, generation, self.table.size());
        }
    }

    /// Expires tombstones and returns the members that were purged.
    pub fn sweep_table(&mut self) -> Vec<NameHash> {
        let purged = self.table.sweep(self.now);
        for &member in &purged {
            self.contacts.remove(member);
            self.origins.remove(&member);
            self.restarts.remove(&member);
            self.windows.drop(member);
            self.announced.drop(member);
            self.packing.drop(member);
        }
        purged
    }

    /// Makes expired maintenance windows visible to readers. Records stay unchanged: each node
    /// expires windows by its own clock, which must not make the hashes of their tables differ.
    pub fn end_windows(&mut self) {
        if self.windows.take_ended(self.now) {
            self.table.note_seen_change();
        }
    }

    /// Whether `member` has an unexpired maintenance window.
    pub fn in_maintenance(&self, member: NameHash) -> bool {
        self.windows.ends_at(member, self.now).is_some()
    }

    /// Whether any member has a maintenance window.
    pub fn has_windows(&self) -> bool {
        !self.windows.is_empty()
    }

    /// The remaining maintenance time of `member`.
    pub fn window_left(&self, member: NameHash) -> Duration {
        self.windows.left(member, self.now)
    }

    /// The end of the maintenance of `member`, if it lies after `now`.
    pub fn window_end(&self, member: NameHash, now: Instant) -> Option<Instant> {
        self.windows.ends_at(member, now)
    }

    /// The record of `entry` as peers may see it. For this node, that excludes the metadata changes that it is
    /// still withholding in order to send them as one.
    fn released_record(&self, entry: &Entry<ArrivalWindow>) -> Arc<Record> {
        let record = &entry.record;
        match &self.released {
            Some(released)
                if record.name.hash() == self.local.hash
                    && record.claim.process() == (released.generation, released.node_id) =>
            {
                Arc::new(Record {
                    metadata: Some(Arc::clone(released)),
                    ..Record::clone(record)
                })
            }
            _ => Arc::clone(record),
        }
    }

    /// The full record of `entry` in wire form.
    pub fn record_update(&self, entry: &Entry<ArrivalWindow>) -> RecordUpdate {
        self.pack(self.unpacked_update(entry)).0
    }

    /// The full record of `entry` in the form of the table.
    pub fn unpacked_update(&self, entry: &Entry<ArrivalWindow>) -> RecordUpdate {
        RecordUpdate {
            record: self.released_record(entry),
            version: entry.version,
            age: entry.age(self.now),
            window_left: self.windows.left(entry.record.name.hash(), self.now),
        }
    }

    /// The record of `entry` for a datagram, or an announcement if its metadata is too large.
    pub fn datagram_update(&self, member: NameHash, entry: &Entry<ArrivalWindow>) -> Update {
        let record = self.released_record(entry);
        let large = record.current_metadata();
        let large = large.filter(|metadata| metadata.is_large());
        // This node names itself as the holder, the member to fetch from. An announcement of newer metadata that it
        // is still fetching takes precedence.
        let held = large.map(|metadata| {
            let digest = self.metadata_digest(member, metadata);
            (metadata.address, digest, self.local.hash)
        });
        let Some((address, digest, holder)) = self.pending_announcement(member, entry).or(held)
        else {
            return Update::Record(self.record_update(entry));
        };
        Update::Announced(Announcement {
            name: entry.record.name.clone(),
            claim: entry.record.claim,
            version: entry.version,
            age: entry.age(self.now),
            address,
            digest,
            holder,
        })
    }

    /// The address, digest and holder of metadata that is still being fetched. Forwarding them at once keeps other
    /// members from waiting for this node's fetch. Nothing is forwarded for a member that is dead or has left: it
    /// may have had the only copy, and its announcement would circulate for ever.
    fn pending_announcement(
        &self,
        member: NameHash,
        entry: &Entry<ArrivalWindow>,
    ) -> Option<(SocketAddr, MetadataDigest, NameHash)> {
        let (process, digest) = self.announced.wanted(member)?;
        let address = self
            .announced
            .address(member, entry.record.claim.process())?;
        let current = entry.record.current_metadata();
        let newer = current.is_none_or(|held| {
            (held.generation, held.node_id) == process && held.version < digest.version
        });
        let holder = self.announced.holder(member)?;
        situation::note_if("unfetched-metadata-outlives-its-owner", || {
            newer && !entry.record.claim.status.is_active()
        });
        (newer && entry.record.claim.status.is_active()).then_some((address, digest, holder))
    }
}

/// An update that changes only the claim of `entry`.
pub fn restated(entry: &Entry<ArrivalWindow>, claim: StatusClaim) -> RecordUpdate {
    state_update(&entry.record, entry.version, claim)
}

/// An update that changes only the claim of `record`, which need not be in the table.
pub fn state_update(record: &Record, version: Version, claim: StatusClaim) -> RecordUpdate {
    let record = Record {
        name: record.name.clone(),
        claim,
        metadata: None,
    };
    RecordUpdate {
        record: record.into(),
        version,
        age: Age(0),
        window_left: Duration::ZERO,
    }
}
