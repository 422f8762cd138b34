//! Records evidence in fixed-size ring buffers, so that verdicts can be explained afterwards.
//!
//! Routine acks of all members share one buffer, which needs no lookup. A member that has been
//! under suspicion, or has any other probe result, gets its own ledger. Reports are computed only on request.
//!
//! A *verdict* declares a member suspect or dead, and *phi* measures the evidence for one. A *witness* is a member that
//! has pinged the suspect for this node, and has sent a *nack* because it got no answer either.
//!
//! A node keeps evidence for 256 members, its last 64 verdicts and the last 256 changes from peers. Forgetting a member
//! drops its evidence. Nothing here influences a status, so the sizes only trade memory against the detail of an
//! explanation.

mod notes;
pub mod traffic;

use std::collections::VecDeque;
use std::time::Duration;

use crate::member::{NameHash, StatusClaim};
use crate::time::Instant;
use crate::util::sorted::SortedMap;

use crate::protocol::interface::effects::Evidence;
use crate::protocol::stats::ProbeOutcome;

pub use notes::{AccusationNote, PhiNote, ProbeNote, RefutationNote, WitnessNote};
pub use traffic::TrafficNote;

use traffic::TrafficLog;

/// The number of routine acks kept for all members together.
const ROUTINE_MAX: usize = 128;
/// The maximum number of per-member ledgers. The least recently written is evicted.
pub const LEDGERS_MAX: usize = 256;
/// The number of local verdicts kept, one per member. They outlive the member's ledger.
const VERDICTS_MAX: usize = 64;
/// The number of received status changes kept.
const REMOTE_VERDICTS_MAX: usize = 256;
/// Probes kept for each member.
pub const PROBES_MAX: usize = 32;
/// Samples of phi kept for each member.
pub const PHI_SAMPLES_MAX: usize = 16;
/// Accusations kept for each member. An accusation is a received claim that the member is suspect or dead.
pub const ACCUSATIONS_MAX: usize = 8;
/// The number of senders kept per accusation. The earliest stay.
const SENDERS_MAX: usize = 3;
/// Refutations kept for each member.
pub const REFUTATIONS_MAX: usize = 8;
/// Witnesses kept per suspicion, which is the maximum asked in one round.
const WITNESSES_MAX: usize = 32;
/// The number of local stalls kept. Stalls within a second are summed.
const LATENESSES_MAX: usize = 16;
/// The name of the rule that evicts a member for packet loss.
pub const DEGRADED: &str = "degraded";
/// The minimum interval between phi samples, and the time within which local stalls are summed.
const SAMPLE_GAP: Duration = Duration::from_secs(1);

/// A ring buffer of the latest `N` items.
#[derive(Clone, Debug)]
pub struct Ring<T, const N: usize>(VecDeque<T>);

impl<T, const N: usize> Default for Ring<T, N> {
    fn default() -> Self {
        Ring(VecDeque::new())
    }
}

impl<T, const N: usize> Ring<T, N> {
    fn push(&mut self, item: T) {
        if self.0.len() == N {
            self.0.pop_front();
        }
        self.0.push_back(item);
    }

    /// Oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> + ExactSizeIterator {
        self.0.iter()
    }

    pub fn last(&self) -> Option<&T> {
        self.0.back()
    }
}

/// A verdict made by this node.
#[derive(Clone, PartialEq, Debug)]
pub struct VerdictNote {
    pub member: NameHash,
    pub at: Instant,
    /// The resulting member state.
    pub claim: StatusClaim,
    pub evidence: Evidence,
    revision: u64,
}

/// A status change received through gossip.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RemoteVerdict {
    pub member: NameHash,
    /// The sender.
    pub by: Option<NameHash>,
    pub at: Instant,
    /// The resulting member state.
    pub claim: StatusClaim,
    /// Whether the member was declared dead for heavy packet loss.
    evicted: bool,
    revision: u64,
}

/// The evidence other than probes about a member that is or was under suspicion.
#[derive(Clone, Debug, Default)]
pub struct SuspicionHistory {
    pub phi: Ring<PhiNote, PHI_SAMPLES_MAX>,
    accusations: Ring<AccusationNote, ACCUSATIONS_MAX>,
    pub refutations: Ring<RefutationNote, REFUTATIONS_MAX>,
    /// The start of the suspicion to which the witnesses belong.
    witnesses_of: Instant,
    witnesses: Vec<WitnessNote>,
}

impl SuspicionHistory {
    /// The witnesses of the suspicion that started at `began`.
    #[must_use]
    pub fn witnesses(&self, began: Instant) -> &[WitnessNote] {
        if self.witnesses_of == began {
            &self.witnesses
        } else {
            &[]
        }
    }
}

/// The evidence about one member.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// The latest probes, apart from those in the shared buffer.
    probes: Ring<ProbeNote, PROBES_MAX>,
    /// Present once the member has been under suspicion.
    pub history: Option<Box<SuspicionHistory>>,
    revision: u64,
}

/// A timely ack from a member without a ledger.
#[derive(Clone, Copy, Debug)]
struct Routine {
    member: NameHash,
    note: ProbeNote,
    revision: u64,
}

/// All ledgers of a node. Each entry has a revision, by which a reader finds the members whose explanation has changed.
#[derive(Clone, Debug, Default)]
pub struct Ledgers {
    routine: Ring<Routine, ROUTINE_MAX>,
    members: SortedMap<NameHash, Ledger>,
    verdicts: VecDeque<VerdictNote>,
    /// The received status changes, oldest first. Unlike in `verdicts`, a member can have several.
    remote_verdict: VecDeque<RemoteVerdict>,
    /// The time and length of each stall of this node.
    lateness: Ring<(Instant, Duration), LATENESSES_MAX>,
    traffic: TrafficLog,
    /// The number of entries ever written. Each ledger stores the revision of its latest.
    revision: u64,
}

impl Ledgers {
    /// Records a finished probe. `amended` says that the probe had timed out before this answer, which then replaces
    /// the note of the timeout.
    pub fn note_probe(&mut self, member: NameHash, note: ProbeNote, amended: bool) {
        let in_time = note.outcome == ProbeOutcome::Acked && !amended;
        if in_time && (self.members.is_empty() || !self.members.contains_key(&member)) {
            self.revision += 1;
            self.routine.push(Routine {
                member,
                note,
                revision: self.revision,
            });
            return;
        }

        let probes = &mut self.ledger(member).probes;
        let same = |held: &&mut ProbeNote| {
            (held.sent_at, held.other, held.way) == (note.sent_at, note.other, note.way)
        };
        let earlier = if amended {
            probes.0.iter_mut().rev().find(same)
        } else {
            None
        };
        match earlier {
            Some(held) => *held = note,
            None => probes.push(note),
        }
        self.make_room();
    }

    /// Records a phi sample, whether or not one is [due](Self::is_phi_due).
    pub fn note_phi(&mut self, member: NameHash, note: PhiNote) {
        let samples = &mut self.history(member).phi;
        samples.push(note);
        self.make_room();
    }

    /// Whether another phi sample of `member` is due.
    #[must_use]
    pub fn is_phi_due(&self, member: NameHash, now: Instant) -> bool {
        let history = self.get(member).and_then(|held| held.history.as_ref());
        let last = history.and_then(|history| history.phi.last());
        last.is_none_or(|last| now.since(last.at) >= SAMPLE_GAP)
    }

    /// Records a nack from `witness` in the suspicion that started at `began`.
    pub fn note_witness(
        &mut self,
        member: NameHash,
        witness: NameHash,
        miss_rate: f64,
        (began, now): (Instant, Instant),
    ) {
        let history = self.history(member);
        if history.witnesses_of != began {
            history.witnesses_of = began;
            history.witnesses.clear();
        }

        if let Some(held) = history
            .witnesses
            .iter_mut()
            .find(|held| held.witness == witness)
        {
            held.answers = held.answers.saturating_add(1);
            held.miss_rate = miss_rate;
            held.at = now;
        } else if history.witnesses.len() < WITNESSES_MAX {
            history.witnesses.push(WitnessNote {
                witness,
                answers: 1,
                miss_rate,
                at: now,
            });
        }
        self.make_room();
    }

    /// Records a claim that `member` is suspect or dead, once per sender. It creates no ledger, so a member without
    /// one has only the claims that changed its status, which `note_remote_verdict` keeps.
    pub fn note_accusation(&mut self, member: NameHash, note: AccusationNote) {
        if !note.is_accusation() || !self.members.contains_key(&member) {
            return;
        }

        let accusations = &mut self.history(member).accusations;
        let is_same_claim = |held: &&AccusationNote| held.accusation() == note.accusation();
        let repeated = accusations.iter().any(|held| held.repeats(&note));
        if !repeated && accusations.iter().filter(is_same_claim).count() < SENDERS_MAX {
            accusations.push(note);
        }
    }

    /// Records the refutation of a suspicion or verdict.
    pub fn note_refutation(&mut self, member: NameHash, note: RefutationNote) {
        self.history(member).refutations.push(note);
        self.make_room();
    }

    /// Records a local verdict, replacing the previous one about the member.
    pub fn note_verdict(
        &mut self,
        member: NameHash,
        claim: StatusClaim,
        evidence: Evidence,
        now: Instant,
    ) {
        self.revision += 1;
        self.verdicts.retain(|held| held.member != member);
        if self.verdicts.len() == VERDICTS_MAX {
            self.verdicts.pop_front();
        }

        self.verdicts.push_back(VerdictNote {
            member,
            at: now,
            claim,
            evidence,
            revision: self.revision,
        });
    }

    /// Records a received status change.
    pub fn note_remote_verdict(
        &mut self,
        member: NameHash,
        by: Option<NameHash>,
        (claim, evicted): (StatusClaim, bool),
        now: Instant,
    ) {
        self.revision += 1;
        if self.remote_verdict.len() == REMOTE_VERDICTS_MAX {
            self.remote_verdict.pop_front();
        }

        self.remote_verdict.push_back(RemoteVerdict {
            member,
            by,
            at: now,
            claim,
            evicted,
            revision: self.revision,
        });
    }

    /// Adds the application's successes and failures with `member`.
    pub fn note_traffic(&mut self, member: NameHash, counts: (u32, u32), now: Instant) {
        self.revision += 1;
        self.traffic.note(member, counts, (now, self.revision));
    }

    /// The application's traffic with `member`.
    #[must_use]
    pub fn traffic(&self, member: NameHash) -> Option<&TrafficNote> {
        self.traffic.get(member)
    }

    /// Records a local stall.
    pub fn note_lateness(&mut self, now: Instant, lateness: Duration) {
        match self.lateness.0.back_mut() {
            Some((at, sum)) if now.since(*at) < SAMPLE_GAP => *sum += lateness,
            _ => self.lateness.push((now, lateness)),
        }
    }

    /// The times and durations of local stalls, oldest first.
    pub fn lateness(&self) -> impl DoubleEndedIterator<Item = (Instant, Duration)> {
        self.lateness.iter().copied()
    }

    /// The latest probes of `member`, ordered by send time.
    #[must_use]
    pub fn probes(&self, member: NameHash) -> Vec<ProbeNote> {
        let routine = self
            .routine
            .iter()
            .filter(|held| held.member == member)
            .map(|held| held.note);
        let own = self.get(member).map(|ledger| ledger.probes.iter());
        let mut notes: Vec<ProbeNote> = routine.chain(own.into_iter().flatten().copied()).collect();

        // Probes are recorded in order of completion, and in two buffers.
        notes.sort_by_key(|note| note.sent_at);
        let surplus = notes.len().saturating_sub(PROBES_MAX);
        notes.split_off(surplus)
    }

    /// The received claims that the member is suspect or dead, oldest first.
    #[must_use]
    pub fn accusations(&self, member: NameHash) -> Vec<AccusationNote> {
        let history = self.get(member).and_then(|held| held.history.as_deref());
        let kept = history.map(|history| history.accusations.iter());
        let mut notes: Vec<AccusationNote> = kept.into_iter().flatten().copied().collect();

        // A claim that changed the status is also among the remote verdicts, even if the member had no ledger then.
        let received = self.remote_verdict.iter();
        for incoming in received.filter(|incoming| incoming.member == member) {
            let note = AccusationNote::of(incoming.by, incoming.claim, incoming.at);
            if note.is_accusation() && !notes.iter().any(|held| held.repeats(&note)) {
                notes.push(note);
            }
        }

        notes.sort_by_key(|note| note.at);
        let surplus = notes.len().saturating_sub(ACCUSATIONS_MAX);
        notes.split_off(surplus)
    }

    /// The most recently recorded probe of `member`.
    #[must_use]
    pub fn last_probe(&self, member: NameHash) -> Option<&ProbeNote> {
        match self.get(member) {
            Some(ledger) => ledger.probes.last(),
            None => {
                let mut routine = self.routine.iter().rev();
                Some(&routine.find(|held| held.member == member)?.note)
            }
        }
    }

    /// The ledger of `member`, if it has one.
    #[must_use]
    pub fn get(&self, member: NameHash) -> Option<&Ledger> {
        self.members.get(&member)
    }

    /// The latest local verdict about `member`.
    #[must_use]
    pub fn verdict(&self, member: NameHash) -> Option<&VerdictNote> {
        self.verdicts.iter().find(|held| held.member == member)
    }

    /// The latest received status change of `member`.
    #[must_use]
    pub fn remote_verdict(&self, member: NameHash) -> Option<&RemoteVerdict> {
        self.remote_verdict
            .iter()
            .rev()
            .find(|held| held.member == member)
    }

    /// Whether `claim` resulted from an eviction of `member`.
    #[must_use]
    pub fn was_evicted(&self, member: NameHash, claim: StatusClaim) -> bool {
        let own = self
            .verdict(member)
            .filter(|verdict| verdict.claim == claim);
        let incoming = self
            .remote_verdict(member)
            .filter(|verdict| verdict.claim == claim);
        own.is_some_and(|verdict| verdict.evidence.rule == DEGRADED)
            || incoming.is_some_and(|verdict| verdict.evicted)
    }

    /// Creates a ledger for `member`.
    pub fn begin(&mut self, member: NameHash) {
        self.history(member);
        self.make_room();
    }

    /// Drops all evidence about `member`, whose name may be reused.
    pub fn forget(&mut self, member: NameHash) {
        self.routine.0.retain(|held| held.member != member);
        self.members.remove(&member);
        self.verdicts.retain(|held| held.member != member);
        self.remote_verdict.retain(|held| held.member != member);
        self.traffic.forget(member);
    }

    /// Counts the entries ever written.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The members with entries after `revision`, possibly with duplicates.
    pub fn changed_since(&self, revision: u64) -> impl Iterator<Item = NameHash> {
        let members = self
            .members
            .iter()
            .map(|(&member, ledger)| (member, ledger.revision));
        let verdicts = self
            .verdicts
            .iter()
            .map(|verdict| (verdict.member, verdict.revision));
        let remote_verdict = self
            .remote_verdict
            .iter()
            .map(|verdict| (verdict.member, verdict.revision));
        let routine = self.routine.iter().map(|ack| (ack.member, ack.revision));

        members
            .chain(verdicts)
            .chain(remote_verdict)
            .chain(routine)
            .chain(self.traffic.revisions())
            .filter(move |&(_, at)| at > revision)
            .map(|(member, _)| member)
    }

    /// The ledger of `member` for writing, which is created if necessary. Call [`Self::make_room`] afterwards.
    fn ledger(&mut self, member: NameHash) -> &mut Ledger {
        self.revision += 1;
        let ledger = self.members.get_or_insert_with(member, Default::default);
        ledger.revision = self.revision;
        ledger
    }

    fn history(&mut self, member: NameHash) -> &mut SuspicionHistory {
        self.ledger(member).history.get_or_insert_default()
    }

    /// Evicts the least recently written ledger, if there are too many.
    fn make_room(&mut self) {
        if self.members.len() <= LEDGERS_MAX {
            return;
        }
        let oldest = self.members.iter().min_by_key(|(_, held)| held.revision);
        if let Some((&member, _)) = oldest {
            self.members.remove(&member);
        }
    }
}

#[cfg(test)]
mod tests;
