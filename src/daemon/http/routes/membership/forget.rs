//! `DELETE /v1/members/{name}`: removes a member from the whole cluster.
//!
//! A removal has up to two stages. While it is *asking*, this node probes a member that may still be running. While it
//! is *spreading*, the member is gone here, and `known` of the `alive` members are known to have removed it too.

use axum::Json;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use super::members::unknown;
use crate::api;
use crate::daemon::diagnostics::history::Audit;
use crate::daemon::http::error::{ApiError, stopped};
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::state::App;
use crate::json::millis;
use crate::member::NodeName;
use crate::protocol::Forgetting;

/// Starts removing a member, or reports the progress.
pub(crate) async fn forget(
    State(app): State<App>,
    path: Result<Path<String>, PathRejection>,
    audit: Audit,
    query: Parameters,
) -> Result<Response, ApiError> {
    let force = query.flag("force")?;
    let (_, result) = remove(&app, &audit, &path_text(path)?, force).await?;
    Ok((StatusCode::ACCEPTED, Json(result?)).into_response())
}

/// Asks the node to forget the member with the `given` name. Returns the node's answer, and the response or refusal
/// that describes it. Consul's `force-leave` route needs both, because it treats some refusals as success.
pub(crate) async fn remove(
    app: &App,
    audit: &Audit,
    given: &str,
    force: bool,
) -> Result<(Forgetting, Result<api::Forgetting, ApiError>), ApiError> {
    let unknown = || unknown(given, &app.node.snapshot());
    let name = NodeName::shorten(given).map_err(|_| unknown())?;
    let was_listed = app.node.snapshot().member(name.as_str()).is_some();

    let outcome = if force {
        app.node.force_forget(name.clone()).await
    } else {
        app.node.forget(name.clone()).await
    };
    let progress = outcome.map_err(stopped)?;
    let Some(answer) = answer(name.as_str(), progress) else {
        let refused = refuse(name.as_str(), progress);
        return Ok((progress, Err(refused.unwrap_or_else(unknown))));
    };

    // Clients repeat the request to see the progress. Those repetitions are not recorded once the member is gone.
    if was_listed {
        let detail = format!(
            "asked to forget {name}{}",
            if force { " by force" } else { "" }
        );
        audit.record_about(None, Some(name), &detail);
    }
    Ok((progress, Ok(answer)))
}

pub(crate) fn forget_doc() -> Operation {
    Operation::new("forgetMember", "Remove a member from the whole cluster")
        .description(
            "A member that is dead or has left is removed immediately. Any other member \
                      is probed first and removed only if it does not answer. Repeat the request \
                      on any node to see the progress. A removed member that is still running \
                      returns by itself, with a new generation.",
        )
        .path(
            "name",
            string(),
            "The member's name or full name, ignoring case.",
        )
        .flag(
            "force",
            "Do not wait for the probe. This also works on an isolated node.",
        )
        .json::<api::Forgetting>(202, "The progress of the removal.")
        .error(404, "No member has this name.")
        .error(409, "The member is running, so it was not removed.")
        .error(503, "This node is isolated, busy or not ready.")
}

/// The response for a removal that is under way, or `None` if there is no such removal.
fn answer(name: &str, progress: Forgetting) -> Option<api::Forgetting> {
    let base = api::Forgetting {
        name: name.into(),
        state: "spreading".into(),
        known: None,
        alive: None,
        complete: None,
        answer_within_ms: None,
    };
    match progress {
        Forgetting::Spreading { known, alive } => Some(api::Forgetting {
            known: Some(known),
            alive: Some(alive),
            complete: Some(known >= alive),
            ..base
        }),
        Forgetting::Asking { left } => Some(api::Forgetting {
            state: "asking".into(),
            answer_within_ms: Some(millis(left)),
            ..base
        }),
        _ => None,
    }
}

/// The error for a refused removal. `None` if the member is unknown, or if the removal is under way.
fn refuse(name: &str, progress: Forgetting) -> Option<ApiError> {
    let (status, detail) = match progress {
        Forgetting::Itself => (
            StatusCode::BAD_REQUEST,
            format!("{name} is this node itself; use POST /v1/leave (rumord leave) instead"),
        ),
        Forgetting::Refused { ago } => {
            let detail = format!(
                "{name} is still running: it answered a probe {} s ago; stop it or run rumord \
                 leave on it first",
                ago.as_secs()
            );
            return Some(ApiError::new(StatusCode::CONFLICT, detail).with_state("refused"));
        }
        Forgetting::NotReady => (
            StatusCode::SERVICE_UNAVAILABLE,
            "this node is not part of the cluster; see /readyz?verbose".into(),
        ),
        Forgetting::Isolated => (
            StatusCode::SERVICE_UNAVAILABLE,
            format!(
                "this node has no contact with any other member and cannot tell whether {name} \
                 is running behind a partition; send the request to a connected member, or use rumord forget \
                 --force (?force=true) or consul force-leave -prune if it is gone for good"
            ),
        ),
        Forgetting::Busy => (
            StatusCode::SERVICE_UNAVAILABLE,
            "too many members are being forgotten at once; retry in a few seconds".into(),
        ),
        Forgetting::Unknown | Forgetting::Asking { .. } | Forgetting::Spreading { .. } => {
            return None;
        }
    };
    Some(ApiError::new(status, detail))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_refusal_states_cause_and_remedy() {
        let ago = Duration::from_secs(1);
        for (progress, status, words) in [
            (
                Forgetting::Refused { ago },
                409,
                "it answered a probe 1 s ago",
            ),
            (Forgetting::Busy, 503, "retry"),
            (
                Forgetting::Isolated,
                503,
                "cannot tell whether n2 is running",
            ),
        ] {
            let response = refuse("n2", progress).expect("a refusal").into_response();
            assert_eq!(response.status(), status);
            let body = axum::body::to_bytes(response.into_body(), usize::MAX).await;
            let body = String::from_utf8(body.unwrap().into()).unwrap();
            assert!(body.contains(words), "{body}");
        }
    }
}
