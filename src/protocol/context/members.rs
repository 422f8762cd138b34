//! Queries on the member table.
//!
//! *Active* members are the alive and suspect ones other than this node. A *process* is one run of a member,
//! identified by its generation and node id. A *claim* is the part of a record that states its process, status and
//! incarnation. Its *metadata* holds the address, tags and services. Large metadata is first only *announced*, and
//! then fetched. A *tombstone* is the record of a member that is gone. *Readers* are the users of the member list,
//! such as the API. The *ring* is the list of active members in the order of their name hashes.

pub(super) mod announcements;
pub(super) mod contacts;
mod heartbeats;
mod member_events;
mod origins;
pub(super) mod packing;
mod push_peers;
pub(super) mod records;
mod restarts;
mod versions;
pub(super) mod windows;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::{Context, ProcessKey};
use crate::member::{Generation, Metadata, NameHash, NodeName, Record, Site, Status, StatusClaim};
use crate::wire::{Sender, Target};

impl Context {
    /// The claim in this node's own record, or a first claim if the table has no such record.
    pub fn own_claim(&self) -> StatusClaim {
        match self.table.get(self.local.hash) {
            Some(entry) => entry.record.claim,
            None => StatusClaim::alive(self.local.generation, self.local.node_id),
        }
    }

    /// The current metadata of this node, including changes that it has not yet released to its peers.
    pub fn own_metadata(&self) -> Option<&Arc<Metadata>> {
        let own = self.table.get(self.local.hash)?;
        own.record.current_metadata()
    }

    /// The metadata of `process`, if that is the process of `member` in the table.
    pub fn metadata_of(&self, member: NameHash, process: ProcessKey) -> Option<&Arc<Metadata>> {
        let record = &self.table.get(member)?.record;
        if record.claim.process() != process {
            return None;
        }
        record.current_metadata()
    }

    /// Whether the table has no record of any other member, not even a tombstone.
    pub fn is_alone(&self) -> bool {
        self.table.active().is_empty() && self.table.iter().nth(1).is_none()
    }

    /// The site of `member`, which is empty while its tags are unknown.
    pub(crate) fn site_of(&self, member: NameHash) -> Site<'_> {
        let metadata = self
            .table
            .get(member)
            .and_then(|entry| entry.shown_metadata());
        metadata
            .map(|metadata| Site::of(&metadata.tags))
            .unwrap_or_default()
    }

    /// The name of a known member.
    pub fn name_of(&self, member: NameHash) -> Option<NodeName> {
        let entry = self.table.get(member)?;
        Some(entry.record.name.clone())
    }

    /// The current generation of `member`, as a probe target.
    pub fn target(&self, member: NameHash) -> Option<Target> {
        let generation = self.table.get(member)?.record.claim.generation;
        Some(Target { member, generation })
    }

    /// Whether `sender` is the generation that the table holds.
    pub fn is_current(&self, sender: &Sender) -> bool {
        self.target(sender.member)
            .is_some_and(|target| target.generation == sender.generation)
    }

    /// Whether the gossiped status of `member` is suspect.
    pub fn is_suspect(&self, member: NameHash) -> bool {
        self.table
            .get(member)
            .is_some_and(|entry| entry.record.claim.status == Status::Suspect)
    }

    /// Whether `member` has been suspect for long enough to be declared dead, and only its announced maintenance
    /// prevents that.
    pub fn is_off_for_maintenance(&self, member: NameHash) -> bool {
        self.in_maintenance(member)
            && self.table.get(member).is_some_and(|entry| {
                entry.record.claim.status == Status::Suspect
                    && self.now.since(entry.since) >= self.config.pause_tolerance
            })
    }

    pub fn members_off_for_maintenance(&self) -> impl Iterator<Item = NameHash> {
        let members = self.windows.members();
        members.filter(|&member| self.is_off_for_maintenance(member))
    }

    /// Whether an operation that needs the answers of all running members waits for `member`.
    pub fn is_awaited(&self, member: NameHash) -> bool {
        self.table.is_active(member) && !self.is_off_for_maintenance(member)
    }

    /// All members that are [awaited](Self::is_awaited), ordered by name hash.
    pub fn awaited_members(&self) -> impl Iterator<Item = NameHash> {
        let active = self.table.active().iter().copied();
        active.filter(|&member| !self.is_off_for_maintenance(member))
    }

    /// The advertised address of `member`, from its metadata or a pending announcement. Every active
    /// member has one.
    pub fn address_of(&self, member: NameHash) -> Option<SocketAddr> {
        let record = &self.table.get(member)?.record;
        let address = record.current_metadata().map(|metadata| metadata.address);
        address.or_else(|| self.announced.address(member, record.claim.process()))
    }

    /// Whether merging `incoming` would list an active process whose address is unknown. Such a process cannot be
    /// probed, so it would never be declared dead.
    pub fn lacks_address(&self, incoming: &Record) -> bool {
        let member = incoming.name.hash();
        let process = incoming.claim.process();
        // The last condition says that `incoming` would win the merge.
        incoming.claim.status.is_active()
            && incoming.current_metadata().is_none()
            && self.metadata_of(member, process).is_none()
            && self.announced.address(member, process).is_none()
            && self
                .table
                .get(member)
                .is_none_or(|entry| entry.record.claim < incoming.claim)
    }

    /// Whether `member` is active, and readers have no metadata of it.
    pub fn lacks_metadata(&self, member: NameHash) -> bool {
        self.table.is_active(member)
            && self
                .table
                .get(member)
                .is_some_and(|entry| entry.shown_metadata().is_none())
    }

    /// Whether an active member has `address`. Checking `hint`, the likely member, first usually saves a scan.
    pub fn has_active_at(&self, address: SocketAddr, hint: NameHash) -> bool {
        (self.table.is_active(hint) && self.is_at(hint, address))
            || self.active_at(address).is_some()
    }

    /// The active member at `address`. This ignores a member that this node declared dead while it could reach
    /// nobody. Such a verdict is only local, so the member's record is still active.
    pub fn active_at(&self, address: SocketAddr) -> Option<NameHash> {
        let mut active = self.table.active().iter().copied();
        active.find(|&member| self.is_at(member, address))
    }

    fn is_at(&self, member: NameHash, address: SocketAddr) -> bool {
        let entry = self.table.get(member);
        let given_up = entry.is_none_or(|entry| entry.isolated_verdict);
        self.address_of(member) == Some(address) && !given_up
    }

    /// The index of `member` among all alive and suspect members, in the order of their name hashes. Unlike the
    /// ring, that list includes this node, so that nodes with equal tables agree on every index. This node is
    /// omitted only if its own record says that it is dead or has left, as its peers then omit it too.
    pub fn index_of(&self, member: NameHash) -> Option<usize> {
        let next_position = self.table.ring_after(member);
        let includes_local = self.table.is_local_alive();
        if member == self.local.hash {
            return includes_local.then_some(next_position);
        }
        let own_before = usize::from(includes_local && self.local.hash < member);
        let active = self.table.is_active(member);
        // `next_position` is one past the member on the ring, which does not contain this node.
        active.then(|| next_position - 1 + own_before)
    }

    /// The member at an index from [`Self::index_of`], and its generation.
    pub fn member_at(&self, index: usize) -> Option<(NameHash, Generation)> {
        let active = self.table.active();
        let member = match self.index_of(self.local.hash) {
            Some(own) if index == own => self.local.hash,
            Some(own) if index > own => *active.get(index - 1)?,
            _ => *active.get(index)?,
        };
        let target = self.target(member)?;
        Some((member, target.generation))
    }

    /// Whether the table has been stable for the quiet period. A peer whose *fingerprint*, the hash of its table,
    /// still differs is then not merely waiting for gossip.
    pub fn is_quiet(&self) -> bool {
        // A mismatch is also expected while this node is fetching announced metadata, or is withholding changes of
        // its own. `released` is set during the latter.
        self.announced.is_idle()
            && self.released.is_none()
            && self.now.since(self.table.changed_at()) >= self.quiet_period()
    }

    /// The time within which an update normally reaches every member.
    pub fn quiet_period(&self) -> Duration {
        self.config.quiet * self.backoff.factor()
    }
}
