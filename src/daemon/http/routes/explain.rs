//! `GET /v1/members/{name}/explain`: why a member has its status.

mod summary;

use std::borrow::Cow;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use axum::Json;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

use super::members::listed;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::problem::Problem;
use crate::daemon::http::state::App;
use crate::daemon::json::{
    EvidenceJson, PartsJson, ProbeJson, ReportJson, ThresholdsJson, before, millis, probes, schema,
    text, thousandths, timestamp,
};
use crate::member::{Standing, Status};
use crate::node::{Explained, MemberView, Snapshot};
use crate::protocol::{
    Accusation, Decision, Explanation, HeartbeatReport, OwnReport, PhiSample, RefutationReport,
    VerdictReport,
};

/// The evidence for a member's status.
#[derive(Serialize, ToSchema)]
#[schema(as = Explanation)]
struct ExplainJson<'a> {
    name: &'a str,
    #[schema(value_type = Option<String>, required)]
    address: Option<SocketAddr>,
    #[schema(value_type = schema::Status)]
    status: &'static str,
    /// The reason in a few sentences. The wording may change.
    summary: String,
    /// The source of the status: `self`, `answered` (a probe was acked), `told` (gossip), `own`
    /// (this node's detector), `exited` (the process exited), `isolated`, `degraded` (evicted for
    /// packet loss) or `stored`. Other values may occur.
    rule: Cow<'a, str>,
    #[schema(format = DateTime, required)]
    rule_time: Option<String>,
    /// The member that reported the status: the deciding node if known, or else the sender.
    #[schema(required)]
    told_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    decision: Option<DecisionJson>,
    generation: u64,
    incarnation: u32,
    #[schema(format = DateTime)]
    since: String,
    /// When the evidence was collected. Null if there is none.
    #[schema(format = DateTime, required)]
    time: Option<String>,
    /// The suspicion level, from `case` if present and otherwise from heartbeats and any verdict.
    phi: f64,
    parts: PartsJson,
    #[schema(required)]
    thresholds: Option<ThresholdsJson>,
    /// Present while probes of the member are failing.
    #[schema(required)]
    case: Option<ReportJson>,
    #[schema(required)]
    verdict: Option<VerdictJson>,
    /// Recent probes, oldest first.
    #[schema(max_items = 32)]
    probes: Vec<ProbeJson>,
    /// Phi during the latest run of failed probes, sampled once a second.
    #[schema(max_items = 16)]
    phi_history: Vec<PhiJson>,
    #[schema(max_items = 8)]
    accusers: Vec<SuspicionJson>,
    #[schema(max_items = 8)]
    refutations: Vec<RefutationJson>,
    #[schema(required)]
    heartbeats: Option<HeartbeatsJson>,
    #[schema(required)]
    own: Option<OwnJson>,
}

/// The decision behind a suspect or dead status, whichever node made it.
#[derive(Serialize, ToSchema)]
#[schema(as = Decision)]
struct DecisionJson {
    /// The deciding node. Null if it is no longer listed.
    #[schema(required)]
    by: Option<String>,
    /// `exited` if the process was seen to exit, and otherwise `unresponsive`.
    cause: &'static str,
    /// Phi at the deciding node.
    phi: f64,
    /// The number of peers whose probes also failed.
    witnesses: usize,
    /// The peers that contributed most.
    #[schema(max_items = 3)]
    witnessed_by: Vec<String>,
}

/// This node's latest decision about the member, even if it has since been refuted.
#[derive(Serialize, ToSchema)]
#[schema(as = Verdict)]
struct VerdictJson {
    #[schema(value_type = schema::Status)]
    status: &'static str,
    generation: u64,
    #[schema(format = DateTime)]
    time: String,
    evidence: EvidenceJson,
}

#[derive(Serialize, ToSchema)]
#[schema(as = PhiSample)]
struct PhiJson {
    #[schema(format = DateTime)]
    time: String,
    phi: f64,
    parts: PartsJson,
    late_phi: f64,
    witnesses: u32,
    /// Phi from heartbeats alone.
    heartbeat_phi: f64,
}

/// A peer's report that the member is suspect or dead.
#[derive(Serialize, ToSchema)]
#[schema(as = SuspicionReport)]
struct SuspicionJson {
    #[schema(required)]
    by: Option<String>,
    status: &'static str,
    incarnation: u32,
    #[schema(format = DateTime)]
    time: String,
}

/// Proof that a suspect or dead member was alive.
#[derive(Serialize, ToSchema)]
#[schema(as = Refutation)]
struct RefutationJson {
    #[schema(value_type = schema::RefutationKind)]
    how: &'static str,
    /// The peer that supplied the proof, unless it was the member itself.
    #[schema(required)]
    by: Option<String>,
    /// The status that was cleared.
    lifted: &'static str,
    incarnation: u32,
    #[schema(format = DateTime)]
    time: String,
}

/// Statistics of the member's heartbeat intervals.
#[derive(Serialize, ToSchema)]
#[schema(as = Heartbeats)]
struct HeartbeatsJson {
    /// When the member issued its latest heartbeat.
    #[schema(format = DateTime)]
    last: String,
    mean_ms: u64,
    deviation_ms: u64,
    phi: f64,
}

/// The health of this node itself.
#[derive(Serialize, ToSchema)]
#[schema(as = LocalHealth)]
struct OwnJson {
    isolated: bool,
    local_health: u32,
    miss_rate: f64,
    /// When any member last answered this node.
    #[schema(format = DateTime, required)]
    contact: Option<String>,
    /// Recent stalls of this node's timers.
    #[schema(max_items = 16)]
    lateness: Vec<LatenessJson>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Stall)]
struct LatenessJson {
    #[schema(format = DateTime)]
    time: String,
    ms: u64,
}

pub(crate) async fn show(
    State(app): State<App>,
    path: Result<Path<String>, PathRejection>,
    query: Parameters,
) -> Result<Response, Problem> {
    query.allow(&[])?;
    let snapshot = app.sampled().await;
    let member = listed(&snapshot, path)?;
    let explained = snapshot.explanation(&member.name).map(AsRef::as_ref);
    let decision = decision(&app, member).await;
    Ok(Json(ExplainJson::new(
        &snapshot,
        member,
        explained,
        decision.as_ref(),
    ))
    .into_response())
}

/// The decision behind the status in `member`. The node may be ahead of that snapshot.
async fn decision(app: &App, member: &MemberView) -> Option<Decision> {
    let decision = app.node.decision(member.name.clone()).await.ok()??;
    let Standing {
        generation,
        incarnation,
        status,
        ..
    } = decision.standing;
    let shown = (member.generation, member.incarnation, member.status);
    ((generation, incarnation, status) == shown).then_some(decision)
}

pub(crate) fn show_doc() -> Operation {
    Operation::new("explainMember", "Explain a member's status")
        .path(
            "name",
            string(),
            "The member's name or full name, ignoring case.",
        )
        .json::<ExplainJson<'_>>(200, "The evidence that this node holds.")
        .error(404, "No member has this name.")
}

impl<'a> ExplainJson<'a> {
    fn new(
        snapshot: &Snapshot,
        member: &'a MemberView,
        explained: Option<&'a Explained>,
        decision: Option<&Decision>,
    ) -> Self {
        let at = explained.map_or(SystemTime::UNIX_EPOCH, |it| it.at);
        let what = explained.map(|it| &it.what);
        let report = what.and_then(|what| what.case.as_ref());
        let phi = report.map_or(member.phi, |report| report.phi);
        ExplainJson {
            name: member.name.as_str(),
            address: member.address,
            status: member.status.as_str(),
            summary: summary::of(snapshot, member, explained, decision),
            decision: decision.map(DecisionJson::new),
            rule: rule(member, what),
            rule_time: what
                .and_then(|what| what.rule_ago)
                .map(|ago| timestamp(before(at, ago))),
            told_by: text(what.and_then(|what| what.told_by.as_ref())),
            generation: member.generation.0,
            incarnation: member.incarnation.0,
            since: timestamp(member.since),
            time: explained.map(|it| timestamp(it.at)),
            phi: thousandths(phi),
            parts: report.map_or_else(
                || parts_without_probes(member, what, decision),
                PartsJson::new,
            ),
            thresholds: what.map(|what| ThresholdsJson::new(&what.thresholds)),
            case: report.map(|report| ReportJson::new(report, at)),
            verdict: what
                .and_then(|what| what.verdict.as_ref())
                .map(|verdict| VerdictJson::new(verdict, at)),
            probes: what.map_or_else(Vec::new, |what| probes(&what.probes, at)),
            phi_history: all(what, |what| &what.phi, |it| PhiJson::new(it, at)),
            accusers: all(what, |what| &what.accusers, |it| SuspicionJson::new(it, at)),
            refutations: all(what, |it| &it.refutations, |it| RefutationJson::new(it, at)),
            heartbeats: what
                .and_then(|what| what.heartbeats.as_ref())
                .map(|heartbeats| HeartbeatsJson::new(heartbeats, at)),
            own: what.map(|what| OwnJson::new(&what.own, at)),
        }
    }
}

/// Splits the phi of a member that this node is not probing. A verdict counts as peers' failed
/// probes, and heartbeats account for the rest.
fn parts_without_probes(
    member: &MemberView,
    what: Option<&Explanation>,
    decision: Option<&Decision>,
) -> PartsJson {
    let threshold = match member.status {
        Status::Alive | Status::Left => Some(0.0),
        Status::Suspect => what.map(|it| it.thresholds.phi_suspect),
        Status::Dead => what.map(|it| it.thresholds.phi_dead),
    };
    let verdict = decision
        .map(|it| it.phi)
        .or(threshold)
        .map_or(member.phi, |phi| phi.min(member.phi));
    PartsJson {
        own_misses: 0.0,
        witnesses: thousandths(verdict),
        heartbeats: thousandths(member.phi - verdict),
    }
}

/// The source of the member's status.
fn rule<'a>(member: &MemberView, what: Option<&'a Explanation>) -> Cow<'a, str> {
    match what {
        _ if member.stored => "stored".into(),
        Some(what) => Cow::Borrowed(&*what.rule),
        None if member.local => "self".into(),
        None => "told".into(),
    }
}

/// Converts one of an explanation's lists to JSON.
fn all<'a, T: 'a, J>(
    what: Option<&'a Explanation>,
    list: impl Fn(&'a Explanation) -> &'a Vec<T>,
    json: impl Fn(&'a T) -> J,
) -> Vec<J> {
    what.map_or_else(Vec::new, |what| list(what).iter().map(json).collect())
}

impl DecisionJson {
    fn new(decision: &Decision) -> Self {
        DecisionJson {
            by: text(decision.by.as_ref()),
            cause: if decision.exited {
                "exited"
            } else {
                "unresponsive"
            },
            phi: decision.phi,
            witnesses: decision.witness_count,
            witnessed_by: decision.witnesses.iter().map(ToString::to_string).collect(),
        }
    }
}

impl VerdictJson {
    fn new(verdict: &VerdictReport, at: SystemTime) -> Self {
        let time = before(at, verdict.ago);
        VerdictJson {
            status: verdict.status.as_str(),
            generation: verdict.generation.0,
            time: timestamp(time),
            evidence: EvidenceJson::new(&verdict.evidence, time),
        }
    }
}

impl PhiJson {
    fn new(sample: &PhiSample, at: SystemTime) -> Self {
        PhiJson {
            time: timestamp(before(at, sample.ago)),
            phi: thousandths(sample.phi),
            parts: PartsJson {
                own_misses: thousandths(sample.own_misses),
                witnesses: thousandths(sample.witnessed),
                heartbeats: thousandths(sample.heartbeats),
            },
            late_phi: thousandths(sample.late_phi),
            witnesses: sample.witnesses,
            heartbeat_phi: thousandths(sample.heartbeat_phi),
        }
    }
}

impl SuspicionJson {
    fn new(accusation: &Accusation, at: SystemTime) -> Self {
        SuspicionJson {
            by: text(accusation.by.as_ref()),
            status: accusation.status.as_str(),
            incarnation: accusation.incarnation.0,
            time: timestamp(before(at, accusation.ago)),
        }
    }
}

impl RefutationJson {
    fn new(refutation: &RefutationReport, at: SystemTime) -> Self {
        RefutationJson {
            how: refutation.how.as_str(),
            by: text(refutation.by.as_ref()),
            lifted: refutation.lifted.as_str(),
            incarnation: refutation.incarnation.0,
            time: timestamp(before(at, refutation.ago)),
        }
    }
}

impl HeartbeatsJson {
    fn new(heartbeats: &HeartbeatReport, at: SystemTime) -> Self {
        HeartbeatsJson {
            last: timestamp(before(at, heartbeats.ago)),
            mean_ms: millis(heartbeats.mean),
            deviation_ms: millis(heartbeats.deviation),
            phi: thousandths(heartbeats.phi),
        }
    }
}

impl OwnJson {
    fn new(own: &OwnReport, at: SystemTime) -> Self {
        let late = |&(ago, by): &(Duration, Duration)| LatenessJson {
            time: timestamp(before(at, ago)),
            ms: millis(by),
        };
        OwnJson {
            isolated: own.isolated,
            local_health: own.local_health,
            miss_rate: thousandths(own.miss_rate),
            contact: own.contact.map(|ago| timestamp(before(at, ago))),
            lateness: own.lateness.iter().map(late).collect(),
        }
    }
}
