//! Verdicts from across a partition or a bad link, deferred so that their subjects can refute them.
//!
//! A *verdict* is the claim that a member, its *subject*, is suspect or dead. A member *returns* when it is in contact
//! with this node again.
//!
//! After a partition each side considers the other dead. Dead beats alive at equal incarnation, so
//! a plain merge would make each side declare its own members dead. Such a verdict is therefore
//! kept out of the table and sent directly to its subject. It is applied only if no refutation
//! arrives in time.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use crate::member::{NameHash, StatusClaim};
use crate::time::Instant;

/// The time for which a returned member counts as being from the other side. It allows the verdicts that it reached
/// meanwhile to arrive.
const RETURNING: Duration = Duration::from_secs(10);
/// The time for which a return is remembered, and within which the rest of its site should follow.
pub const RETURN_MEMORY: Duration = Duration::from_secs(60);
/// The maximum number of deferred verdicts. It is a generous bound on memory, and the next sync repeats any that are
/// dropped.
pub const KEPT_MAX: usize = 16_384;
/// The maximum number of tracked returns, also to bound memory. Further members count as being from this side.
const RETURNED_MAX: usize = 65_536;
/// The batch size and interval for sending verdicts: fast enough for half a cluster, without a
/// burst that causes loss.
const ASKED_AT_ONCE: usize = 16;
const PACE: Duration = Duration::from_millis(5);
/// The number of times each verdict is sent, since it or the refutation may be lost.
const ATTEMPTS: u32 = 4;

/// The length of a member's separation from this node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Absence {
    /// It was long enough for a suspicion.
    Brief,
    /// It was long enough for a death.
    Long,
}

/// A deferred verdict.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Deferred {
    pub claim: StatusClaim,
    /// The time of the decision by the local clock, so that the verdict keeps ageing.
    pub decided: Instant,
    /// The time that the subject gets to refute it.
    patience: Duration,
    /// The time at which the verdict is applied, unless it has been refuted.
    until: Instant,
    /// The time at which it is next sent to its subject.
    ask_at: Instant,
}

/// The deferred verdicts, and the members whose verdicts are deferred.
#[derive(Clone, Debug)]
pub struct DeferredVerdicts {
    local: NameHash,
    kept: BTreeMap<NameHash, Deferred>,
    /// The time of each member's latest return from each kind of absence.
    returned: BTreeMap<(NameHash, Absence), Instant>,
    /// The time at which the latest batch was sent.
    asked_at: Instant,
}

impl DeferredVerdicts {
    /// Creates an empty set.
    #[must_use]
    pub fn new(local: NameHash) -> Self {
        DeferredVerdicts {
            local,
            kept: BTreeMap::new(),
            returned: BTreeMap::new(),
            asked_at: Instant::ORIGIN,
        }
    }

    /// Records that a partition between `member` and this node has ended.
    pub fn note_return(&mut self, member: NameHash, absence: Absence, now: Instant) {
        if self.returned.len() < RETURNED_MAX || self.returned.contains_key(&(member, absence)) {
            self.returned.insert((member, absence), now);
        }
    }

    /// Whether `member` returned recently.
    #[must_use]
    pub fn is_returning(&self, member: NameHash, absence: Absence, now: Instant) -> bool {
        let at = self.returned.get(&(member, absence));
        at.is_some_and(|at| now.since(*at) < RETURNING)
    }

    /// Whether `member` returned within about [`RETURN_MEMORY`].
    #[must_use]
    pub fn remembers_return(&self, member: NameHash, absence: Absence) -> bool {
        self.returned.contains_key(&(member, absence))
    }

    /// Drops old returns.
    pub fn expire(&mut self, now: Instant) {
        self.returned.retain(|_, at| now.since(*at) < RETURN_MEMORY);
    }

    /// Defers a verdict. Repeating it does not extend the deadline. Returns `false` if there is no
    /// room.
    pub fn keep(
        &mut self,
        member: NameHash,
        claim: StatusClaim,
        decided: Instant,
        patience: Duration,
        now: Instant,
    ) -> bool {
        if let Some(held) = self.kept.get_mut(&member) {
            // A stronger claim, such as a death after a suspicion, replaces the held one. It restarts the wait only if
            // its patience is longer. Of equal claims, the earliest decision dates the verdict.
            if claim > held.claim {
                held.claim = claim;
                held.decided = decided;
                if patience > held.patience {
                    held.patience = patience;
                    held.until = now + patience;
                }
            } else if claim == held.claim {
                held.decided = held.decided.min(decided);
            }
            return true;
        }

        if self.kept.len() >= KEPT_MAX {
            return false;
        }
        let kept = Deferred {
            claim,
            decided,
            patience,
            until: now + patience,
            ask_at: now,
        };
        self.kept.insert(member, kept);
        true
    }

    /// Drops the verdict about `member` if `claim` supersedes it.
    pub fn settle(&mut self, member: NameHash, claim: StatusClaim) {
        if let Some(kept) = self.kept.get(&member)
            && claim >= kept.claim
        {
            self.kept.remove(&member);
        }
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.kept.len()
    }

    /// Restarts all deadlines after a local stall, during which refutations may have been queued.
    pub fn restart(&mut self, now: Instant) {
        for kept in self.kept.values_mut() {
            kept.until = now + kept.patience;
        }
    }

    /// Takes the verdicts that were not refuted in time.
    pub fn take_unrefuted(&mut self, now: Instant) -> Vec<(NameHash, Deferred)> {
        let is_due = |kept: &Deferred| kept.until <= now;
        if !self.kept.values().any(is_due) {
            return Vec::new();
        }

        let unrefuted = self
            .kept
            .iter()
            .filter(|(_, kept)| is_due(kept))
            .map(|(&member, &kept)| (member, kept))
            .collect();
        self.kept.retain(|_, kept| !is_due(kept));
        unrefuted
    }

    /// The next batch of verdicts to send. Each node goes through the subjects' hashes from its own onwards, and wraps
    /// around, so that nodes with the same verdicts contact different members first.
    pub fn ask_now(&mut self, now: Instant) -> Vec<(NameHash, Deferred)> {
        let local = self.local;
        let mut asked = Vec::new();
        let above = (Bound::Excluded(local), Bound::Unbounded);
        let below = (Bound::Unbounded, Bound::Included(local));
        for range in [above, below] {
            for (&member, kept) in self.kept.range_mut(range) {
                if asked.len() < ASKED_AT_ONCE && kept.ask_at <= now {
                    kept.ask_at = now + kept.patience / ATTEMPTS;
                    asked.push((member, *kept));
                }
            }
        }

        if !asked.is_empty() {
            self.asked_at = now;
        }
        asked
    }

    /// The time at which the next verdict is sent or applied.
    #[must_use]
    pub fn next_at(&self) -> Option<Instant> {
        if self.kept.is_empty() {
            return None;
        }

        let paced = self.asked_at + PACE;
        let next = |kept: &Deferred| kept.until.min(kept.ask_at.max(paced));
        self.kept.values().map(next).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{Generation, NodeId, Status};

    const MS: Duration = Duration::from_millis(1);
    const NOW: Instant = Instant::from_nanos(60_000_000_000);

    fn who(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    fn dead() -> StatusClaim {
        StatusClaim::alive(Generation(1), NodeId(1)).with_status(Status::Dead)
    }

    fn deferred() -> DeferredVerdicts {
        DeferredVerdicts::new(who(3))
    }

    #[test]
    fn repeating_a_verdict_does_not_extend_its_deadline() {
        let mut deferred = deferred();
        assert!(deferred.keep(who(1), dead(), NOW, 1000 * MS, NOW));
        assert!(deferred.take_unrefuted(NOW + 999 * MS).is_empty());
        assert!(deferred.keep(who(1), dead(), NOW + 900 * MS, 1000 * MS, NOW + 900 * MS));
        let unrefuted = deferred.take_unrefuted(NOW + 1000 * MS);
        assert_eq!(unrefuted.len(), 1);
        assert_eq!(unrefuted[0].1.decided, NOW, "the death is no younger");
        assert_eq!((deferred.len(), deferred.next_at()), (0, None));
    }

    #[test]
    fn a_refutation_voids_the_verdict_and_a_lesser_claim_does_not() {
        let mut deferred = deferred();
        deferred.keep(who(1), dead(), NOW, 1000 * MS, NOW);
        deferred.settle(who(1), dead().with_status(Status::Suspect));
        assert_eq!(deferred.len(), 1);
        let refuted = StatusClaim {
            incarnation: dead().incarnation.past(),
            ..dead().with_status(Status::Alive)
        };
        deferred.settle(who(1), refuted);
        assert_eq!(deferred.len(), 0);
    }

    /// Each verdict is sent several times, in small batches, starting at the sender's ring
    /// position.
    #[test]
    fn verdicts_are_sent_in_batches_and_retried() {
        let mut deferred = deferred();
        for n in 0..40 {
            deferred.keep(who(n), dead(), NOW, 1000 * MS, NOW);
        }
        let (mut times, mut now) = (BTreeMap::new(), NOW);
        let first: Vec<_> = deferred
            .ask_now(now)
            .into_iter()
            .map(|(who, _)| who)
            .collect();
        assert_eq!(first, (4..20).map(who).collect::<Vec<_>>());
        while now < NOW + 1000 * MS {
            now = deferred.next_at().expect("all are kept");
            for (member, _) in deferred.ask_now(now) {
                *times.entry(member).or_insert(0) += 1;
            }
        }
        assert_eq!(times.len(), 40);
        assert!(times.values().all(|&times| times >= 3), "{times:?}");
    }

    #[test]
    fn a_return_ends_after_ten_seconds_and_is_forgotten_later() {
        let mut deferred = deferred();
        deferred.note_return(who(1), Absence::Long, NOW);
        assert!(deferred.is_returning(who(1), Absence::Long, NOW + 9999 * MS));
        assert!(!deferred.is_returning(who(1), Absence::Long, NOW + 10_000 * MS));
        assert!(!deferred.is_returning(who(2), Absence::Long, NOW));
        deferred.expire(NOW + 10_000 * MS);
        assert!(deferred.remembers_return(who(1), Absence::Long));
        deferred.expire(NOW + RETURN_MEMORY);
        assert!(deferred.returned.is_empty());
    }

    #[test]
    fn verdicts_and_returns_are_bounded() {
        let mut deferred = deferred();
        for n in 0..KEPT_MAX as u64 {
            assert!(deferred.keep(who(n), dead(), NOW, 1000 * MS, NOW));
        }
        assert!(!deferred.keep(who(u64::MAX), dead(), NOW, 1000 * MS, NOW));
        for n in 0..2 * RETURNED_MAX as u64 {
            deferred.note_return(who(n), Absence::Long, NOW);
        }
        assert_eq!(deferred.returned.len(), RETURNED_MAX);
    }
}
