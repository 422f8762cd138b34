//! `DELETE /v1/services/{name}`: ends the outage of a service that is gone for good.
//!
//! Members report a service as down for a day if its last instance was failing when it disappeared. Each remembers that
//! by itself, so a query tells them all to *retire* it.

use std::time::Duration;

use axum::Json;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;

use crate::api;
use crate::daemon::diagnostics::history::Audit;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::routes::queries::refusal;
use crate::daemon::http::state::App;
use crate::daemon::services::cluster_catalog::retirement::{QUERY, RETIRED};
use crate::daemon::services::cluster_catalog::table::ServiceTable;
use crate::node::{Query, QueryOutcome};

/// How long the members have to answer.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn retire(
    State(app): State<App>,
    path: Result<Path<String>, PathRejection>,
    audit: Audit,
) -> Result<Json<api::Retirement>, ApiError> {
    let service = path_text(path)?;
    if let Some(instance) = ServiceTable::of(&app.view()).instances(&service).next() {
        let id = instance.indexed.id();
        let member = &instance.host.member.name;
        let detail = format!(
            "{service} still has the instance {id} on {member}; remove that there, or forget the \
             member if it is gone for good"
        );
        return Err(ApiError::new(StatusCode::CONFLICT, detail));
    }

    let request = Query::new(QUERY)
        .with_payload(service.clone())
        .with_timeout(TIMEOUT);
    let replies = app.node.query(request).await.map_err(refusal)?.all().await;

    let mut retired_by = 0;
    let mut silent = Vec::new();
    for reply in replies {
        match reply.outcome {
            QueryOutcome::Response(response) => retired_by += usize::from(response == RETIRED),
            // A node without an HTTP API lists no such services.
            QueryOutcome::NoHandler => {}
            _ => silent.push(reply.member.to_string()),
        }
    }

    if retired_by > 0 {
        audit.record_about(Some(&service), None, &format!("retired {service}"));
    }
    Ok(Json(api::Retirement {
        service,
        retired_by,
        silent,
    }))
}

pub(crate) fn retire_doc() -> Operation {
    Operation::new(
        "retireService",
        "Stop reporting a service without instances as down",
    )
    .description(
        "A service whose last instance was failing when it disappeared stays down for 24 \
             hours. This ends that on all running members. It is safe to repeat.",
    )
    .path("name", string(), "The service's name, ignoring case.")
    .json::<api::Retirement>(200, "The members were told.")
    .error(409, "The service still has instances.")
    .error(429, "This node has sent too many queries.")
    .error(503, "This node is not ready.")
}
