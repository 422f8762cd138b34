//! The read-only discovery subset of Consul's HTTP API, including blocking queries.
//!
//! The cluster is the only datacenter. Members that have left appear only in `/v1/agent/members`.
//! Dead members remain, as critical, until they are forgotten.

mod json;
mod query;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde_json::json;

use self::json::{
    CatalogServiceJson, CheckJson, HealthEntry, MemberJson, NodeEntryJson, NodeJson, SelfJson,
};
pub(crate) use self::query::ConsulQuery;
use crate::daemon::catalog::{Catalog, Health, Instance};
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, headers, integer, string, strings};
use crate::daemon::http::problem::{Problem, isolated, too_many_blocked};
use crate::daemon::http::route::Route;
use crate::daemon::http::routes::health::not_ready;
use crate::daemon::http::state::App;
use crate::member::keyed_hash;
use crate::node::Snapshot;

/// Domain separator for the keyed hash.
const ANSWER_HASH_DOMAIN: u64 = 0x636f_6e73;

const INDEX: HeaderName = HeaderName::from_static("x-consul-index");
const KNOWN_LEADER: HeaderName = HeaderName::from_static("x-consul-knownleader");
const LAST_CONTACT: HeaderName = HeaderName::from_static("x-consul-lastcontact");

type Answer = Result<Response, Problem>;
type Encoded = Result<Vec<u8>, Problem>;
type Named = Result<Path<String>, PathRejection>;

pub(crate) fn routes() -> [Route; 11] {
    [
        Route::get("/v1/agent/self", agent_self, agent_self_doc),
        Route::get("/v1/agent/members", agent_members, agent_members_doc),
        Route::get("/v1/catalog/datacenters", datacenters, datacenters_doc),
        Route::get("/v1/catalog/nodes", nodes, nodes_doc),
        Route::get("/v1/catalog/services", services, services_doc),
        Route::get("/v1/catalog/service/{name}", service, service_doc),
        Route::get("/v1/catalog/node/{name}", node, node_doc),
        Route::get(
            "/v1/health/service/{name}",
            health_service,
            health_service_doc,
        ),
        Route::get("/v1/health/node/{name}", health_node, health_node_doc),
        Route::get("/v1/health/checks/{name}", health_checks, health_checks_doc),
        Route::get("/v1/health/state/{state}", health_state, health_state_doc),
    ]
}

/// `GET /v1/agent/self`.
async fn agent_self(State(app): State<App>) -> Answer {
    let snapshot = app.node.snapshot();
    Ok(respond(&snapshot, json(&SelfJson::new(&snapshot))?))
}

fn agent_self_doc() -> Operation {
    consul_doc("consulAgentSelf", "get this agent")
        .without_input()
        .json::<SelfJson<'_>>(200, "This agent.")
}

/// `GET /v1/agent/members`.
async fn agent_members(State(app): State<App>) -> Answer {
    let snapshot = app.node.snapshot();
    let members: Vec<_> = snapshot.members.iter().map(MemberJson::new).collect();
    Ok(respond(&snapshot, json(&members)?))
}

fn agent_members_doc() -> Operation {
    consul_doc("consulAgentMembers", "list members")
        .without_input()
        .json_list::<MemberJson<'_>>(200, "All members, including those that have left.")
}

/// `GET /v1/catalog/datacenters`.
async fn datacenters(State(app): State<App>) -> Answer {
    let snapshot = app.node.snapshot();
    Ok(respond(&snapshot, json(&[&snapshot.cluster])?))
}

fn datacenters_doc() -> Operation {
    consul_doc("consulDatacenters", "list datacenters")
        .without_input()
        .response(200, "The cluster name.")
        .content(200, "application/json", strings())
}

/// `GET /v1/catalog/nodes`.
async fn nodes(State(app): State<App>, query: Parameters) -> Answer {
    let request = ConsulQuery::of(&query, &app.node.snapshot())?;
    let view = |catalog: Catalog<'_>| {
        let mut hosts: Vec<_> = catalog.hosts().filter(|it| request.keeps(*it)).collect();
        request.sort_by_distance(catalog, &mut hosts, |host| *host);
        let node = |host| NodeJson::new(catalog, host);
        json(&hosts.into_iter().map(node).collect::<Vec<_>>())
    };
    answer(&app, &request, view).await
}

fn nodes_doc() -> Operation {
    sorted_doc("consulNodes", "list nodes")
        .json_list::<NodeJson<'_>>(200, "The members that have not left.")
}

/// `GET /v1/catalog/services`: names, and the tags of all instances of each.
async fn services(State(app): State<App>, query: Parameters) -> Answer {
    let request = ConsulQuery::of(&query, &app.node.snapshot())?;
    let view = |catalog: Catalog<'_>| json(&catalog.services(|host| request.keeps(host)));
    answer(&app, &request, view).await
}

fn services_doc() -> Operation {
    filtered_doc("consulServices", "list services")
        .response(200, "All services, healthy or not, with their tags.")
        .content(
            200,
            "application/json",
            json!({"type": "object", "additionalProperties": strings()}),
        )
}

/// `GET /v1/catalog/service/{name}`.
async fn service(State(app): State<App>, name: Named, query: Parameters) -> Answer {
    let (name, request) = (
        path_text(name)?,
        ConsulQuery::of(&query, &app.node.snapshot())?,
    );
    let view = |catalog: Catalog<'_>| {
        let entry = |one| CatalogServiceJson::new(catalog, one);
        json(
            &wanted(catalog, &name, &request)
                .into_iter()
                .map(entry)
                .collect::<Vec<_>>(),
        )
    };
    answer(&app, &request, view).await
}

fn service_doc() -> Operation {
    instances_doc("consulService", "list a service's instances")
        .json_list::<CatalogServiceJson<'_>>(200, "All instances, healthy or not.")
}

/// `GET /v1/catalog/node/{name}`: a node with its services; `null` for one that is not there.
async fn node(State(app): State<App>, name: Named, query: Parameters) -> Answer {
    let (name, request) = (
        path_text(name)?,
        ConsulQuery::of(&query, &app.node.snapshot())?,
    );
    let view = |catalog: Catalog<'_>| {
        let host = catalog.host(&name);
        json(&host.map(|host| NodeEntryJson::new(catalog, host)))
    };
    answer(&app, &request, view).await
}

fn node_doc() -> Operation {
    blocking_doc("consulNode", "get a node and its services")
        .path(
            "name",
            string(),
            "The member's name or full name, ignoring case.",
        )
        .json_or_null::<NodeEntryJson<'_>>(200, "The node, or null if it is unknown.")
}

/// `GET /v1/health/service/{name}`: instances with their nodes and checks.
async fn health_service(State(app): State<App>, name: Named, query: Parameters) -> Answer {
    let (name, request) = (
        path_text(name)?,
        ConsulQuery::of(&query, &app.node.snapshot())?,
    );
    let view = |catalog: Catalog<'_>| {
        let mut instances = wanted(catalog, &name, &request);
        let hidden = instances.iter().any(Instance::is_hidden_by_isolation);
        instances.retain(|one| !request.passing || one.is_healthy());
        if instances.is_empty() && hidden {
            return Err(isolated());
        }
        let entry = |one| HealthEntry::new(catalog, one);
        json(&instances.into_iter().map(entry).collect::<Vec<_>>())
    };
    answer(&app, &request, view).await
}

fn health_service_doc() -> Operation {
    instances_doc("consulHealthService", "list instances with their health")
        .flag("passing", "Only instances whose checks all pass.")
        .json_list::<HealthEntry<'_>>(200, "The instances.")
        .error(
            503,
            "The list would be empty only because this node is isolated.",
        )
}

/// `GET /v1/health/node/{name}`: the checks of a node.
async fn health_node(State(app): State<App>, name: Named, query: Parameters) -> Answer {
    let (name, request) = (
        path_text(name)?,
        ConsulQuery::of(&query, &app.node.snapshot())?,
    );
    let view = |catalog: Catalog<'_>| {
        let checks = catalog.host(&name).map(CheckJson::of_host);
        json(&checks.unwrap_or_default())
    };
    answer(&app, &request, view).await
}

fn health_node_doc() -> Operation {
    blocking_doc("consulHealthNode", "list a node's checks")
        .path(
            "name",
            string(),
            "The member's name or full name, ignoring case.",
        )
        .json_list::<CheckJson<'_>>(200, "The checks.")
}

/// `GET /v1/health/checks/{name}`: the checks of the nodes that offer a service.
async fn health_checks(State(app): State<App>, name: Named, query: Parameters) -> Answer {
    let (name, request) = (
        path_text(name)?,
        ConsulQuery::of(&query, &app.node.snapshot())?,
    );
    let view = |catalog: Catalog<'_>| {
        let instances = wanted(catalog, &name, &request);
        let checks: Vec<_> = instances
            .into_iter()
            .flat_map(CheckJson::of_instance)
            .collect();
        json(&checks)
    };
    answer(&app, &request, view).await
}

fn health_checks_doc() -> Operation {
    instances_doc("consulHealthChecks", "list a service's checks")
        .json_list::<CheckJson<'_>>(200, "The checks of the nodes that offer it.")
}

/// `GET /v1/health/state/{state}`: the checks of all nodes that are in this state, or in any.
async fn health_state(State(app): State<App>, state: Named, query: Parameters) -> Answer {
    let state = state_of(&path_text(state)?.to_ascii_lowercase())?;
    let request = ConsulQuery::of(&query, &app.node.snapshot())?;
    let view = |catalog: Catalog<'_>| {
        let mut hosts: Vec<_> = catalog.hosts().filter(|it| request.keeps(*it)).collect();
        request.sort_by_distance(catalog, &mut hosts, |host| *host);
        let hidden = hosts.iter().any(|host| host.member.isolated_verdict);
        let mut checks: Vec<_> = hosts.into_iter().flat_map(CheckJson::of_host).collect();
        checks.retain(|check| state.is_none_or(|state| check.status == state.as_str()));
        if checks.is_empty() && hidden && state == Some(Health::Passing) {
            return Err(isolated());
        }
        json(&checks)
    };
    answer(&app, &request, view).await
}

fn health_state_doc() -> Operation {
    sorted_doc("consulHealthState", "list checks by state")
        .path(
            "state",
            json!({"type": "string", "enum": ["any", "passing", "warning", "critical"]}),
            "The state.",
        )
        .json_list::<CheckJson<'_>>(200, "The checks.")
        .error(
            503,
            "The list would be empty only because this node is isolated.",
        )
}

fn consul_doc(id: &'static str, summary: &str) -> Operation {
    Operation::new(id, &format!("Consul API: {summary}")).header(&[200], headers::CONSUL_INDEX)
}

fn blocking_doc(id: &'static str, summary: &str) -> Operation {
    consul_doc(id, summary)
        .description(
            "Ignores stale, consistent, cached, token and unknown parameters. Rejects \
                      filter, and non-default values of ns, partition and peer.",
        )
        .query(
            "index",
            integer(0),
            "If this is the current X-Consul-Index, block until the response changes.",
        )
        .query(
            "wait",
            json!({"type": "string", "default": "5m"}),
            "The longest time to block, capped at 10m, plus up to 1/16 of jitter. The current \
             state is then returned.",
        )
        .query("dc", string(), "The cluster name, ignoring case.")
        .error(500, "The datacenter is unknown.")
        .error(
            503,
            "This node is not ready, or there are too many blocking queries.",
        )
}

fn filtered_doc(id: &'static str, summary: &str) -> Operation {
    blocking_doc(id, summary).query(
        "node-meta",
        strings(),
        "Only members with this tag: KEY=VALUE or KEY:VALUE. Repeat to require several.",
    )
}

fn sorted_doc(id: &'static str, summary: &str) -> Operation {
    filtered_doc(id, summary).query(
        "near",
        string(),
        "`_agent` or this node's name sorts by round-trip time. Other names have no effect.",
    )
}

fn instances_doc(id: &'static str, summary: &str) -> Operation {
    sorted_doc(id, summary)
        .path("name", string(), "The service name, ignoring case.")
        .query(
            "tag",
            strings(),
            "Only instances with this tag, ignoring case: KEY=VALUE, KEY:VALUE, or KEY for an \
             empty value. Repeat to require several.",
        )
}

/// Parses a check state. `any` is `None`.
fn state_of(word: &str) -> Result<Option<Health>, Problem> {
    if word == "any" {
        return Ok(None);
    }
    let state = Health::ALL.into_iter().find(|state| state.as_str() == word);
    let unknown = || {
        let detail = format!("invalid state {word:?}: expected any, passing, warning or critical");
        Problem::new(StatusCode::BAD_REQUEST, detail)
    };
    state.map(Some).ok_or_else(unknown)
}

/// The instances of `name`, filtered and sorted as requested.
fn wanted<'a>(catalog: Catalog<'a>, name: &str, request: &ConsulQuery) -> Vec<Instance<'a>> {
    let kept = |one: &Instance<'_>| request.keeps(one.host) && request.keeps_service(one.service);
    let mut instances: Vec<_> = catalog.instances(name).filter(kept).collect();
    request.sort_by_distance(catalog, &mut instances, |one| one.host);
    instances
}

/// Responds with the output of `view`. If the client has the current index, first blocks until that
/// output changes or the wait elapses.
///
/// Any other index, including a higher one from another node, returns immediately.
async fn answer(app: &App, request: &ConsulQuery, view: impl Fn(Catalog<'_>) -> Encoded) -> Answer {
    let snapshot = app.node.snapshot();
    let body = of_catalog(&snapshot, &view)?;
    if request.after == 0 || request.after != snapshot.index {
        return Ok(respond(&snapshot, body));
    }
    let _permit = app
        .blocked
        .try_acquire()
        .map_err(|_| too_many_blocked("index"))?;
    let held = Baseline {
        index: snapshot.index,
        hash: hash(&body),
    };
    // Free the snapshot and body before a long wait.
    drop((snapshot, body));
    tokio::select! {
        () = changed(app, held, &view) => {}
        () = tokio::time::sleep(request.timeout()) => {}
        () = app.stopping() => {}
    }
    let snapshot = app.node.snapshot();
    let body = of_catalog(&snapshot, &view)?;
    Ok(respond(&snapshot, body))
}

/// The response that a blocked client already has.
struct Baseline {
    index: u64,
    hash: u64,
}

/// Completes when the view changes or becomes an error.
async fn changed(app: &App, held: Baseline, view: &impl Fn(Catalog<'_>) -> Encoded) {
    let mut changes = app.node.changes();
    let mut last_index = held.index;
    loop {
        let snapshot = app.node.snapshot();
        if snapshot.index != last_index {
            last_index = snapshot.index;
            let body = of_catalog(&snapshot, view);
            if body.map_or(true, |body| hash(&body) != held.hash) {
                return;
            }
        }
        drop(snapshot);
        if changes.changed().await.is_err() {
            return;
        }
    }
}

fn hash(body: &[u8]) -> u64 {
    keyed_hash(ANSWER_HASH_DOMAIN, body)
}

fn of_catalog(snapshot: &Snapshot, view: &impl Fn(Catalog<'_>) -> Encoded) -> Encoded {
    let catalog = Catalog::of(snapshot).ok_or_else(|| not_ready(snapshot))?;
    view(catalog)
}

fn json(value: &impl Serialize) -> Encoded {
    Ok(serde_json::to_vec(value)?)
}

fn respond(snapshot: &Snapshot, body: Vec<u8>) -> Response {
    let head = [
        (
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/json"),
        ),
        (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
        // Clients treat 0 as "no index".
        (INDEX, HeaderValue::from(snapshot.index.max(1))),
        (KNOWN_LEADER, HeaderValue::from_static("true")),
        (LAST_CONTACT, HeaderValue::from_static("0")),
    ];
    (head, body).into_response()
}
