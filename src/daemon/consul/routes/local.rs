//! `/v1/agent`: reads of this node's instances and checks. They work before the node has joined.
//!
//! `ConsulQuery::local` takes the names of the selecting parameters that a route applies, and refuses the others. Some
//! routes call it only for that refusal. `answer_with` renders a response off the runtime, in the queue that its `Lane`
//! names.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use serde::Serialize;
use utoipa::ToSchema;

use super::doc::{consul_doc, filterable_doc};
use super::json::{CheckJson, LocalServiceJson, MAINTENANCE};
use super::lookup::{answer_now, answer_with};
use super::{Answer, ConsulQuery, Named};
use crate::daemon::http::agent::Agent;
use crate::daemon::http::budgets::work::Lane;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::middleware::scope::LocalChecks;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::route::Route;
use crate::daemon::services::local_registry::RegistryError;
use crate::member::{Health, ServiceInstance, ServiceSet, keyed_hash};
use crate::node::Snapshot;

/// The responses of the local health routes. The codes are Consul's, including 429 for a warning.
const HEALTH_RESPONSES: [(u16, &str); 3] = [
    (200, "All checks pass."),
    (429, "A check warns."),
    (503, "A check is critical, or maintenance is on."),
];

/// Keeps the content hash apart from other uses of `keyed_hash`. It is "cons" in ASCII.
const CONTENT_HASH_DOMAIN: u64 = 0x636f_6e73;

/// Instances by ID.
#[derive(Serialize, ToSchema)]
#[schema(as = ConsulLocalServices)]
struct ServicesJson<'a>(BTreeMap<&'a str, LocalServiceJson<'a>>);

/// Checks by ID.
#[derive(Serialize, ToSchema)]
#[schema(as = ConsulLocalChecks)]
struct ChecksJson<'a>(BTreeMap<&'a str, CheckJson<'a>>);

/// An instance with a hash of its definition.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulHashedService)]
struct HashedServiceJson<'a> {
    #[serde(flatten)]
    service: LocalServiceJson<'a>,
    content_hash: String,
}

/// An instance with its own checks and those of the node.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulLocalHealth)]
struct HealthJson<'a> {
    /// `maintenance`, or else the worst state of the checks.
    aggregated_status: &'static str,
    service: LocalServiceJson<'a>,
    checks: Vec<CheckJson<'a>>,
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/agent/services", services, services_doc),
        Route::get("/v1/agent/checks", checks, checks_doc),
        Route::get("/v1/agent/service/{*id}", service, service_doc),
        Route::get(
            "/v1/agent/health/service/id/{*id}",
            health_by_id,
            health_by_id_doc,
        ),
        Route::get(
            "/v1/agent/health/service/name/{*name}",
            health_by_name,
            health_by_name_doc,
        ),
    ]
}

async fn services(State(app): State<Agent>, query: Parameters) -> Answer {
    let query = ConsulQuery::local(&query, &["filter"])?;
    let local = app.registry.local().await?;
    let answer = answer_with(&app, query.lane(), move |output| {
        let filter = query.selector(output.meter)?;
        let services = local.instances().iter().map(LocalServiceJson::new);
        let services = filter
            .select(services)
            .map(|selected| selected.map(|service| (service.id, service)));
        output.json(&ServicesJson(services.collect::<Result<_, _>>()?))
    });
    answer.await
}

fn services_doc() -> Operation {
    filterable_doc("consulAgentServices", "list this node's instances")
        .json::<ServicesJson<'_>>(200, "The instances.")
}

async fn checks(
    State(app): State<Agent>,
    LocalChecks(local): LocalChecks,
    query: Parameters,
) -> Answer {
    let query = ConsulQuery::local(&query, &["filter"])?;
    let snapshot = app.node.snapshot();
    let answer = answer_with(&app, query.lane(), move |output| {
        let filter = query.selector(output.meter)?;
        let checks = CheckJson::local(&snapshot, local.node_checks(), local.instances());
        let checks = filter
            .select(checks)
            .map(|selected| selected.map(|check| (check.check_id, check)));
        output.json(&ChecksJson(checks.collect::<Result<_, _>>()?))
    });
    answer.await
}

fn checks_doc() -> Operation {
    filterable_doc("consulAgentChecks", "list this node's checks")
        .json::<ChecksJson<'_>>(200, "The checks, with the output of their latest run.")
}

async fn service(State(app): State<Agent>, id: Named, query: Parameters) -> Answer {
    ConsulQuery::local(&query, &[])?;
    let set = app.registry.local().await?;
    let service = LocalServiceJson::new(find(&set, &path_text(id)?)?);
    let hash = keyed_hash(CONTENT_HASH_DOMAIN, &serde_json::to_vec(&service)?);
    let content_hash = format!("{hash:016x}");
    answer_now(
        &app,
        &HashedServiceJson {
            service,
            content_hash,
        },
    )
}

fn service_doc() -> Operation {
    consul_doc("consulAgentService", "get one of this node's instances")
        .path("id", string(), "The instance's ID.")
        .json::<HashedServiceJson<'_>>(200, "The instance.")
        .error(404, "There is no such instance.")
}

async fn health_by_id(
    State(app): State<Agent>,
    LocalChecks(local): LocalChecks,
    id: Named,
    query: Parameters,
    headers: HeaderMap,
) -> Answer {
    // `passing` is accepted but changes nothing, because only a passing instance has the status 200 anyway.
    ConsulQuery::local(&query, &["passing"])?;
    let id = path_text(id)?;
    let snapshot = app.node.snapshot();
    let (code, status) = aggregate(&health(&snapshot, &local, find(&local, &id)?).checks);
    if wants_text(&query, &headers) {
        return Ok((code, status).into_response());
    }
    let answer = answer_with(&app, Lane::Plain, move |output| {
        output.json(&health(&snapshot, &local, find(&local, &id)?))
    });
    Ok((code, answer.await?).into_response())
}

fn health_by_id_doc() -> Operation {
    let doc = consul_doc("consulAgentHealthById", "get a local instance's health");
    health_doc(doc, Operation::json::<HealthJson<'_>>).path("id", string(), "The instance's ID.")
}

async fn health_by_name(
    State(app): State<Agent>,
    LocalChecks(local): LocalChecks,
    name: Named,
    query: Parameters,
    headers: HeaderMap,
) -> Answer {
    ConsulQuery::local(&query, &["passing"])?;
    let name = path_text(name)?;
    let snapshot = app.node.snapshot();
    let instances = local.instances().iter();
    let instances: Vec<_> = instances
        .filter(|instance| instance.is_named(&name))
        .cloned()
        .collect();
    if instances.is_empty() {
        return Err(RegistryError::UnknownService(name).into());
    }
    let node_checks = local.node_checks();
    let (code, status) = aggregate(&CheckJson::local(&snapshot, node_checks, &instances));
    if wants_text(&query, &headers) {
        return Ok((code, status).into_response());
    }
    let answer = answer_with(&app, Lane::Plain, move |output| {
        let entry = |instance| Ok(health(&snapshot, &local, instance));
        output.list(instances.iter().map(entry))
    });
    Ok((code, answer.await?).into_response())
}

fn health_by_name_doc() -> Operation {
    let doc = consul_doc("consulAgentHealthByName", "get a local service's health");
    health_doc(doc, Operation::json_list::<HealthJson<'_>>).path(
        "name",
        string(),
        "The service name.",
    )
}

fn health_doc(mut doc: Operation, json: fn(Operation, u16, &str) -> Operation) -> Operation {
    for (code, text) in HEALTH_RESPONSES {
        doc = json(doc, code, text).content(code, "text/plain", string());
    }
    doc.query(
        "format",
        string(),
        "`text` returns only the aggregated status.",
    )
    .error(404, "There is no such instance.")
}

fn find<'a>(set: &'a ServiceSet, id: &str) -> Result<&'a ServiceInstance, ApiError> {
    let unknown = || RegistryError::UnknownService(id.to_owned());
    Ok(set.instance(id).ok_or_else(unknown)?)
}

fn health<'a>(
    snapshot: &'a Snapshot,
    set: &'a ServiceSet,
    instance: &'a ServiceInstance,
) -> HealthJson<'a> {
    let checks = CheckJson::local(snapshot, set.node_checks(), std::slice::from_ref(instance));
    HealthJson {
        aggregated_status: aggregate(&checks).1,
        service: LocalServiceJson::new(instance),
        checks,
    }
}

/// The response code and the aggregated status for `checks`.
fn aggregate<'a>(
    checks: impl IntoIterator<Item = &'a CheckJson<'a>>,
) -> (StatusCode, &'static str) {
    let states = checks
        .into_iter()
        .map(|check| (check.r#type == MAINTENANCE, check.status));
    // The pairs sort maintenance above every status. A maintenance check is critical, so it also gives the right code.
    let (in_maintenance, worst) = states.max().unwrap_or((false, Health::Passing));
    let code = match worst {
        Health::Passing => StatusCode::OK,
        Health::Warning => StatusCode::TOO_MANY_REQUESTS,
        Health::Critical => StatusCode::SERVICE_UNAVAILABLE,
    };
    (
        code,
        if in_maintenance {
            MAINTENANCE
        } else {
            worst.as_str()
        },
    )
}

fn wants_text(query: &Parameters, headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT);
    query.all("format").any(|format| format == "text")
        || accept.is_some_and(|accept| accept.as_bytes().starts_with(b"text/plain"))
}
