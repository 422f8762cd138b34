//! Builds explanations of a member's status from the ledger.
//!
//! The [ledger](super::ledger) holds the recorded evidence. A *rule* is the word that tells readers why a member has
//! its status, such as `own` for this node's verdict or `told` for a received one. The
//! [`membership`](crate::protocol::membership) module defines phi, witnesses and the thresholds. In reports, an open
//! suspicion is called a *case*.

use std::borrow::Cow;
use std::time::Duration;

use super::ledger::{
    AccusationNote, Ledger, PhiNote, ProbeNote, RefutationNote, SuspicionHistory, VerdictNote,
    WitnessNote,
};
use super::shown_phi::silence_phi;
use crate::member::{NameHash, NodeName, Status};
use crate::protocol::common::heartbeat_phi::{ArrivalWindow, PHI_MAX};
use crate::protocol::context::Context;
use crate::protocol::interface::effects::{
    Accusation, CasePhase, CaseReport, Evidence, Explanation, HeartbeatReport, OwnReport,
    PhiSample, ProbeReport, ProbeWay, RefutationReport, Thresholds, VerdictReport, WitnessReport,
};
use crate::protocol::membership::Membership;
use crate::protocol::membership::links::eviction::RULE;
use crate::protocol::membership::status::suspicion::{Phase, Suspicion};
use crate::protocol::table::Entry;
use crate::time::Instant;
use crate::util::sorted::SortedSet;

/// The number of latest probes in a suspicion report. Like the next limit, it keeps the report short, because verdicts
/// and their events carry it.
const REPORTED_PROBES_MAX: usize = 16;
/// The number of witnesses in a suspicion report, by descending phi.
const REPORTED_WITNESSES_MAX: usize = 12;

impl Membership {
    /// The current evidence for a verdict about `member`.
    pub(in crate::protocol::membership) fn evidence(
        &self,
        cx: &Context,
        rule: &'static str,
        member: NameHash,
    ) -> Evidence {
        let silence = self.silence_of(cx, member);
        let Some(suspicion) = self.suspicions.get(&member) else {
            return Evidence::new(rule, silence);
        };
        Evidence {
            phi: suspicion.phi().min(PHI_MAX),
            witnesses: suspicion.witnesses(),
            report: Some(self.report(cx, member, suspicion, cx.now).into()),
            ..Evidence::new(rule, silence)
        }
    }

    /// The status of `name` with its reason and all recorded evidence.
    pub fn explain(&self, cx: &Context, name: &NodeName, now: Instant) -> Option<Explanation> {
        self.explain_member(cx, name.hash(), now)
    }

    /// A counter that grows whenever evidence is recorded.
    pub fn evidence_revision(&self) -> u64 {
        self.ledgers.revision()
    }

    /// The explanations of members with evidence recorded after `revision`, ordered by name hash.
    pub fn explained_since(
        &self,
        cx: &Context,
        revision: u64,
        now: Instant,
    ) -> impl Iterator<Item = (NameHash, Explanation)> {
        let changed: SortedSet<NameHash> = self.ledgers.changed_since(revision).collect();
        changed
            .into_iter()
            .filter_map(move |member| Some((member, self.explain_member(cx, member, now)?)))
    }

    /// The phi of this node's open suspicion of `name`, or `None` if there is none.
    pub fn case_phi(&self, name: &NodeName) -> Option<f64> {
        self.suspicions.get(&name.hash()).map(Suspicion::phi)
    }

    fn explain_member(&self, cx: &Context, member: NameHash, now: Instant) -> Option<Explanation> {
        let entry = cx.table.get(member).filter(|entry| entry.is_shown())?;
        let (rule, rule_at, told_by) = self.reason(cx, member, entry);
        let ledger = self.ledgers.get(member);
        let history = ledger.and_then(|ledger| ledger.history.as_deref());
        let suspicion = self.suspicions.get(&member);

        Some(Explanation {
            name: entry.record.name.clone(),
            rule,
            rule_ago: rule_at.map(|at| now.since(at)),
            told_by: told_by.and_then(|sender| cx.name_of(sender)),
            case: suspicion.map(|suspicion| self.report(cx, member, suspicion, now)),
            verdict: self.ledgers.verdict(member).map(|note| verdict(note, now)),
            probes: self.probes_of(cx, member, usize::MAX, now),
            phi: history.map_or_else(Vec::new, |history| samples(history, now)),
            accusers: self.accusers(cx, member, now),
            refutations: history
                .map_or_else(Vec::new, |history| refutation_reports(cx, history, now)),
            heartbeats: (member != cx.local.hash).then(|| heartbeat_report(cx, entry, now)),
            traffic: self.traffic_of(member, now),
            own: self.own_report(cx, now),
            thresholds: self.thresholds(cx, member),
        })
    }

    /// The rule behind the status of `member`, when it applied, and who reported it. The first source that accounts for
    /// the shown status wins: this node's verdict, its isolation, an ack, and finally gossip.
    fn reason(
        &self,
        cx: &Context,
        member: NameHash,
        entry: &Entry<ArrivalWindow>,
    ) -> (Cow<'static, str>, Option<Instant>, Option<NameHash>) {
        let claim = entry.record.claim;
        if member == cx.local.hash {
            let rule = if self.is_evicted(cx) { RULE } else { "self" };
            return (rule.into(), None, None);
        }

        let verdict = self.ledgers.verdict(member);
        let shown = claim.with_status(entry.shown_status());
        let exited = shown.status == Status::Suspect && cx.has_exited(member);
        // This node's verdict applies if it produced the shown state, and agrees on whether the process has exited. If
        // it was a plain suspicion, another node's report of an exit says more.
        let applies =
            |note: &&VerdictNote| note.claim == shown && note.evidence.is_exit() == exited;
        if let Some(verdict) = verdict.filter(applies) {
            return (verdict.evidence.rule.clone(), Some(verdict.at), None);
        }

        if entry.isolated_verdict {
            return ("isolated".into(), None, None);
        }
        let answered_at = cx.answered_at(member);
        if let (Status::Alive, Some(at)) = (claim.status, answered_at) {
            return ("answered".into(), Some(at), None);
        }

        // The node that reached the verdict is named if it is known, and otherwise the one that passed the verdict on.
        let remote_verdict = self.ledgers.remote_verdict(member);
        let at = remote_verdict.map(|incoming| incoming.at);
        let decider = cx.verdict_origin(member).map(|origin| origin.decider);
        let sender = remote_verdict.and_then(|incoming| incoming.by);
        let rule = if exited { Evidence::EXITED } else { "told" };
        (rule.into(), at, decider.or(sender))
    }

    fn report(
        &self,
        cx: &Context,
        member: NameHash,
        suspicion: &Suspicion,
        now: Instant,
    ) -> CaseReport {
        let ledger = self.ledgers.get(member);
        let (own_misses, witnessed) = phi_by_source(cx, member, suspicion);
        let phi = suspicion.phi().min(PHI_MAX);

        // The phases are timed on the awake clock, which stops while this node is stalled.
        let awake = cx.health.awake(now);
        let (phase, since) = match suspicion.phase {
            Phase::Open => (CasePhase::Open, None),
            // Loss is ruled out, but the member is not suspect while a stall could explain its silence.
            _ if !suspicion.is_announced => (CasePhase::Open, None),
            Phase::Suspect { since } => (CasePhase::Suspect, Some(since)),
            Phase::Final { since, .. } => (CasePhase::Final, Some(since)),
        };

        let conditions = self.conditions(cx, member);
        // These are this node's own stalls during the suspicion.
        let stalls = self
            .ledgers
            .lateness()
            .filter(|&(at, _)| at >= suspicion.began);

        CaseReport {
            phase,
            began: now.since(suspicion.began),
            suspected: since.map(|since| awake.since(since)),
            phi,
            own_misses,
            witnessed,
            // Whatever the observers have not contributed comes from missing heartbeats.
            heartbeats: (phi - own_misses - witnessed).max(0.0),
            late_phi: suspicion.late_phi(),
            witness_count: suspicion.witnesses(),
            witnesses: witnesses_of(cx, member, suspicion, ledger, now),
            reachable: conditions.reachable,
            cluster: conditions.cluster,
            lateness: stalls.map(|(_, length)| length).sum(),
            contact: now.since(self.contact_at),
            thresholds: self.thresholds(cx, member),
            probes: self.probes_of(cx, member, REPORTED_PROBES_MAX, now),
        }
    }

    /// The latest `limit` probes of `member`.
    fn probes_of(
        &self,
        cx: &Context,
        member: NameHash,
        limit: usize,
        now: Instant,
    ) -> Vec<ProbeReport> {
        let notes = self.ledgers.probes(member);
        let surplus = notes.len().saturating_sub(limit);
        let latest = notes.into_iter().skip(surplus);
        latest.map(|note| probe_report(cx, &note, now)).collect()
    }

    fn accusers(&self, cx: &Context, member: NameHash, now: Instant) -> Vec<Accusation> {
        let notes = self.ledgers.accusations(member).into_iter();
        let report = |note: AccusationNote| Accusation {
            by: note.by.and_then(|sender| cx.name_of(sender)),
            status: note.status,
            incarnation: note.incarnation,
            ago: now.since(note.at),
        };
        notes.map(report).collect()
    }

    fn own_report(&self, cx: &Context, now: Instant) -> OwnReport {
        let contact = (self.contact_at > Instant::ORIGIN).then(|| now.since(self.contact_at));
        let lateness = self.ledgers.lateness();
        OwnReport {
            isolated: self.isolated,
            local_health: cx.health.score(),
            miss_rate: cx.loss.share(),
            contact,
            lateness: lateness.map(|(at, by)| (now.since(at), by)).collect(),
        }
    }

    fn thresholds(&self, cx: &Context, member: NameHash) -> Thresholds {
        let conditions = self.conditions(cx, member);
        Thresholds {
            phi_suspect: conditions.phi_suspect,
            phi_late: conditions.phi_late,
            phi_dead: conditions.phi_dead,
            pause_tolerance: self.tolerance(cx, member),
        }
    }
}

/// The phi from this node's own missed pings, and the phi from the nacks of relays.
pub(super) fn phi_by_source(cx: &Context, member: NameHash, suspicion: &Suspicion) -> (f64, f64) {
    let mut own = 0.0;
    let mut witnessed = 0.0;
    for (observer, phi) in suspicion.tallies() {
        if observer == cx.local.hash {
            own += phi;
        } else if observer != member {
            witnessed += phi;
        }
    }
    (own, witnessed)
}

fn witnesses_of(
    cx: &Context,
    member: NameHash,
    suspicion: &Suspicion,
    ledger: Option<&Ledger>,
    now: Instant,
) -> Vec<WitnessReport> {
    let history = ledger.and_then(|ledger| ledger.history.as_deref());
    let notes = history.map_or(&[][..], |history| history.witnesses(suspicion.began));
    let counted = |note: &WitnessNote| {
        let mut tallies = suspicion.tallies();
        tallies.find(|&(observer, _)| observer == note.witness && observer != member)
    };

    let mut reports: Vec<WitnessReport> = notes
        .iter()
        .map(|note| WitnessReport {
            name: cx.name_of(note.witness),
            // This is the witness's share of phi, one unit of which is a factor of ten.
            decades: counted(note).map_or(0.0, |(_, phi)| phi),
            answers: note.answers,
            miss_rate: note.miss_rate,
            ago: now.since(note.at),
        })
        .collect();

    reports.sort_by(|a, b| b.decades.total_cmp(&a.decades));
    reports.truncate(REPORTED_WITNESSES_MAX);
    reports
}

fn refutation_reports(
    cx: &Context,
    history: &SuspicionHistory,
    now: Instant,
) -> Vec<RefutationReport> {
    let notes = history.refutations.iter();
    let report = |note: &RefutationNote| RefutationReport {
        how: note.how,
        by: note.by.and_then(|bringer| cx.name_of(bringer)),
        lifted: note.lifted,
        incarnation: note.incarnation,
        ago: now.since(note.at),
    };
    notes.map(report).collect()
}

fn heartbeat_report(cx: &Context, entry: &Entry<ArrivalWindow>, now: Instant) -> HeartbeatReport {
    let (mean, deviation) = entry.arrivals.intervals();
    HeartbeatReport {
        ago: now.since(entry.counted_at),
        mean,
        deviation,
        phi: silence_phi(cx, entry, now),
    }
}

fn probe_report(cx: &Context, note: &ProbeNote, now: Instant) -> ProbeReport {
    let other = cx.name_of(note.other);
    let own = cx.name_of(cx.local.hash);
    let (observer, asked_by) = match note.way {
        ProbeWay::Relayed => (other, None),
        ProbeWay::AskedFor => (own, other),
        ProbeWay::Direct | ProbeWay::Stream => (own, None),
    };
    ProbeReport {
        way: note.way,
        observer,
        asked_by,
        ago: now.since(note.sent_at),
        outcome: note.outcome,
        round_trip: (note.round_trip > 0).then(|| Duration::from_micros(note.round_trip.into())),
    }
}

fn verdict(note: &VerdictNote, now: Instant) -> VerdictReport {
    VerdictReport {
        status: note.claim.status,
        generation: note.claim.generation,
        ago: now.since(note.at),
        evidence: note.evidence.clone(),
    }
}

fn samples(history: &SuspicionHistory, now: Instant) -> Vec<PhiSample> {
    let sample = |note: &PhiNote| PhiSample {
        ago: now.since(note.at),
        phi: note.phi.min(PHI_MAX),
        own_misses: note.own_misses,
        witnessed: note.witnessed,
        heartbeats: (note.phi - note.own_misses - note.witnessed).max(0.0),
        late_phi: note.late_phi,
        witnesses: note.witnesses,
        heartbeat_phi: note.heartbeat_phi,
    };
    history.phi.iter().map(sample).collect()
}
