//! Writes probe results, phi samples, verdicts and refutations to the [ledger](super::ledger), from which a member's
//! status is explained later. The [`membership`](crate::protocol::membership) module defines the terms.
//!
//! In short, a *relay* pings a member for another node, and is a *witness* if it replies with a *nack*: no answer.
//! *Phi* measures the evidence against the member, and a *verdict* declares it suspect or dead. A node that reaches
//! nobody is *isolated*, and keeps its verdicts to itself.

use std::time::Duration;

use super::explain::phi_by_source;
use super::ledger::{AccusationNote, Ledgers, PhiNote, ProbeNote, RefutationNote};
use super::origins;
use crate::member::{NameHash, Status, StatusClaim};
use crate::protocol::context::Context;
use crate::protocol::interface::effects::{Event, Evidence, ProbeWay, Refutation};
use crate::protocol::membership::Membership;
use crate::protocol::probe::{Probe, Purpose, probe_kind};
use crate::protocol::stats::ProbeOutcome;
use crate::protocol::table::Change;

impl Membership {
    /// Records a finished probe in the ledger, and also counts it in the metrics and for the judgement of this node's
    /// own link.
    pub fn count_probe(&mut self, cx: &mut Context, probe: &Probe, outcome: ProbeOutcome) {
        cx.stats.probes.add((probe_kind(probe.purpose), outcome), 1);
        self.link.on_probe(cx, probe, outcome);
        self.record_probe(cx, probe, outcome);
    }

    /// Records a finished probe. A late ack amends the earlier timeout.
    pub(in crate::protocol::membership) fn record_probe(
        &mut self,
        cx: &Context,
        probe: &Probe,
        outcome: ProbeOutcome,
    ) {
        let (way, other) = match probe.purpose {
            // These probe an address or a name and say nothing about the member's status.
            Purpose::Remembered { .. } | Purpose::Admission(_) => return,
            // These come in bursts that would displace real evidence.
            Purpose::Diagnosis(_) | Purpose::CallBack { .. } | Purpose::LinkTest(_) => return,
            Purpose::Relayed { relay, .. } => (ProbeWay::Relayed, relay),
            Purpose::Relay { asker, .. } => (ProbeWay::AskedFor, asker),
            Purpose::Stream(_) | Purpose::TcpRelay { .. } => (ProbeWay::Stream, cx.local.hash),
            _ => (ProbeWay::Direct, cx.local.hash),
        };

        // The member may have been forgotten or have restarted since the probe was sent. The result is then obsolete.
        let entry = cx.table.get(probe.target.member);
        let claim = entry.map(|entry| entry.record.claim);
        if claim.is_some_and(|held| held.forgotten || held.generation > probe.target.generation) {
            return;
        }

        // `Void` is a timeout that proves nothing, because this node was stalled.
        let answered = !matches!(outcome, ProbeOutcome::Missed | ProbeOutcome::Void);

        // Zero stands for no answer, so an answer takes at least a microsecond.
        let round_trip = if answered {
            cx.now.since(probe.sent_at).as_micros().max(1)
        } else {
            0
        };
        let note = ProbeNote {
            sent_at: probe.sent_at,
            other,
            round_trip: u32::try_from(round_trip).unwrap_or(u32::MAX),
            way,
            outcome,
        };
        let amended = probe.timed_out && answered;
        self.ledgers.note_probe(probe.target.member, note, amended);
    }

    /// Records a nack from `witness` about `member`.
    pub(in crate::protocol::membership) fn record_witness(
        &mut self,
        cx: &Context,
        witness: NameHash,
        member: NameHash,
        miss_rate: f64,
    ) {
        if let Some(suspicion) = self.suspicions.get(&member) {
            let times = (suspicion.began, cx.now);
            self.ledgers.note_witness(member, witness, miss_rate, times);
        }
    }

    /// Records the phi of an open suspicion, at most once per second.
    pub(in crate::protocol::membership) fn sample_phi(&mut self, cx: &Context, member: NameHash) {
        if self.ledgers.is_phi_due(member, cx.now) {
            self.record_phi(cx, member);
        }
    }

    fn record_phi(&mut self, cx: &Context, member: NameHash) {
        let Some(suspicion) = self.suspicions.get(&member) else {
            return;
        };
        let (own_misses, witnessed) = phi_by_source(cx, member, suspicion);
        let note = PhiNote {
            at: cx.now,
            phi: suspicion.phi(),
            own_misses,
            witnessed,
            late_phi: suspicion.late_phi(),
            heartbeat_phi: cx.heartbeat_phi(member),
            witnesses: u32::try_from(suspicion.witnesses()).unwrap_or(u32::MAX),
        };
        self.ledgers.note_phi(member, note);
    }

    /// Records a local verdict and its evidence.
    pub(in crate::protocol::membership) fn record_verdict(
        &mut self,
        cx: &Context,
        member: NameHash,
        claim: StatusClaim,
        evidence: &Evidence,
    ) {
        self.record_phi(cx, member);
        self.ledgers
            .note_verdict(member, claim, evidence.clone(), cx.now);
    }

    /// Records a verdict made during isolation, once.
    pub(in crate::protocol::membership) fn record_isolated_verdict(
        &mut self,
        cx: &Context,
        member: NameHash,
    ) {
        let Some(entry) = cx.table.get(member).filter(|entry| !entry.isolated_verdict) else {
            return;
        };
        let claim = entry.record.claim.with_status(Status::Dead);
        self.isolated_verdicts.insert(member, cx.now);
        let evidence = self.evidence(cx, "isolated", member);
        self.record_verdict(cx, member, claim, &evidence);
    }

    /// Records a received claim that `member` is suspect or dead.
    pub(in crate::protocol::membership) fn record_accusation(
        &mut self,
        cx: &Context,
        member: NameHash,
        claim: StatusClaim,
    ) {
        let note = AccusationNote::of(cx.current_sender, claim, cx.now);
        self.ledgers.note_accusation(member, note);
    }

    /// Records a status learned through gossip and returns its evidence.
    pub(in crate::protocol::membership) fn record_remote_verdict(
        &mut self,
        cx: &Context,
        member: NameHash,
        change: &Change,
    ) -> Evidence {
        if change.before != Some(change.after) {
            // `strikes` counts a member's evictions for packet loss, so a death that raises it is one.
            let evicted = change.after.status == Status::Dead
                && change
                    .before
                    .is_some_and(|before| before.strikes < change.after.strikes);
            self.ledgers.note_remote_verdict(
                member,
                cx.current_sender,
                (change.after, evicted),
                cx.now,
            );
        }

        let told_by = cx.current_sender.and_then(|sender| cx.name_of(sender));
        let evidence = Evidence {
            told_by,
            ..Evidence::new("told", self.silence_of(cx, member))
        };
        origins::attribute(cx, member, evidence)
    }

    /// Records that an ack cleared `member`. The latest recorded probe shows how.
    pub(in crate::protocol::membership) fn record_cleared(
        &mut self,
        cx: &Context,
        member: NameHash,
    ) {
        let Some(entry) = cx.table.get(member) else {
            return;
        };

        // There is something to refute only if this node has shown the member as dead or suspect.
        let lifted = match self.suspicions.get(&member) {
            _ if entry.isolated_verdict => Status::Dead,
            Some(suspicion) if suspicion.is_announced => Status::Suspect,
            _ => return,
        };

        let incarnation = entry.record.claim.incarnation;
        let last = self.ledgers.last_probe(member);
        let (how, by) = match last.map(|note| (note.way, note.outcome, note.other)) {
            // A nack clears the member if it says that the relay had an ack after the suspicion began.
            Some((ProbeWay::Relayed, ProbeOutcome::Nacked, relay)) => {
                (Refutation::Witnessed, Some(relay))
            }
            Some((ProbeWay::Relayed, ProbeOutcome::Acked | ProbeOutcome::Late, relay)) => {
                (Refutation::Relayed, Some(relay))
            }
            Some((_, ProbeOutcome::Acked | ProbeOutcome::Late, _)) => (Refutation::Answered, None),
            // No probe of the member was answered, so it must have replied as a relay for another probe.
            _ => (Refutation::Relaying, None),
        };

        let note = RefutationNote {
            how,
            by,
            at: cx.now,
            lifted,
            incarnation,
        };
        self.ledgers.note_refutation(member, note);
    }

    /// Records and reports a suspicion or death that was refuted within the same generation.
    pub(in crate::protocol::membership) fn record_false_positive(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        change: &Change,
    ) {
        let after = change.after;
        let Some(before) = change.before else {
            return;
        };
        let was_refuted = matches!(before.status, Status::Suspect | Status::Dead)
            && after.status == Status::Alive
            && before.process() == after.process();
        if !was_refuted {
            return;
        }
        let Some(name) = cx.name_of(member) else {
            return;
        };

        // An evicted member was known to be alive, so its return reveals no mistake.
        let evicted = self.ledgers.was_evicted(member, before);
        let note = RefutationNote {
            how: Refutation::Incarnation,
            by: cx.current_sender.filter(|&sender| sender != member),
            at: cx.now,
            lifted: before.status,
            incarnation: after.incarnation,
        };
        self.ledgers.note_refutation(member, note);

        if evicted {
            return;
        }
        if before.status == Status::Dead {
            cx.stats.false_deaths += 1;
        }
        cx.emit(Event::Mistake {
            member: name,
            status: before.status,
            lasted: cx.now.since(change.since),
        });
    }

    /// Records that this node refuted `claim`, an accusation against it, by publishing the state `refutation`.
    pub(in crate::protocol::membership) fn record_own_refutation(
        &mut self,
        cx: &Context,
        claim: StatusClaim,
        refutation: StatusClaim,
    ) {
        let own = cx.local.hash;
        self.record_own_accusation(cx, claim);
        let note = RefutationNote {
            how: Refutation::Incarnation,
            by: None,
            at: cx.now,
            lifted: claim.status,
            incarnation: refutation.incarnation,
        };
        self.ledgers.note_refutation(own, note);
    }

    /// Records a claim against this node.
    pub(in crate::protocol::membership) fn record_own_accusation(
        &mut self,
        cx: &Context,
        claim: StatusClaim,
    ) {
        let note = AccusationNote::of(cx.current_sender, claim, cx.now);
        // An accusation is kept only for a member that has a ledger.
        self.ledgers.begin(cx.local.hash);
        self.ledgers.note_accusation(cx.local.hash, note);
    }

    /// Records that a deadline was handled late.
    pub fn record_lateness(&mut self, cx: &Context, lateness: Duration) {
        self.ledgers.note_lateness(cx.now, lateness);
    }

    /// Discards all recorded evidence.
    pub fn clear_ledger(&mut self) {
        self.ledgers = Ledgers::default();
        self.link.clear_report();
    }
}
