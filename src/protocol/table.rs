//! The member table: merged records, the hash ring and the fingerprint.
//!
//! Every record that a node receives or decides goes through [`Table::merge`]. A member is in one of three stages:
//!
//! | Stage | Status | Shown and gossiped | Lasts |
//! |---|---|---|---|
//! | *Active* | Alive or suspect | Yes | Until it dies or leaves |
//! | *Gone*, and *listed* | Dead or left | Yes | For the retention |
//! | *Gone*, and unlisted | Dead or left | No; the tombstone only rejects older records | As long again |
//!
//! A *record* holds a member's name, its metadata and a *claim*: which process has the name, and with which status.
//!
//! The active members, in the order of their name hashes, form the *ring*. The *fingerprint* is a checksum of the
//! listed records, by which two nodes compare their tables. The *revision* counts changes for local readers. The
//! [`retention`] is normally the setting `dead_retention`.
//!
//! A member costs 60 bytes in addition to its shareable record: 48 for the entry and 12 in the
//! index. A cluster with [`zones`] needs about 100 more.

mod entry;
#[cfg(test)]
mod histories;
mod index;
#[cfg(test)]
mod model;
mod retention;
mod retiring;
mod roster;
#[cfg(test)]
mod tests;
mod zones;

use std::cell::Cell;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use entry::change;
pub use entry::{Change, Entry};
use index::{Index, grow_gently, merged};
use retention::Retention;
pub use roster::Roster;
pub use zones::ZoneRings;
use zones::{Place, Zones};

use crate::member::{Metadata, NameHash, Record, Status, Version};
use crate::time::Instant;
use crate::wire::{NameHashHigh, RecordUpdate};

/// The maximum number of members in a table, including dead ones. Further members are rejected.
pub const MEMBERS_MAX: usize = 100_000;
/// The number of revisions for which the changed member is recorded. A reader that is further behind reads the whole
/// table again.
const RECENT_CHANGES_MAX: usize = 64;

/// The records of all members, including the local one. `A` holds the statistics of a member's heartbeats.
#[derive(Clone, Debug)]
pub struct Table<A> {
    /// The entries in no order. A *slot* is a position in this list, and the indexes map members to slots.
    entries: Vec<Entry<A>>,
    /// The slot of the local entry.
    own: Option<usize>,
    /// The latest lookup. Handling a message looks up its sender several times.
    last_lookup: Cell<Option<(NameHash, usize)>>,
    /// The latest ring position that was read, which saves a search when a walk around the ring continues.
    last_position: Cell<usize>,
    /// Alive and suspect members without the local one: the hash ring.
    active: Index,
    /// Dead and left members, including unlisted tombstones.
    gone: Index,
    /// Listed dead members (not left), sorted.
    dead: Vec<NameHash>,
    /// `None` until a member has had a zone.
    zones: Option<Zones>,
    local: NameHash,
    retention: Retention,
    fingerprint: u64,
    revision: u64,
    /// The member that each of the latest revisions changed, oldest first.
    recent_changes: VecDeque<NameHash>,
    changed_at: Instant,
}

impl<A> Table<A> {
    /// Creates an empty table. Dead and left members are listed for `retention` and kept as
    /// tombstones for as long again.
    #[must_use]
    pub fn new(local: NameHash, retention: Duration, now: Instant) -> Self {
        Table {
            entries: Vec::new(),
            own: None,
            last_lookup: Cell::new(None),
            last_position: Cell::new(0),
            active: Index::default(),
            gone: Index::default(),
            dead: Vec::new(),
            zones: None,
            local,
            retention: Retention::new(retention),
            fingerprint: 0,
            revision: 0,
            recent_changes: VecDeque::new(),
            changed_at: now,
        }
    }

    /// The member under this hash.
    #[must_use]
    pub fn get(&self, member: NameHash) -> Option<&Entry<A>> {
        Some(&self.entries[self.slot_of(member)?])
    }

    /// The member under this hash; its record is changed only by [`merge`](Table::merge).
    pub fn get_mut(&mut self, member: NameHash) -> Option<&mut Entry<A>> {
        let slot = self.slot_of(member)?;
        Some(&mut self.entries[slot])
    }

    #[inline]
    fn slot_of(&self, member: NameHash) -> Option<usize> {
        match self.last_lookup.get() {
            Some((cached, slot)) if cached == member => Some(slot),
            _ => self.search(member),
        }
    }

    fn search(&self, member: NameHash) -> Option<usize> {
        if member == self.local {
            return self.own;
        }
        let slot = self
            .active
            .find(member)
            .or_else(|| self.gone.find(member))?;
        self.last_lookup.set(Some((member, slot)));
        Some(slot)
    }

    /// Clears the lookup caches and the record of recent changes.
    pub fn clear_caches(&mut self) {
        self.last_lookup.set(None);
        self.last_position.set(0);
        self.recent_changes.clear();
    }

    /// All entries in the order of their hashes.
    pub fn iter(&self) -> impl Iterator<Item = (NameHash, &Entry<A>)> {
        let own = self.own.map(|slot| (self.local, slot));
        let others = merged(self.active.iter(), self.gone.iter());
        merged(others, own.into_iter()).map(|(member, slot)| (member, &self.entries[slot]))
    }

    /// Alive and suspect members other than the local one, in ring order.
    #[must_use]
    pub fn active(&self) -> &[NameHash] {
        self.active.members()
    }

    /// The ring position and entry of the only active peer whose hash has this high half, which is how a forwarded
    /// heartbeat names its member. The position `near` is tried first.
    pub fn active_with(
        &mut self,
        high: NameHashHigh,
        near: usize,
    ) -> Option<(usize, &mut Entry<A>)> {
        let position = self.active.single_with(high, near)?;
        Some((position, &mut self.entries[self.active.slot(position)]))
    }

    /// Whether `member` is alive or suspect, and is not the local one.
    #[must_use]
    pub fn is_active(&self, member: NameHash) -> bool {
        member != self.local
            && self
                .get(member)
                .is_some_and(|entry| entry.record.claim.status.is_active())
    }

    /// The active member at `position` on the ring.
    ///
    /// # Panics
    /// The ring is shorter.
    #[must_use]
    pub fn active_at(&self, position: usize) -> (NameHash, &Entry<A>) {
        self.last_position.set(position);
        let slot = self.active.slot(position);
        (self.active.members()[position], &self.entries[slot])
    }

    /// The ring position of the first active member after `member`, or the ring's length if there
    /// is none.
    #[must_use]
    pub fn ring_after(&self, member: NameHash) -> usize {
        let last = self.last_position.get();
        if self.active.members().get(last) == Some(&member) {
            return last + 1;
        }
        match self.active.position(member) {
            Ok(position) => position + 1,
            Err(position) => position,
        }
    }

    /// The rings of the zones, unless gossip ignores zones.
    pub fn zone_rings(&self) -> Option<ZoneRings<'_>> {
        self.zones.as_ref()?.rings()
    }

    /// Whether an active member of another zone has `address`.
    pub fn is_in_other_zone(&self, address: SocketAddr) -> bool {
        self.zones
            .as_ref()
            .is_some_and(|zones| zones.is_remote(address))
    }

    /// The listed dead members, sorted.
    #[must_use]
    pub fn dead(&self) -> &[NameHash] {
        &self.dead
    }

    /// The number of alive and suspect members, always counting the local one.
    #[must_use]
    pub fn size(&self) -> usize {
        self.active.members().len() + 1
    }

    /// The number of alive and suspect records, which is equal for equal tables. Unlike `size`, it omits the local
    /// member while its own record says dead or left, as after an eviction for packet loss.
    #[must_use]
    pub fn alive(&self) -> usize {
        self.active.members().len() + usize::from(self.is_local_alive())
    }

    /// Whether the local member is alive or suspect by its own record, or has no record yet.
    #[must_use]
    pub fn is_local_alive(&self) -> bool {
        let own = self.own.map(|slot| &self.entries[slot].record);
        own.is_none_or(|own| own.claim.status.is_active())
    }

    /// The sum of the keyed hashes of all listed records. It ignores heartbeats and counts suspect
    /// as alive.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Counts the changes a reader of the table would see.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The members changed after `revision`, with repetitions, or `None` if that is not recorded.
    pub fn changed_since(&self, revision: u64) -> Option<impl Iterator<Item = NameHash>> {
        let count = usize::try_from(self.revision.checked_sub(revision)?).ok()?;
        let first = self.recent_changes.len().checked_sub(count)?;
        Some(self.recent_changes.range(first..).copied())
    }

    /// The time of the latest fingerprint change.
    #[must_use]
    pub fn changed_at(&self) -> Instant {
        self.changed_at
    }

    /// Adds the members of `roster`, the alive members with which simulated nodes start, without merging each.
    ///
    /// # Panics
    /// The table already holds another member.
    pub fn preload(&mut self, now: Instant, roster: &Roster, new_arrivals: A)
    where
        A: Copy,
    {
        assert!(self.size() == 1 && self.gone.members().is_empty());
        self.entries.reserve_exact(roster.members().len());
        self.active.reserve(roster.members().len());

        for (record, hash) in roster.members() {
            let member = record.name.hash();
            if member == self.local {
                continue;
            }
            self.active.push(member, self.entries.len());
            let entry = Entry::new(Arc::clone(record), Version(1), now, new_arrivals);
            self.entries.push(entry);
            self.update_zones(member, None, self.place(record));
            self.note_change(member, now, 0, *hash);
        }
    }

    /// Replaces the metadata of `member` by an equal copy, so that simulated nodes share its memory.
    /// Returns whether `metadata` is one.
    pub fn share_metadata(&mut self, member: NameHash, metadata: &Arc<Metadata>) -> bool {
        match self.get_mut(member) {
            Some(entry) if entry.record.metadata.as_ref() == Some(metadata) => {
                Arc::make_mut(&mut entry.record).metadata = Some(Arc::clone(metadata));
                true
            }
            _ => false,
        }
    }

    /// Merges a record. Returns `None` if nothing visible changed, or if the member is unknown and
    /// either its record has expired or the table is full. `new_arrivals` creates the heartbeat statistics of a new
    /// member.
    pub fn merge(
        &mut self,
        now: Instant,
        incoming: &RecordUpdate,
        new_arrivals: impl FnOnce() -> A,
    ) -> Option<Change> {
        let member = incoming.record.name.hash();
        // A death or a leave is dated from its decision, so that all nodes unlist it at about the same time. The update
        // says how long ago that was.
        let decided = now.before(incoming.age.duration());
        let Some(slot) = self.slot_of(member) else {
            return self.insert(now, incoming, decided, new_arrivals());
        };

        let retention = self.retention();
        let entry = &mut self.entries[slot];
        let record_before = Arc::clone(&entry.record);
        let hash_before = entry.listed_hash();
        let since_before = entry.since;
        let showed_metadata =
            record_before.claim.status.is_active() && entry.shown_metadata().is_some();

        entry.record = Record::joined(&record_before, &incoming.record);
        entry.join_version(&record_before, incoming);
        // A member that restarts while it is active shows its old metadata until the new has arrived.
        entry.keeps_metadata = showed_metadata && entry.record.claim.status.is_active();

        // If an unlisted member has a newer death, it is listed again, because the other nodes list that death too. The
        // exception is a death that is already older than the retention.
        let is_new_status =
            entry.update_since(record_before.claim, incoming.record.claim, now, decided);
        if is_new_status {
            entry.listed = now.since(entry.since) < retention;
        }

        let change = change(&record_before, &entry.record, since_before);
        // `Record::joined` returns the same allocation if the record is unchanged.
        if !Arc::ptr_eq(&record_before, &entry.record) {
            let after = self.place(&self.entries[slot].record);
            self.update_zones(member, self.place(&record_before), after);
        }

        let change = change?;
        let entry = &mut self.entries[slot];
        // News of the member replaces the verdict that this node reached while it was cut off.
        entry.isolated_verdict = false;
        let hash_after = entry.listed_hash();
        self.reindex(member, slot, change.after.status);
        self.note_change(member, now, hash_before, hash_after);
        Some(change)
    }

    /// Whether `member` is unknown and the table is full.
    #[must_use]
    pub fn is_full_for(&self, member: NameHash) -> bool {
        self.entries.len() >= MEMBERS_MAX && self.slot_of(member).is_none()
    }

    /// Adds an unknown member, unless its record has expired or the table is full.
    fn insert(
        &mut self,
        now: Instant,
        incoming: &RecordUpdate,
        decided: Instant,
        arrivals: A,
    ) -> Option<Change> {
        let after = incoming.record.claim;
        let since = if after.status.is_active() {
            now
        } else {
            decided
        };
        if self.entries.len() >= MEMBERS_MAX || now.since(since) >= self.retention() {
            return None;
        }

        let entry = Entry {
            since,
            ..Entry::new(
                Arc::clone(&incoming.record),
                incoming.version,
                now,
                arrivals,
            )
        };
        let hash = entry.listed_hash();
        grow_gently(&mut self.entries);
        self.entries.push(entry);

        let member = incoming.record.name.hash();
        self.reindex(member, self.entries.len() - 1, after.status);
        self.update_zones(member, None, self.place(&incoming.record));
        self.note_change(member, now, 0, hash);
        Some(Change {
            before: None,
            after,
            metadata: true,
            is_routine: false,
            since: now,
        })
    }

    /// Increments the revision for a visible change outside the records. No single member accounts for it, so
    /// [`Self::changed_since`] has no answer for earlier revisions.
    pub fn note_seen_change(&mut self) {
        self.revision += 1;
        self.recent_changes.clear();
    }

    /// Shows `member` as dead on this node only, because this node reaches nobody, or lifts that verdict.
    pub fn set_isolated_verdict(&mut self, member: NameHash, verdict: bool) {
        if let Some(entry) = self.get_mut(member)
            && entry.isolated_verdict != verdict
        {
            entry.isolated_verdict = verdict;
            self.bump_revision(member);
        }
    }

    /// Removes all active members except the local one, for a node that resets its state. Tombstones stay.
    pub fn drop_active(&mut self, now: Instant) {
        for member in self.active.members().to_vec() {
            let Some(slot) = self.active.find(member) else {
                continue;
            };
            let before = self.entries[slot].listed_hash();
            self.update_zones(member, self.place(&self.entries[slot].record), None);
            self.active.remove(member);
            self.remove_entry(slot);
            self.note_change(member, now, before, 0);
        }
    }

    /// Removes an unindexed entry and moves the last entry into its slot.
    fn remove_entry(&mut self, slot: usize) {
        self.entries.swap_remove(slot);
        self.last_lookup.set(None);
        let Some(moved) = self.entries.get(slot) else {
            return;
        };
        let active = moved.record.claim.status.is_active();
        let moved = moved.record.name.hash();
        if moved == self.local {
            self.own = Some(slot);
        } else if active {
            self.active.set(moved, slot);
        } else {
            self.gone.set(moved, slot);
        }
    }

    /// Updates the indexes for the new `status` of a member.
    fn reindex(&mut self, member: NameHash, slot: usize, status: Status) {
        if member == self.local {
            self.own = Some(slot);
            return;
        }
        if status.is_active() {
            self.gone.remove(member);
            self.active.set(member, slot);
        } else {
            self.active.remove(member);
            self.gone.set(member, slot);
        }
        self.list_dead(member, self.entries[slot].listed && status == Status::Dead);
    }

    /// The zone and address of a member, or `None` if it is gone. This node keeps its place while it leaves, because
    /// the rings of the zones start from it.
    fn place(&self, record: &Record) -> Option<Place> {
        let takes_part = record.claim.status.is_active() || record.name.hash() == self.local;
        takes_part.then(|| Place::of(record))
    }

    /// Updates the zones after the entry of `member` has changed.
    fn update_zones(&mut self, member: NameHash, before: Option<Place>, after: Option<Place>) {
        match &mut self.zones {
            Some(zones) if before != after => {
                if let Some(place) = before {
                    zones.remove(member, place);
                }
                if let Some(place) = after {
                    zones.insert(member, place);
                }
            }
            // The zones cost memory, so they are built only when the first member has one.
            None if after.is_some_and(Place::is_tagged) => self.zones = Some(self.group_by_zone()),
            _ => {}
        }
    }

    fn group_by_zone(&self) -> Zones {
        let places = self
            .iter()
            .filter_map(|(member, entry)| Some((member, self.place(&entry.record)?)));
        Zones::new(self.local, places)
    }

    /// Adds `member` to the listed dead members, or removes it.
    fn list_dead(&mut self, member: NameHash, is_dead: bool) {
        match (self.dead.binary_search(&member), is_dead) {
            (Err(position), true) => self.dead.insert(position, member),
            (Ok(position), false) => _ = self.dead.remove(position),
            _ => {}
        }
    }

    fn bump_revision(&mut self, member: NameHash) {
        self.revision += 1;
        if self.recent_changes.len() == RECENT_CHANGES_MAX {
            self.recent_changes.pop_front();
        }
        self.recent_changes.push_back(member);
    }

    /// Counts a change of `member`, whose contribution to the fingerprint has gone from `before` to `after`. A member
    /// that is absent or unlisted contributes 0.
    fn note_change(&mut self, member: NameHash, now: Instant, before: u64, after: u64) {
        self.bump_revision(member);
        if before != after {
            self.fingerprint = self.fingerprint.wrapping_sub(before).wrapping_add(after);
            self.changed_at = now;
        }
    }
}
