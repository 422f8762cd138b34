//! The retention in force: the longest `dead_retention` of any running member.
//!
//! A table lists a dead or left member, its *tombstone*, for the retention. If two members had different retentions,
//! their fingerprints would differ while only one of them lists it. The sync that follows therefore carries each side's
//! retention and the process that has it. A table *borrows* a longer one for as long as that process is active, and
//! lists its expired tombstones again. No message can shorten a retention, so a member with a tiny one does not weaken
//! the others' tombstones.

use std::time::Duration;

use super::Table;
use crate::member::NameHash;
use crate::time::Instant;
use crate::wire::RetentionClaim;

/// A node's own retention, and a longer one of another member.
#[derive(Clone, Debug)]
pub(super) struct Retention {
    own: Duration,
    borrowed: Option<RetentionClaim>,
    /// Tombstones are not purged before this time.
    pub(super) purge_from: Instant,
}

impl Retention {
    pub(super) fn new(own: Duration) -> Self {
        Retention {
            own,
            borrowed: None,
            purge_from: Instant::ORIGIN,
        }
    }
}

impl<A> Table<A> {
    /// The time for which dead and left members are listed.
    #[must_use]
    pub fn retention(&self) -> Duration {
        let Retention { own, borrowed, .. } = self.retention;
        borrowed.map_or(own, |claim| claim.retention)
    }

    /// The retention in force, with the process that has it.
    pub fn retention_claim(&self) -> Option<RetentionClaim> {
        self.retention.borrowed.or_else(|| {
            Some(RetentionClaim {
                member: self.local,
                generation: self.get(self.local)?.record.claim.generation,
                retention: self.retention.own,
            })
        })
    }

    /// Adopts a longer retention of an active member, and lists the tombstones that it covers.
    pub fn borrow_retention(&mut self, now: Instant, claim: RetentionClaim) {
        if claim.retention <= self.retention() || !self.is_running(claim) {
            return;
        }
        self.retention.borrowed = Some(claim);
        let covered = self.gone.iter().filter(|&(_, slot)| {
            let entry = &self.entries[slot];
            !entry.listed && now.since(entry.since) < claim.retention
        });
        for (member, slot) in covered.collect::<Vec<(NameHash, usize)>>() {
            let entry = &mut self.entries[slot];
            entry.listed = true;
            let hash = entry.listed_hash();
            let status = entry.record.claim.status;
            self.reindex(member, slot, status);
            self.note_change(member, now, 0, hash);
        }
    }

    /// Returns to the own retention once the member with the longer one has stopped. Purging then pauses, because the
    /// next sync may find another member with a long retention, and need the tombstones again.
    pub(super) fn review_retention(&mut self, now: Instant) {
        if self
            .retention
            .borrowed
            .is_some_and(|claim| !self.is_running(claim))
        {
            self.retention.borrowed = None;
            self.retention.purge_from = now + self.retention.own;
        }
    }

    fn is_running(&self, claim: RetentionClaim) -> bool {
        self.is_active(claim.member)
            && self
                .get(claim.member)
                .is_some_and(|entry| entry.record.claim.generation == claim.generation)
    }
}
