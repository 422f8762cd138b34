//! `GET /v1/problems`: gathers the state to which [`problems`] applies its rules.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};

use crate::api;
use crate::api::Problem;
use crate::daemon::diagnostics::problems::planned::{Plans, Symptom};
use crate::daemon::diagnostics::problems::{
    self, conditions, events, incidents, members, node, services,
};
use crate::daemon::http::budgets::work::Lane;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::openapi::Operation;
use crate::daemon::http::state::App;
use crate::daemon::services::cluster_catalog::table::ServiceTable;
use crate::member::Status;
use crate::node::{MemberView, Snapshot};
use crate::protocol::PeerRole;

/// The time after a start for which a request waits for the join, so that a healthy new agent is not reported as not
/// joined.
const JOIN_TIME: Duration = Duration::from_secs(2);
/// A list up to this length is sent without queueing, so that it is available during overload.
const SHORT_LIST_MAX: usize = 32;

pub(crate) async fn list(State(app): State<App>) -> Result<Response, ApiError> {
    let started = app.node.snapshot().node.started;
    let uptime = started.elapsed().unwrap_or(JOIN_TIME);
    let _ = tokio::time::timeout(JOIN_TIME.saturating_sub(uptime), joined(&app)).await;

    let body = api::ProblemList {
        problems: all(&app).await,
    };
    let response = if body.problems.len() <= SHORT_LIST_MAX {
        Json(body).into_response()
    } else {
        app.renderer
            .json(Lane::Plain, move |output| output.json(&body))
            .await?
    };
    Ok(([(header::CACHE_CONTROL, "no-store")], response).into_response())
}

/// Completes when the node has the whole table, or has stopped.
async fn joined(app: &App) {
    let mut changes = app.node.changes();
    while !app.node.snapshot().is_complete() && changes.changed().await.is_ok() {}
}

pub(crate) fn list_doc() -> Operation {
    Operation::new(
        "listProblems",
        "List everything that this node knows to be wrong",
    )
    .json::<api::ProblemList>(200, "The problems, with their remedies.")
}

/// All problems, the most urgent first.
pub(crate) async fn all(app: &App) -> Vec<Problem> {
    let mut all = Vec::new();
    #[cfg(feature = "locks")]
    if let Some(gateway) = &app.process.locks {
        let group = gateway.overview().await;
        let snapshot = app.node.snapshot();
        let uptime = snapshot.node.started.elapsed().unwrap_or_default();
        // A voter is an agent that grants locks. Its absence is excused during maintenance or a planned restart. An
        // agent that has only just started may have missed the announcement of such a restart.
        let is_new = uptime < crate::telemetry::incidents::RESTART_TIME;
        all = problems::locks::find(&group, is_new, |name| {
            snapshot.member(name).is_some_and(|member| {
                Plans::of(member, &app.metrics.incidents()).explain(Symptom::MissingVote)
            })
        });
    }

    let snapshot = app.sampled().await;
    all.extend(known(app, &snapshot).await);
    // If this node has lost at least half of the cluster at once, some of the usual remedies would harm the rest.
    members::advise_smaller_side(&mut all, &snapshot);
    if let Some(isolated) = all
        .iter_mut()
        .find(|problem| problem.kind() == Some(api::ProblemKind::Isolated))
    {
        // An isolated node's problem also names the members that it waits for, and the services that it still offers
        // without knowing their health.
        let last = app.store.last_run().view.unwrap_or_default();
        node::name_absent(isolated, &snapshot, &last.names(PeerRole::Left));
        services::name_last_resorts(isolated, ServiceTable::of(&app.view()));
    }

    problems::sorted(all)
}

/// The problems that are known without asking other members, which is all but those of locks.
pub(crate) async fn known(app: &App, snapshot: &Snapshot) -> Vec<Problem> {
    let mut all = of_agent(app, snapshot).await;
    all.extend(app.store.failing_calls().into_iter().map(events::failing));

    let recent = app.metrics.incidents().clone();
    let overdue = snapshot.overdue_members();
    all.extend(overdue.map(|member| members::missing_metadata(&member.name)));
    all.extend(of_members(app, snapshot).await);
    let view = app.view();
    all.extend(members::unhealthy(&view, &recent));
    let pairs = snapshot.unreached.iter().map(api::UnreachablePair::new);
    all.extend(pairs.map(|pair| members::broken_path(&pair)));

    // The losses are services that count as down although the table no longer lists them.
    let (losses, flapping) = {
        let outages = app.views.cache.outages();
        (outages.losses(), outages.flapping())
    };
    all.extend(services::find(ServiceTable::of(&view), &recent, &losses));
    all.extend(flapping.into_iter().map(services::flapping));

    // A loopback address of this node is wrong if one of its seeds, the addresses that it was told to join, is on
    // another host.
    let own_row = snapshot.member(snapshot.local.as_str());
    let attempts = match own_row.and_then(|row| row.address) {
        Some(address) if address.ip().is_loopback() => {
            app.node.join_attempts().await.unwrap_or_default()
        }
        _ => Vec::new(),
    };
    let seeds = Vec::from_iter(attempts.iter().filter_map(|attempt| attempt.resolved));
    members::blame_loopback_addresses(&mut all, snapshot, &seeds);
    all
}

/// The problems that this agent has or has witnessed, except for those of its deliveries.
pub(crate) async fn of_agent(app: &App, snapshot: &Snapshot) -> Vec<Problem> {
    let own = api::AgentInfo::new(snapshot, &app.process);
    let mut all = Vec::from_iter(conditions::find(snapshot).chain(node::find(&own)));
    all.extend(app.process.credentials.expiry().problem());
    for source in &app.process.reported {
        all.extend(source.problems().await);
    }

    let recent = app.metrics.incidents().clone();
    all.extend(incidents::find(&recent, snapshot));

    let host_loss = app.node.host_loss().await.unwrap_or_default();
    let own_row = snapshot.member(snapshot.local.as_str());
    let fault = own_row.and_then(MemberView::link_fault);
    all.extend(host_loss.map(|share| node::packet_loss(share, fault)));

    let stalls = app.node.event_stalls().await.unwrap_or_default();
    all.extend(stalls.iter().map(events::stalled));
    all
}

/// The problems of suspect and dead members, except for those whose silence is expected, as during maintenance or an
/// announced restart.
pub(super) async fn of_members(app: &App, snapshot: &Snapshot) -> Vec<Problem> {
    let exited = app.node.exited_members().await.unwrap_or_default();
    let failed = snapshot
        .members
        .iter()
        .filter(|member| matches!(member.status, Status::Suspect | Status::Dead))
        .filter(|member| !Plans::of(member, &app.metrics.incidents()).explain(Symptom::Silence));

    // Members that fail together suggest a partition, unless their processes were seen to exit. This node cannot tell
    // whether the failures that it found when it joined were exits. It therefore treats them like those that it has
    // witnessed only if they make up at least half of the cluster.
    let (mut witnessed, mut found_at_join): (Vec<_>, Vec<_>) =
        failed.partition(|member| app.metrics.incidents().has_seen_failure(&member.name));
    if 2 * found_at_join.len() >= cluster_size_at(&found_at_join, snapshot) {
        witnessed.append(&mut found_at_join);
    }

    let find = |group: &[&MemberView]| {
        let rows = group
            .iter()
            .map(|member| api::Member::cached(member, Some(&app.views.cache)));
        members::find_among(&Vec::from_iter(rows), &exited, |site| {
            let mut members = snapshot.members.iter();
            members.any(|member| member.status == Status::Alive && member.site() == site)
        })
    };
    // `find_among` reports simultaneous failures as a partition, so it gets those found at the join one by one.
    found_at_join
        .chunks(1)
        .chain([&witnessed[..]])
        .flat_map(find)
        .collect()
}

/// The size of the cluster at the time when the last of the `failed` members failed. Members that have left since then
/// still count. Otherwise, stopping healthy agents could make old failures half of the cluster, and so a partition.
fn cluster_size_at(failed: &[&MemberView], snapshot: &Snapshot) -> usize {
    let started = snapshot.node.started;
    // These members had failed before this run began, even if their status is dated later.
    let times = failed.iter().map(|member| member.since.min(started));
    let failed_at = times.max().unwrap_or(started);

    // Dead members still belong to the cluster, except for ephemeral ones, which come and go. Those count like members
    // that have left.
    let counts = |member: &&MemberView| match member.status {
        Status::Alive | Status::Suspect => true,
        Status::Dead if !member.is_ephemeral() => true,
        Status::Dead | Status::Left => member.since >= failed_at,
    };
    snapshot.members.iter().filter(counts).count()
}
