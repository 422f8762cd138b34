//! Converts failure detector evidence to JSON and back.
//!
//! A *case* is the detector's record of one silent member. Its reports give times as ages, and JSON gives timestamps,
//! so each conversion takes the `time` to which the ages refer.
//!
//! *Phi* measures the suspicion, in *decades*: one unit is a factor of ten. A *witness* is a peer that was asked
//! to ping the member, and reported that it got no answer either.

use std::time::{Duration, SystemTime};

use super::format::{before, millis, thousandths, timestamp};
use crate::api;
use crate::member::NodeName;
use crate::protocol::{
    CasePhase, CaseReport, Evidence, ProbeOutcome, ProbeReport, ProbeWay, Thresholds, WitnessReport,
};

impl api::Evidence {
    /// Converts the evidence for a decision made at `time`.
    pub(crate) fn new(evidence: &Evidence, time: SystemTime) -> Self {
        let report = evidence.report.as_deref();
        api::Evidence {
            phi: thousandths(evidence.phi),
            rule: evidence.rule.clone(),
            witnesses: evidence.witnesses,
            silence_ms: millis(evidence.silence),
            told_by: text(evidence.told_by.as_ref()),
            decided_by: text(evidence.decided_by()),
            report: report.map(|report| api::Case::new(report, time)),
        }
    }

    /// Converts back, with millisecond precision.
    pub(crate) fn into_evidence(self, time: SystemTime) -> Evidence {
        let phi = self.phi;
        let witnesses = self.witnesses;
        let report = self.report;
        Evidence {
            rule: self.rule,
            phi,
            witnesses,
            silence: Duration::from_millis(self.silence_ms),
            told_by: name(self.told_by),
            report: report.and_then(|case| Some(case.into_report(time, phi, witnesses)?.into())),
        }
    }
}

impl api::Case {
    /// `report` as of `time`.
    pub(crate) fn new(report: &CaseReport, time: SystemTime) -> Self {
        let at = |ago: Duration| timestamp(before(time, ago));
        api::Case {
            phase: report.phase.as_str().into(),
            began: at(report.began),
            suspected: report.suspected.map(at),
            parts: api::Parts::new(report),
            late_phi: thousandths(report.late_phi),
            witnessed_by: report
                .witnesses
                .iter()
                .map(|witness| api::Witness::new(witness, time))
                .collect(),
            reachable: report.reachable,
            cluster: report.cluster,
            own_lateness_ms: millis(report.lateness),
            contact: at(report.contact),
            thresholds: api::Thresholds::new(&report.thresholds),
            probes: probes(&report.probes, time),
        }
    }

    /// JSON has `phi` and the number of `witnesses` only in the enclosing evidence, so the caller passes them in.
    fn into_report(self, time: SystemTime, phi: f64, witnesses: usize) -> Option<CaseReport> {
        let mut phases = CasePhase::ALL.iter();
        let witnessed = self.witnessed_by.into_iter();
        let probes = self.probes.into_iter();
        Some(CaseReport {
            phase: *phases.find(|phase| phase.as_str() == self.phase)?,
            began: ago(time, &self.began)?,
            suspected: match self.suspected {
                Some(at) => Some(ago(time, &at)?),
                None => None,
            },
            phi,
            own_misses: self.parts.own_misses,
            witnessed: self.parts.witnesses,
            heartbeats: self.parts.heartbeats,
            late_phi: self.late_phi,
            witness_count: witnesses,
            witnesses: witnessed
                .map(|witness| witness.into_report(time))
                .collect::<Option<_>>()?,
            reachable: self.reachable,
            cluster: self.cluster,
            lateness: Duration::from_millis(self.own_lateness_ms),
            contact: ago(time, &self.contact)?,
            thresholds: self.thresholds.into_thresholds(),
            probes: probes
                .map(|probe| probe.into_report(time))
                .collect::<Option<_>>()?,
        })
    }
}

impl api::Parts {
    pub(crate) fn new(report: &CaseReport) -> Self {
        api::Parts {
            own_misses: thousandths(report.own_misses),
            witnesses: thousandths(report.witnessed),
            heartbeats: thousandths(report.heartbeats),
        }
    }
}

impl api::Witness {
    fn new(report: &WitnessReport, time: SystemTime) -> Self {
        api::Witness {
            name: text(report.name.as_ref()),
            decades: thousandths(report.decades),
            answers: report.answers,
            miss_rate: thousandths(report.miss_rate),
            time: timestamp(before(time, report.ago)),
        }
    }

    fn into_report(self, time: SystemTime) -> Option<WitnessReport> {
        Some(WitnessReport {
            name: name(self.name),
            decades: self.decades,
            answers: self.answers,
            miss_rate: self.miss_rate,
            ago: ago(time, &self.time)?,
        })
    }
}

impl api::Thresholds {
    pub(crate) fn new(thresholds: &Thresholds) -> Self {
        api::Thresholds {
            phi_suspect: thousandths(thresholds.phi_suspect),
            phi_late: thousandths(thresholds.phi_late),
            phi_dead: thousandths(thresholds.phi_dead),
            pause_tolerance_ms: millis(thresholds.pause_tolerance),
        }
    }

    fn into_thresholds(self) -> Thresholds {
        Thresholds {
            phi_suspect: self.phi_suspect,
            phi_late: self.phi_late,
            phi_dead: self.phi_dead,
            pause_tolerance: Duration::from_millis(self.pause_tolerance_ms),
        }
    }
}

impl api::Probe {
    fn new(report: &ProbeReport, time: SystemTime) -> Self {
        let trip = report.round_trip;
        api::Probe {
            kind: report.way.as_str().into(),
            observer: text(report.observer.as_ref()),
            asked_by: text(report.asked_by.as_ref()),
            sent: timestamp(before(time, report.ago)),
            outcome: report.outcome.as_str().into(),
            rtt_ms: trip.map(|trip| thousandths(trip.as_secs_f64() * 1000.0)),
        }
    }

    fn into_report(self, time: SystemTime) -> Option<ProbeReport> {
        let mut ways = ProbeWay::ALL.iter();
        let mut outcomes = ProbeOutcome::ALL.iter();
        let trip = |ms: f64| Duration::try_from_secs_f64(ms / 1000.0).ok();
        Some(ProbeReport {
            way: *ways.find(|way| way.as_str() == self.kind)?,
            observer: name(self.observer),
            asked_by: name(self.asked_by),
            ago: ago(time, &self.sent)?,
            outcome: *outcomes.find(|outcome| outcome.as_str() == self.outcome)?,
            round_trip: self.rtt_ms.and_then(trip),
        })
    }
}

/// Converts probes whose ages are relative to `time`.
pub(crate) fn probes(reports: &[ProbeReport], time: SystemTime) -> Vec<api::Probe> {
    let reports = reports.iter();
    reports
        .map(|report| api::Probe::new(report, time))
        .collect()
}

pub(crate) fn text(name: Option<&NodeName>) -> Option<String> {
    name.map(|name| name.as_str().to_owned())
}

fn name(text: Option<String>) -> Option<NodeName> {
    text?.parse().ok()
}

/// How long before `time` the moment `at` lies.
fn ago(time: SystemTime, at: &str) -> Option<Duration> {
    let at = humantime::parse_rfc3339(at).ok()?;
    Some(time.duration_since(at).unwrap_or_default())
}
