//! Tombstone expiry. A *tombstone* is the entry of a member that has died or left.
//!
//! It is *listed* for the *retention*, normally the setting `dead_retention`: it is gossiped, and counts in the
//! *fingerprint*, the sum of record hashes by which two nodes compare their tables. It is then *unlisted* for as long
//! again, and only rejects older records. Finally it is purged.

use std::time::Duration;

use super::{Entry, Table, entry};
use crate::member::{NameHash, Record, Status};
use crate::time::Instant;
use crate::wire::RecordUpdate;

/// The tolerated difference in expiry time between nodes. It covers the sweep interval, and ages rounded to seconds.
const AGE_MARGIN: Duration = Duration::from_secs(5);
/// The retention divided by this is added to the margin, which allows for 200 ppm of clock drift.
const AGE_MARGIN_SHARE: u32 = 5000;

impl<A> Table<A> {
    /// Unlists entries after the retention and purges them after twice that. Returns the purged
    /// members.
    pub fn sweep(&mut self, now: Instant) -> Vec<NameHash> {
        self.review_retention(now);

        let older_than = |age: Duration| -> Vec<(NameHash, usize)> {
            let gone = self.gone.iter();
            gone.filter(|&(_, slot)| now.since(self.entries[slot].since) >= age)
                .collect()
        };
        let unlisted = older_than(self.retention());
        let mut purged = older_than(self.retention().saturating_mul(2));
        // The table follows the longest retention of any running member. If that member has just stopped, purging
        // pauses, because another member may turn out to have a long retention too.
        if now < self.retention.purge_from {
            purged.clear();
        }

        for (member, slot) in unlisted {
            let entry = &mut self.entries[slot];
            let before = entry.listed_hash();
            let was_listed = std::mem::take(&mut entry.listed);
            if was_listed {
                self.list_dead(member, false);
                self.note_change(member, now, before, 0);
            }
        }

        let purged: Vec<NameHash> = purged.into_iter().map(|(member, _)| member).collect();
        for &member in &purged {
            self.purge(member);
        }
        purged
    }

    /// Whether the fingerprint `other` differs only because one node unlisted some tombstones
    /// slightly earlier.
    #[must_use]
    pub fn differs_by_age(&self, now: Instant, other: u64) -> bool {
        let margin = AGE_MARGIN + self.retention() / AGE_MARGIN_SHARE;
        let near = |entry: &&Entry<A>| {
            let age = now.since(entry.since);
            age + margin >= self.retention() && age <= self.retention() + margin
        };
        let entries = self.gone.iter().map(|(_, slot)| &self.entries[slot]);
        let mut near: Vec<&Entry<A>> = entries.filter(near).collect();
        near.sort_unstable_by_key(|entry| (entry.since, entry.record.name.hash()));
        let (listed, unlisted): (Vec<_>, Vec<_>) = near.into_iter().partition(|entry| entry.listed);

        // Tombstones expire oldest first, so not every subset needs trying. If the other node is ahead, it has unlisted
        // the oldest one, two or more that are listed here. If it is behind, it still lists the youngest that are not.
        let mut ahead = self.fingerprint;
        let other_is_ahead = listed.iter().any(|entry| {
            ahead = ahead.wrapping_sub(entry::record_hash(&entry.record));
            ahead == other
        });
        let mut behind = self.fingerprint;
        let other_is_behind = unlisted.iter().rev().any(|entry| {
            behind = behind.wrapping_add(entry::record_hash(&entry.record));
            behind == other
        });
        other_is_ahead || other_is_behind
    }

    /// Whether the fingerprint `other` differs only because that table holds `member` dead, or has unlisted it.
    #[must_use]
    pub fn differs_by_death(&self, member: NameHash, other: u64) -> bool {
        let Some(entry) = self.get(member) else {
            return false;
        };
        let mut dead = Record::clone(&entry.record);
        dead.claim = dead.claim.with_status(Status::Dead);

        let without = self.fingerprint.wrapping_sub(entry.listed_hash());
        other == without || other == without.wrapping_add(entry::record_hash(&dead))
    }

    /// Whether the update dates a known death or leave much later than this table does. Its sender would then list the
    /// member for longer than the others.
    #[must_use]
    pub fn is_younger(&self, now: Instant, incoming: &RecordUpdate) -> bool {
        let Some(entry) = self.get(incoming.record.name.hash()) else {
            return false;
        };
        let claim = entry.record.claim;
        let decided = now.before(incoming.age.duration());
        claim == incoming.record.claim
            && !claim.status.is_active()
            && decided > entry.since + AGE_MARGIN
    }

    /// Removes a dead or left member.
    pub(super) fn purge(&mut self, member: NameHash) {
        let Some(slot) = self.gone.find(member) else {
            return;
        };
        self.gone.remove(member);
        self.remove_entry(slot);
    }
}
