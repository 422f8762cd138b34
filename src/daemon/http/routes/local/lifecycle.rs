//! `POST /v1/join`, `POST /v1/leave`, `POST /v1/reload` and `POST /v1/restart`.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use tokio::sync::oneshot;
use utoipa::ToSchema;
use utoipa::openapi::Type;

use crate::api;
use crate::api::schema::{of_type, schemas};
use crate::daemon::diagnostics::history::Audit;
use crate::daemon::http::agent::Agent;
use crate::daemon::http::error::{ApiError, stopped};
use crate::daemon::http::extract::body::{EmptyBody, JsonBody};
use crate::daemon::http::extract::values;
use crate::daemon::http::openapi::Operation;
use crate::daemon::http::state::App;
use crate::node::{JoinResult, LeaveReport, Snapshot, Stopped, refusal};
use crate::protocol::{JoinOutcome, RefusalReason};
use crate::util::task::spawn_boxed;

/// Maximum addresses in one request.
const ADDRESSES_MAX: usize = 64;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct JoinBody {
    /// Addresses of existing members. A comma-separated string is also accepted.
    #[serde(deserialize_with = "values::list")]
    #[schema(value_type = Vec<JoinAddress>, min_items = 1, max_items = 64)]
    pub(crate) addresses: Vec<String>,
}

schemas! {
    JoinAddress = of_type(Type::String).min_length(Some(1)).description(Some("HOST[:PORT]"));
}

/// Responds once every address has succeeded or failed.
pub(crate) async fn join(
    State(app): State<App>,
    audit: Audit,
    JsonBody(body): JsonBody<JoinBody>,
) -> Result<Response, ApiError> {
    Ok(Json(join_through(&app, &audit, body.addresses).await?).into_response())
}

pub(crate) async fn join_through(
    app: &App,
    audit: &Audit,
    addresses: Vec<String>,
) -> Result<api::JoinResults, ApiError> {
    check(&addresses)?;
    audit.record(&format!("asked to join {}", addresses.join(", ")));
    let outcomes = app.node.join(addresses).await.map_err(stopped)?;
    let snapshot = app.node.snapshot();
    let results = outcomes
        .into_iter()
        .map(|outcome| result(outcome, &snapshot));
    let results: Vec<api::JoinResult> = results.collect();
    let has = |word: &'static str| move |result: &api::JoinResult| result.outcome == word;
    if results.iter().any(has("joined")) || results.iter().all(has("itself")) {
        return Ok(api::JoinResults { results });
    }
    let detail = "failed to join through any address; see results for the causes. Unreachable \
                  addresses are retried in the background";
    Err(ApiError::new(StatusCode::BAD_GATEWAY, detail).with_results(results))
}

pub(crate) fn join_doc() -> Operation {
    Operation::new("join", "Join a cluster")
        .description("Returns once every address has answered or failed.")
        .body::<JoinBody>()
        .json::<api::JoinResults>(
            200,
            "At least one join succeeded, or every address is this node's own.",
        )
        .error(502, "Every join failed; `results` gives the causes.")
}

/// Responds once the leave has been announced. The agent then stops.
pub(crate) async fn leave(
    State(app): State<Agent>,
    audit: Audit,
    JsonBody(EmptyBody {}): JsonBody<EmptyBody>,
) -> Result<Response, ApiError> {
    Ok(announced(&app, leave_cluster(&app, &audit).await?))
}

pub(crate) async fn leave_cluster(app: &Agent, audit: &Audit) -> Result<LeaveReport, ApiError> {
    audit.record_for_host("asked the agent to leave");

    // `save_leave` tells the next start that the agent has left. From then on, the leave must happen even if the client
    // disconnects, so it runs in a task of its own.
    let agent = app.clone();
    let leave = spawn_boxed(async move {
        // The instances that lock holders offer are withdrawn first. Both steps are skipped if the node has already
        // stopped, as for a restart: it then refuses the leave, and must keep its state.
        if agent.node.stop_cause().is_none() {
            agent.registry.end_leases(&agent.node).await;
            agent.registry.save_leave().await;
        }
        agent.node.leave().await
    });
    let report = leave.await.unwrap_or(Err(Stopped)).map_err(stopped)?;

    // The leave wakes blocking queries, whose clients then read the catalog again. The response is delayed until they
    // have had time for that, because the caller may start another agent on the same ports as soon as it arrives.
    tokio::select! {
        () = app.views.await_rereads(&app.node) => {}
        () = app.stopping() => {}
    }
    Ok(report)
}

pub(crate) fn leave_doc() -> Operation {
    Operation::new("leave", "Leave the cluster and stop the agent")
        .optional_body::<EmptyBody>()
        .json::<api::LeaveResult>(202, "This node has left.")
        .error(415, "The Content-Type is not application/json.")
}

/// Responds once the reload has finished.
pub(crate) async fn reload(
    State(agent): State<Agent>,
    audit: Audit,
    JsonBody(EmptyBody {}): JsonBody<EmptyBody>,
) -> Result<Response, ApiError> {
    Ok(Json(reload_settings(&agent, &audit).await?).into_response())
}

pub(crate) async fn reload_settings(agent: &Agent, audit: &Audit) -> Result<api::Reload, ApiError> {
    let refuse = |detail: &str| ApiError::new(StatusCode::CONFLICT, detail);
    audit.record("asked the agent to reload");
    let result = agent
        .reloads
        .request()
        .await
        .ok_or_else(|| stopped(Stopped))?;
    match result.failure() {
        Some(failure) => Err(refuse(&failure)),
        None => Ok(result),
    }
}

pub(crate) fn reload_doc() -> Operation {
    Operation::new("reload", "Reload the configuration")
        .description("Has the effect of SIGHUP, and returns the result.")
        .optional_body::<EmptyBody>()
        .json::<api::Reload>(200, "The configuration has been reloaded.")
        .error(
            409,
            "A file is invalid, or a setting could not be applied. It keeps its previous value.",
        )
        .error(415, "The Content-Type is not application/json.")
}

/// Responds once the restart has been announced. The agent then stops and starts again.
pub(crate) async fn restart(
    State(app): State<App>,
    State(agent): State<Agent>,
    audit: Audit,
    JsonBody(EmptyBody {}): JsonBody<EmptyBody>,
) -> Result<Response, ApiError> {
    let refuse = |detail: &str| ApiError::new(StatusCode::CONFLICT, detail);
    audit.record_for_host("asked the agent to restart");
    // The answer is the report of the announcement, or the reason why the agent refuses to restart.
    let (reply, answer) = oneshot::channel();
    agent
        .restarts
        .send(reply)
        .await
        .map_err(|_| stopped(Stopped))?;
    let answer = answer.await.map_err(|_| stopped(Stopped))?;
    Ok(announced(&app, answer.map_err(|reason| refuse(&reason))?))
}

pub(crate) fn restart_doc() -> Operation {
    Operation::new(
        "restart",
        "Restart the agent and keep its services in discovery",
    )
    .description(
        "Announces the restart to all members, then executes the agent's binary again. The \
             agent is back when `/v1/self` shows a higher generation.",
    )
    .optional_body::<EmptyBody>()
    .json::<api::LeaveResult>(202, "The restart has been announced.")
    .error(
        409,
        "The agent could not return, for example because its settings are invalid.",
    )
    .error(415, "The Content-Type is not application/json.")
}

/// The response to a leave or a restart. It also counts this node's events that no other member has acknowledged (not
/// handed over), or only some have (partly handed over), because those may be lost.
fn announced(app: &App, report: LeaveReport) -> Response {
    let backlog = app.node.backlog();
    let answer = api::LeaveResult {
        acknowledged: report.acknowledged,
        expected: report.expected,
        events_not_handed_over: Some(backlog.not_handed_over()).filter(|&count| count > 0),
        events_partly_handed_over: Some(backlog.partly_handed_over()).filter(|&count| count > 0),
    };
    (StatusCode::ACCEPTED, Json(answer)).into_response()
}

pub(crate) fn check(addresses: &[String]) -> Result<(), ApiError> {
    let refuse = |detail: &str| Err(ApiError::new(StatusCode::BAD_REQUEST, detail));
    if addresses.is_empty() {
        return refuse("addresses is empty; expected at least one HOST[:PORT]");
    }
    if addresses.len() > ADDRESSES_MAX {
        return refuse("more than 64 addresses; a few are enough to join");
    }
    if addresses.iter().any(|address| address.trim().is_empty()) {
        return refuse("addresses contains an empty entry; expected HOST[:PORT]");
    }
    Ok(())
}

fn result(result: JoinResult, snapshot: &Snapshot) -> api::JoinResult {
    let (outcome, detail, members) = match result.outcome {
        Ok(JoinOutcome::Joined { members }) => ("joined", None, Some(members)),
        Ok(JoinOutcome::Itself) => (
            "itself",
            Some("this is the node's own address".into()),
            None,
        ),
        Ok(JoinOutcome::Refused(reason)) => ("refused", Some(refused(reason, snapshot)), None),
        Ok(JoinOutcome::Unreachable) => (
            "unreachable",
            Some("no response; check the address, the port and firewalls".into()),
            None,
        ),
        Err(error) => ("unresolvable", Some(error.to_string()), None),
    };
    api::JoinResult {
        address: result.address,
        outcome: outcome.into(),
        detail,
        members,
    }
}

/// Like [`refusal`], with both addresses in the case of a name conflict.
fn refused(reason: RefusalReason, snapshot: &Snapshot) -> String {
    let own = snapshot.members.iter().find(|member| member.local);
    let addresses = (
        own.and_then(|member| member.address),
        snapshot.node.rival.and_then(|rival| rival.address),
    );
    match (reason, addresses) {
        (RefusalReason::NameConflict, (Some(own), Some(other))) => {
            format!(
                "{}; the other node is at {other} and this one at {own}",
                refusal(reason)
            )
        }
        _ => refusal(reason).into(),
    }
}
