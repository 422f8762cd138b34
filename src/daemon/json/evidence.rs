//! The JSON representation of failure detector evidence.

use std::borrow::Cow;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::format::{before, millis, thousandths, timestamp};
use super::schema;
use crate::member::NodeName;
use crate::protocol::{
    CasePhase, CaseReport, Evidence, ProbeOutcome, ProbeReport, ProbeWay, Thresholds, WitnessReport,
};

/// The evidence for a status change. Probe details are present only if this node decided it.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, ToSchema)]
#[schema(as = Evidence)]
pub(in crate::daemon) struct EvidenceJson {
    /// The suspicion level at the deciding node, on a log10 scale. 0 if unknown.
    phi: f64,
    /// The source of the change, such as `own`, `told`, `exited`, `isolated` or `degraded`, or what
    /// changed.
    rule: Cow<'static, str>,
    /// The number of peers whose probes also failed.
    witnesses: usize,
    /// Time since the member's last sign of life.
    silence_ms: u64,
    /// The member that reported the change: the deciding node if known, or else the sender.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    told_by: Option<String>,
    /// The deciding node, if it is another member and known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    decided_by: Option<String>,
    #[serde(default, flatten, skip_serializing_if = "Option::is_none")]
    report: Option<ReportJson>,
}

/// The failure detector's state for an unresponsive member.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, ToSchema)]
#[schema(as = Case)]
pub(in crate::daemon) struct ReportJson {
    #[schema(value_type = schema::SuspicionPhase)]
    phase: Cow<'static, str>,
    /// When the first unanswered probe was sent.
    #[schema(format = DateTime)]
    began: String,
    /// When packet loss could no longer explain the failures.
    #[schema(format = DateTime, required)]
    suspected: Option<String>,
    parts: PartsJson,
    /// Phi accumulated after the pause tolerance ended.
    late_phi: f64,
    /// The confirming peers that contributed most.
    #[schema(max_items = 12)]
    witnessed_by: Vec<WitnessJson>,
    /// Other members that this node can reach, counted up to three.
    reachable: usize,
    /// The cluster size.
    cluster: usize,
    /// The delay of this node's timers since the first failure.
    own_lateness_ms: u64,
    /// When any member last answered this node.
    #[schema(format = DateTime)]
    contact: String,
    thresholds: ThresholdsJson,
    #[schema(max_items = 16)]
    probes: Vec<ProbeJson>,
}

/// The terms that add up to phi: this node's failed probes, peers' failed probes and overdue
/// heartbeats.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, ToSchema)]
#[schema(as = Parts)]
pub(in crate::daemon) struct PartsJson {
    pub(in crate::daemon) own_misses: f64,
    pub(in crate::daemon) witnesses: f64,
    pub(in crate::daemon) heartbeats: f64,
}

/// A peer whose probes of the member also failed.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, ToSchema)]
#[schema(as = Witness)]
struct WitnessJson {
    #[schema(required)]
    name: Option<String>,
    /// The peer's contribution to phi.
    decades: f64,
    /// The number of failures that it reported.
    answers: u32,
    /// The fraction of the peer's probes to alive members that time out.
    miss_rate: f64,
    #[schema(format = DateTime)]
    time: String,
}

/// The phi values at which a member is suspected and declared dead.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, ToSchema)]
#[schema(as = Thresholds)]
pub(in crate::daemon) struct ThresholdsJson {
    phi_suspect: f64,
    /// The part of `phi_dead` that must accumulate after the pause tolerance.
    phi_late: f64,
    phi_dead: f64,
    pause_tolerance_ms: u64,
}

/// A probe of the member.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, ToSchema)]
#[schema(as = Probe)]
pub(in crate::daemon) struct ProbeJson {
    #[schema(value_type = schema::ProbeKind)]
    kind: Cow<'static, str>,
    /// The sender: this node, or the peer of an indirect probe.
    #[schema(required)]
    observer: Option<String>,
    /// The member that requested an `asked-for` probe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    asked_by: Option<String>,
    #[schema(format = DateTime)]
    sent: String,
    #[schema(value_type = schema::ProbeOutcome)]
    outcome: Cow<'static, str>,
    #[schema(required)]
    rtt_ms: Option<f64>,
}

impl EvidenceJson {
    /// Converts the evidence for a decision made at `time`.
    pub(in crate::daemon) fn new(evidence: &Evidence, time: SystemTime) -> Self {
        let report = evidence.report.as_deref();
        EvidenceJson {
            phi: thousandths(evidence.phi),
            rule: evidence.rule.clone(),
            witnesses: evidence.witnesses,
            silence_ms: millis(evidence.silence),
            told_by: text(evidence.told_by.as_ref()),
            decided_by: text(evidence.decided_by()),
            report: report.map(|report| ReportJson::new(report, time)),
        }
    }

    /// Converts back, with millisecond precision.
    pub(in crate::daemon) fn into_evidence(self, time: SystemTime) -> Evidence {
        let (phi, witnesses) = (self.phi, self.witnesses);
        let report = self.report;
        Evidence {
            rule: self.rule,
            phi,
            witnesses,
            silence: Duration::from_millis(self.silence_ms),
            told_by: name(self.told_by),
            report: report.and_then(|it| Some(it.into_report(time, phi, witnesses)?.into())),
        }
    }
}

impl ReportJson {
    /// `report` as of `time`.
    pub(in crate::daemon) fn new(report: &CaseReport, time: SystemTime) -> Self {
        let at = |ago: Duration| timestamp(before(time, ago));
        ReportJson {
            phase: report.phase.as_str().into(),
            began: at(report.began),
            suspected: report.suspected.map(at),
            parts: PartsJson::new(report),
            late_phi: thousandths(report.late_phi),
            witnessed_by: report
                .witnesses
                .iter()
                .map(|it| WitnessJson::new(it, time))
                .collect(),
            reachable: report.reachable,
            cluster: report.cluster,
            own_lateness_ms: millis(report.lateness),
            contact: at(report.contact),
            thresholds: ThresholdsJson::new(&report.thresholds),
            probes: probes(&report.probes, time),
        }
    }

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
                .map(|it| it.into_report(time))
                .collect::<Option<_>>()?,
            reachable: self.reachable,
            cluster: self.cluster,
            lateness: Duration::from_millis(self.own_lateness_ms),
            contact: ago(time, &self.contact)?,
            thresholds: self.thresholds.into_thresholds(),
            probes: probes
                .map(|it| it.into_report(time))
                .collect::<Option<_>>()?,
        })
    }
}

impl PartsJson {
    pub(in crate::daemon) fn new(report: &CaseReport) -> Self {
        PartsJson {
            own_misses: thousandths(report.own_misses),
            witnesses: thousandths(report.witnessed),
            heartbeats: thousandths(report.heartbeats),
        }
    }
}

impl WitnessJson {
    fn new(report: &WitnessReport, time: SystemTime) -> Self {
        WitnessJson {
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

impl ThresholdsJson {
    pub(in crate::daemon) fn new(thresholds: &Thresholds) -> Self {
        ThresholdsJson {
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

impl ProbeJson {
    fn new(report: &ProbeReport, time: SystemTime) -> Self {
        let trip = report.round_trip;
        ProbeJson {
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
pub(in crate::daemon) fn probes(reports: &[ProbeReport], time: SystemTime) -> Vec<ProbeJson> {
    let reports = reports.iter();
    reports.map(|it| ProbeJson::new(it, time)).collect()
}

pub(in crate::daemon) fn text(name: Option<&NodeName>) -> Option<String> {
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
