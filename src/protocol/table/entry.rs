//! A table entry and its contribution to the fingerprint, the checksum by which two nodes compare their tables.
//!
//! A member's record has a *claim*, which gives its status and identifies its *process* by node id and *generation*, a
//! number that grows with each restart. A member is *active* while it is alive or suspect, and *gone* once it is dead
//! or has left. The entry of a member that is gone is its *tombstone*.

use std::net::IpAddr;
use std::sync::Arc;

use crate::member::{HeartbeatState, Metadata, Record, Status, StatusClaim, Version, keyed_hash};
use crate::time::Instant;
use crate::wire::{Age, RecordUpdate};

/// Keeps these hashes apart from other uses of `keyed_hash`.
const FINGERPRINT_DOMAIN: u64 = 3;

/// One member, with the heartbeat statistics `A`.
#[derive(Clone, Debug)]
pub struct Entry<A> {
    /// The gossiped record.
    pub record: Arc<Record>,
    /// The latest heartbeat of the record's generation; 0 before the first.
    pub version: Version,
    /// The time at which the member produced that heartbeat, by the local clock.
    pub counted_at: Instant,
    /// The start of the current status. For dead and left members it is backdated by the received
    /// age, so forwarding never makes a death younger.
    pub since: Instant,
    /// Whether the entry is shown, gossiped and part of the fingerprint. An expired tombstone only
    /// rejects older records.
    pub listed: bool,
    /// Whether this node declared the member dead while it could reach no peer. Such a verdict is not gossiped.
    pub isolated_verdict: bool,
    /// After a restart, the record holds the previous process's metadata until the new has arrived. This says whether
    /// to show it meanwhile, which is so if the member has been active throughout the restart.
    pub keeps_metadata: bool,
    /// The statistics of the member's heartbeats, for the failure detector.
    pub arrivals: A,
}

impl<A> Entry<A> {
    /// Creates a listed entry whose status and heartbeat date from `now`.
    pub(super) fn new(record: Arc<Record>, version: Version, now: Instant, arrivals: A) -> Self {
        Entry {
            record,
            version,
            counted_at: now,
            since: now,
            listed: true,
            isolated_verdict: false,
            keeps_metadata: false,
            arrivals,
        }
    }

    /// The latest known heartbeat.
    #[must_use]
    pub fn heartbeat(&self) -> HeartbeatState {
        HeartbeatState {
            generation: self.record.claim.generation,
            version: self.version,
        }
    }

    /// The status shown to readers, which includes verdicts made during isolation.
    #[must_use]
    pub fn shown_status(&self) -> Status {
        if self.isolated_verdict {
            Status::Dead
        } else {
            self.record.claim.status
        }
    }

    /// The metadata shown to readers. A restart does not interrupt it: that of the previous process
    /// stays until the next has arrived.
    #[must_use]
    pub fn shown_metadata(&self) -> Option<&Arc<Metadata>> {
        let previous = self
            .record
            .metadata
            .as_ref()
            .filter(|_| self.keeps_metadata);
        self.record.current_metadata().or(previous)
    }

    /// Whether the member was removed for good. Its tombstone is gossiped but not shown.
    #[must_use]
    pub fn is_forgotten(&self) -> bool {
        self.record.claim.forgotten
    }

    /// Whether readers see it.
    #[must_use]
    pub fn is_shown(&self) -> bool {
        self.listed && !self.is_forgotten()
    }

    /// Seconds since it died or left; 0 while it is active.
    #[must_use]
    pub fn age(&self, now: Instant) -> Age {
        if self.record.claim.status.is_active() {
            return Age(0);
        }
        Age::from_duration(now.since(self.since))
    }

    /// Merges the heartbeat version, which is valid only within its generation. `self.record` is already merged, and
    /// `before` is what it was.
    pub(super) fn join_version(&mut self, before: &Record, incoming: &RecordUpdate) {
        let generation = self.record.claim.generation;
        if before.claim.generation != generation {
            self.version = Version::default();
        }
        if incoming.record.claim.generation == generation {
            self.version = self.version.max(incoming.version);
        }
    }

    /// Updates `since` after the claim `incoming` has been merged into `before`, and returns whether a new status,
    /// death or leave began. `decided` is the time of the incoming death or leave, according to its sender.
    pub(super) fn update_since(
        &mut self,
        before: StatusClaim,
        incoming: StatusClaim,
        now: Instant,
        decided: Instant,
    ) -> bool {
        let after = self.record.claim;
        let gone = !after.status.is_active();
        // A restart begins a new status, and so does a different claim about a member that is gone.
        let is_new_status = after.status != before.status
            || after.process() != before.process()
            || (gone && after != before);
        if is_new_status {
            self.since = if gone { decided } else { now };
        } else if gone && incoming == after {
            // The same death or leave has arrived again. The earlier date wins, because repeating a verdict must not
            // make the death younger (quickwit-oss/chitchat PR#123).
            self.since = self.since.min(decided);
        }
        is_new_status
    }

    /// The entry's contribution to the fingerprint.
    #[must_use]
    pub fn listed_hash(&self) -> u64 {
        if self.listed {
            record_hash(&self.record)
        } else {
            0
        }
    }
}

/// The effect of a merge.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Change {
    /// The previous state, or `None` for a new member.
    pub before: Option<StatusClaim>,
    /// The new state.
    pub after: StatusClaim,
    /// Whether the name's spelling, address, tags, services or wire versions changed.
    pub metadata: bool,
    /// Whether only the tags or services changed, and they fit into a datagram. Gossip treats such a change as less
    /// urgent.
    pub is_routine: bool,
    /// The start of the previous status.
    pub since: Instant,
}

impl Change {
    /// Whether the member is new or is now a different process.
    pub fn is_new_process(&self) -> bool {
        self.before
            .is_none_or(|before| before.process() != self.after.process())
    }
}

/// The visible change from `before` to `after`, if any.
pub(super) fn change(before: &Record, after: &Record, since: Instant) -> Option<Change> {
    let metadata =
        after.current_metadata() != before.current_metadata() || after.name != before.name;
    (metadata || before.claim != after.claim).then_some(Change {
        before: Some(before.claim),
        after: after.claim,
        metadata,
        is_routine: is_routine(before, after),
        since,
    })
}

/// See [`Change::is_routine`].
fn is_routine(before: &Record, after: &Record) -> bool {
    let (Some(old), Some(new)) = (before.current_metadata(), after.current_metadata()) else {
        return false;
    };

    before.claim == after.claim
        && old.address == new.address
        && old.maintenance == new.maintenance
        && !new.is_large()
}

/// A record's contribution to the fingerprint.
pub(super) fn record_hash(record: &Record) -> u64 {
    let claim = &record.claim;
    // A suspicion is brief, and must not make the tables differ.
    let status = match claim.status {
        Status::Suspect => Status::Alive,
        status => status,
    };
    // `u64::MAX` stands for metadata that has not arrived.
    let metadata_version = record
        .current_metadata()
        .map_or(u64::MAX, |metadata| metadata.version.into());
    let mut bytes = [0; 58];
    bytes[..8].copy_from_slice(&record.name.hash().to_wire());
    bytes[8..16].copy_from_slice(&claim.generation.0.to_be_bytes());
    bytes[16..24].copy_from_slice(&claim.node_id.0.to_be_bytes());
    bytes[24..28].copy_from_slice(&claim.incarnation.0.to_be_bytes());
    bytes[28..30].copy_from_slice(&claim.strikes.to_be_bytes());
    bytes[30] = status as u8;
    bytes[31] = u8::from(claim.forgotten);
    bytes[32..40].copy_from_slice(&metadata_version.to_be_bytes());
    // Two processes started from copies of one data directory can agree in all of the above, but not in their address.
    if let Some(address) = record.current_metadata().map(|metadata| metadata.address) {
        let ip = match address.ip() {
            IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            IpAddr::V6(ip) => ip,
        };
        bytes[40..56].copy_from_slice(&ip.octets());
        bytes[56..].copy_from_slice(&address.port().to_be_bytes());
    }
    keyed_hash(FINGERPRINT_DOMAIN, &bytes)
}
