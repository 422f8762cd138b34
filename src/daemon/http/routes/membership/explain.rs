//! `GET /v1/members/{name}/explain`: why a member has its status.
//!
//! The response has three sources, each of which may be missing:
//!
//! - The `Explanation` is this node's own evidence. Its times are ages, counted back from the moment `at`.
//! - The `Decision` has the reasons of the node that declared the member suspect or dead.
//! - The `Allowance` is how long the member may be silent before it becomes suspect.
//!
//! *Phi* is the level of suspicion. It adds up this node's failed probes, those of other members (the *witnesses*), and
//! overdue heartbeats.

mod summary;

use std::time::{Duration, SystemTime};

use axum::Json;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};

use super::members::listed;
use crate::api;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::state::App;
use crate::json::{before, millis, probes, text, thousandths, timestamp};
use crate::member::{Status, StatusClaim};
use crate::node::{Explained, MemberView, Snapshot};
use crate::protocol::{
    Accusation, Allowance, AllowanceBasis, Decision, Explanation, HeartbeatReport, OwnReport,
    PhiSample, RefutationReport, VerdictReport,
};

pub(crate) async fn show(
    State(app): State<App>,
    path: Result<Path<String>, PathRejection>,
) -> Result<Response, ApiError> {
    let snapshot = app.sampled().await;
    let member = listed(&snapshot, path)?;
    let explained = snapshot.explanation(&member.name).map(AsRef::as_ref);
    let decision = decision(&app, member).await;
    let allowance = app.node.allowance(member.name.clone()).await.ok().flatten();

    let explanation =
        api::Explanation::new(&snapshot, member, explained, decision.as_ref(), allowance);
    Ok(Json(explanation).into_response())
}

/// The decision behind the status in `member`. It is `None` if the node has changed the status since that snapshot.
async fn decision(app: &App, member: &MemberView) -> Option<Decision> {
    let decision = app.node.decision(member.name.clone()).await.ok()??;
    let StatusClaim {
        generation,
        incarnation,
        status,
        ..
    } = decision.claim;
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
        .json::<api::Explanation>(200, "The evidence that this node holds.")
        .error(404, "No member has this name.")
}

impl api::Explanation {
    fn new(
        snapshot: &Snapshot,
        member: &MemberView,
        explained: Option<&Explained>,
        decision: Option<&Decision>,
        allowance: Option<Allowance>,
    ) -> Self {
        // Without an explanation there are no ages to convert, so the default is never used.
        let at = explained.map_or(SystemTime::UNIX_EPOCH, |explained| explained.at);
        let explanation = explained.map(|explained| &explained.what);
        // A case is an open suspicion, which exists only while this node's probes of the member are failing.
        let report = explanation.and_then(|explanation| explanation.case.as_ref());
        let phi = report.map_or(member.phi, |report| report.phi);

        api::Explanation {
            name: member.name.to_string(),
            address: member.address,
            status: member.status.as_str().into(),
            summary: summary::of(snapshot, member, explained, decision),
            decision: decision.map(api::Decision::new),
            rule: rule(member, explanation).into(),
            rule_time: explanation
                .and_then(|explanation| explanation.rule_ago)
                .map(|ago| timestamp(before(at, ago))),
            told_by: text(explanation.and_then(|explanation| explanation.told_by.as_ref())),
            generation: member.generation.0,
            incarnation: member.incarnation.0,
            since: timestamp(member.since),
            time: explained.map(|explained| timestamp(explained.at)),
            phi: thousandths(phi),
            parts: report.map_or_else(
                || parts_without_probes(member, explanation, decision),
                api::Parts::new,
            ),
            thresholds: explanation
                .map(|explanation| api::Thresholds::new(&explanation.thresholds)),
            allowance: allowance.map(api::Allowance::new),
            link_fault: member.link_fault().map(Into::into),
            case: report.map(|report| api::Case::new(report, at)),
            verdict: explanation
                .and_then(|explanation| explanation.verdict.as_ref())
                .map(|verdict| api::Verdict::new(verdict, at)),
            probes: explanation
                .map_or_else(Vec::new, |explanation| probes(&explanation.probes, at)),
            phi_history: all(
                explanation,
                |explanation| &explanation.phi,
                |sample| api::PhiSample::new(sample, at),
            ),
            accusers: all(
                explanation,
                |explanation| &explanation.accusers,
                |accuser| api::SuspicionReport::new(accuser, at),
            ),
            refutations: all(
                explanation,
                |explanation| &explanation.refutations,
                |refutation| api::Refutation::new(refutation, at),
            ),
            heartbeats: explanation
                .and_then(|explanation| explanation.heartbeats.as_ref())
                .map(|heartbeats| api::Heartbeats::new(heartbeats, at)),
            own: explanation.map(|explanation| api::LocalHealth::new(&explanation.own, at)),
        }
    }
}

/// Splits phi into its causes while this node has no failing probes of the member, and so no measured parts. The phi at
/// which the status was decided is put down to the witnesses. If that decision is unknown, the threshold of the status
/// stands in for it. Overdue heartbeats account for the rest.
fn parts_without_probes(
    member: &MemberView,
    explanation: Option<&Explanation>,
    decision: Option<&Decision>,
) -> api::Parts {
    let threshold = match member.status {
        Status::Alive | Status::Left => Some(0.0),
        Status::Suspect => explanation.map(|explanation| explanation.thresholds.phi_suspect),
        Status::Dead => explanation.map(|explanation| explanation.thresholds.phi_dead),
    };
    let witnessed = decision
        .map(|decision| decision.phi)
        .or(threshold)
        .map_or(member.phi, |phi| phi.min(member.phi));

    api::Parts {
        own_misses: 0.0,
        witnesses: thousandths(witnessed),
        heartbeats: thousandths(member.phi - witnessed),
    }
}

/// The source of the member's status. `stored` means that the member is known only from this node's database, and
/// `told` that the status came by gossip.
fn rule<'a>(member: &MemberView, explanation: Option<&'a Explanation>) -> &'a str {
    match explanation {
        _ if member.stored => "stored",
        Some(explanation) => &explanation.rule,
        None if member.local => "self",
        None => "told",
    }
}

/// Converts one of an explanation's lists to JSON.
fn all<'a, T: 'a, J>(
    explanation: Option<&'a Explanation>,
    list: impl Fn(&'a Explanation) -> &'a Vec<T>,
    json: impl Fn(&'a T) -> J,
) -> Vec<J> {
    explanation.map_or_else(Vec::new, |explanation| {
        list(explanation).iter().map(json).collect()
    })
}

impl api::Allowance {
    fn new(allowance: Allowance) -> Self {
        let stall = allowance.longest_stall.unwrap_or_default().as_secs_f64();
        let reason = match allowance.basis {
            AllowanceBasis::Steady => "it has reported no recent stall",
            AllowanceBasis::Stalls => &format!(
                "its longest recent stall ({stall:.2} s) is multiplied by half of \
                 phi_suspect, up to a limit"
            ),
            AllowanceBasis::Unknown => {
                "this node has no report of its stalls; witnesses would supply one, and the member's \
                 own agent shows it"
            }
            AllowanceBasis::Reported => "a request or a connection to it has failed too",
            AllowanceBasis::Gone => "its port is closed or belongs to another process",
        };
        api::Allowance {
            silence_ms: millis(allowance.silence),
            longest_stall_ms: allowance.longest_stall.map(millis),
            reason: reason.into(),
        }
    }
}

impl api::Decision {
    fn new(decision: &Decision) -> Self {
        api::Decision {
            by: text(decision.by.as_ref()),
            cause: if decision.exited {
                "exited".into()
            } else {
                "unresponsive".into()
            },
            phi: decision.phi,
            witnesses: decision.witness_count,
            witnessed_by: decision.witnesses.iter().map(ToString::to_string).collect(),
        }
    }
}

impl api::Verdict {
    fn new(verdict: &VerdictReport, at: SystemTime) -> Self {
        let time = before(at, verdict.ago);
        api::Verdict {
            status: verdict.status.as_str().into(),
            generation: verdict.generation.0,
            time: timestamp(time),
            evidence: api::Evidence::new(&verdict.evidence, time),
        }
    }
}

impl api::PhiSample {
    fn new(sample: &PhiSample, at: SystemTime) -> Self {
        api::PhiSample {
            time: timestamp(before(at, sample.ago)),
            phi: thousandths(sample.phi),
            parts: api::Parts {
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

impl api::SuspicionReport {
    fn new(accusation: &Accusation, at: SystemTime) -> Self {
        api::SuspicionReport {
            by: text(accusation.by.as_ref()),
            status: accusation.status.as_str().into(),
            incarnation: accusation.incarnation.0,
            time: timestamp(before(at, accusation.ago)),
        }
    }
}

impl api::Refutation {
    fn new(refutation: &RefutationReport, at: SystemTime) -> Self {
        api::Refutation {
            how: refutation.how.as_str().into(),
            by: text(refutation.by.as_ref()),
            lifted: refutation.lifted.as_str().into(),
            incarnation: refutation.incarnation.0,
            time: timestamp(before(at, refutation.ago)),
        }
    }
}

impl api::Heartbeats {
    fn new(heartbeats: &HeartbeatReport, at: SystemTime) -> Self {
        api::Heartbeats {
            last: timestamp(before(at, heartbeats.ago)),
            mean_ms: millis(heartbeats.mean),
            deviation_ms: millis(heartbeats.deviation),
            phi: thousandths(heartbeats.phi),
        }
    }
}

impl api::LocalHealth {
    fn new(own: &OwnReport, at: SystemTime) -> Self {
        let late = |&(ago, by): &(Duration, Duration)| api::Stall {
            time: timestamp(before(at, ago)),
            ms: millis(by),
        };
        api::LocalHealth {
            isolated: own.isolated,
            local_health: own.local_health,
            miss_rate: thousandths(own.miss_rate),
            contact: own.contact.map(|ago| timestamp(before(at, ago))),
            lateness: own.lateness.iter().map(late).collect(),
        }
    }
}
