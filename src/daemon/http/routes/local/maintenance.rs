//! `/v1/maintenance`: planned downtime that is not treated as a failure.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use utoipa::ToSchema;

use super::metadata::describe;
use crate::api;
use crate::daemon::diagnostics::history::Audit;
use crate::daemon::http::agent::Agent;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::body::RequiredBody;
use crate::daemon::http::extract::values;
use crate::daemon::http::openapi::Operation;
use crate::member::MaintenanceWindow;
use crate::node::Expected;
use crate::protocol::MetadataChange;
use crate::util::value;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct MaintenanceBody {
    /// The duration, such as 60s or 2h. At most 24h.
    #[serde(rename = "for", deserialize_with = "values::text")]
    pub(crate) length: String,
    /// A note shown in the member table.
    #[serde(default)]
    #[schema(max_length = 256)]
    reason: String,
}

/// Starts or replaces a maintenance window.
pub(crate) async fn begin(
    State(app): State<Agent>,
    audit: Audit,
    RequiredBody(body): RequiredBody<MaintenanceBody>,
) -> Result<Response, ApiError> {
    let window = MaintenanceWindow {
        length: length(&body.length)?,
        reason: body.reason,
    };
    tracing::info!(length = ?window.length, reason = %window.reason, "maintenance requested over HTTP");
    let detail = format!(
        "began a maintenance window of {}: {}",
        body.length, window.reason
    );
    // The window is part of the metadata with which this node describes itself to the cluster.
    describe(
        &app,
        MetadataChange::BeginMaintenance(window),
        Expected::Any,
    )
    .await?;
    audit.record_for_host(detail.trim_end_matches(": "));
    // This fails only if the disk is full. The client must know, because a restart would then end the window.
    app.registry.save_window(&app.node).await?;

    let snapshot = app.node.snapshot();
    let own = snapshot.members.iter().find(|member| member.local);
    // Null only if the window has already ended.
    Ok(Json(own.and_then(api::Maintenance::new)).into_response())
}

pub(crate) fn begin_doc() -> Operation {
    Operation::new("beginMaintenance", "Start or replace a maintenance window")
        .description(
            "The window survives a restart of the agent. `POST /v1/leave` or a reboot ends it.",
        )
        .body::<MaintenanceBody>()
        .json_or_null::<api::Maintenance<'_>>(200, "The window, or null if it has already ended.")
}

/// Ends maintenance. Succeeds even if none is active.
pub(crate) async fn end(State(app): State<Agent>, audit: Audit) -> Result<Response, ApiError> {
    describe(&app, MetadataChange::EndMaintenance, Expected::Any).await?;
    audit.record_for_host("ended the maintenance window");
    // A failed save is reported and retried in the background. At worst, the window returns after a restart, which
    // keeps traffic away but sends none astray.
    let _ = app.registry.save_window(&app.node).await;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(crate) fn end_doc() -> Operation {
    Operation::new("endMaintenance", "End maintenance early")
        .response(204, "This node is not in maintenance.")
}

pub(crate) fn length(text: &str) -> Result<Duration, ApiError> {
    value::duration(text).map_err(|_| {
        let detail = format!(
            "invalid \"for\" value {text:?}: expected a duration with a unit, such as 60s, 5m or \
             2h"
        );
        ApiError::new(StatusCode::BAD_REQUEST, detail)
    })
}
