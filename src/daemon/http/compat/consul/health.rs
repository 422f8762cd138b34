//! `/v1/health`: instances and checks across the cluster.

use axum::http::StatusCode;
use serde_json::json;

use super::doc::{instances_doc, named_node_doc, sorted_doc};
use super::json::{CheckJson, HealthEntry};
use super::lookup::Lookup;
use super::{Answer, Named};
use crate::daemon::catalog::{Instance, Topic, routable};
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::openapi::Operation;
use crate::daemon::http::problem::Problem;
use crate::daemon::http::route::Route;
use crate::member::{Availability, Health};

/// No check is ever `unknown`, but Consul accepts the word.
const STATES: [&str; 5] = ["any", "passing", "warning", "critical", "unknown"];
const ISOLATED: &str = "The list is empty, but this node does not know the whole cluster.";

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/health/service/{*name}", service, service_doc),
        Route::get("/v1/health/node/{name}", node, node_doc),
        Route::get("/v1/health/checks/{*name}", checks, checks_doc),
        Route::get("/v1/health/state/{state}", state, state_doc),
    ]
}

async fn service(name: Named, lookup: Lookup) -> Answer {
    let name = path_text(name)?;
    let answer = lookup.answer(Topic::service(&name), move |reading, output| {
        let entry = |one| HealthEntry::new(reading.catalog, one);
        let mut instances = Vec::new();
        for one in reading.instances(&name)? {
            if reading.filter.accepts(&entry(one))? {
                instances.push(one);
            }
        }
        if reading.query.passing {
            instances.retain(|one| one.check_health() == Health::Passing);
            instances = routable(instances);
        }
        let is_available = |one: &Instance<'_>| one.availability() == Availability::Available;
        let has_alternative = instances.iter().any(is_available);
        let entries = instances.into_iter().map(entry);
        reading.list(
            output,
            entries.map(|entry| Ok(entry.bypassing_suspects(has_alternative))),
        )
    });
    answer.await
}

fn service_doc() -> Operation {
    instances_doc("consulHealthService", "list instances with their health")
        .flag(
            "passing",
            "Only instances whose checks all pass. Those on suspect members are included if \
             there are no others.",
        )
        .json_list::<HealthEntry<'_>>(200, "The instances.")
        .error(503, ISOLATED)
}

async fn node(name: Named, lookup: Lookup) -> Answer {
    let name = path_text(name)?;
    let answer = lookup.answer(Topic::host(&name), move |reading, output| {
        let host = reading.catalog.host(&name).into_iter();
        let checks = host.flat_map(|host| CheckJson::all(host, Health::Passing));
        reading.list(output, reading.filter.select(checks))
    });
    answer.await
}

fn node_doc() -> Operation {
    named_node_doc("consulHealthNode", "list a node's checks")
        .json_list::<CheckJson<'_>>(200, "The checks of the node and of its instances.")
}

async fn checks(name: Named, lookup: Lookup) -> Answer {
    let name = path_text(name)?;
    let answer = lookup.answer(Topic::service(&name), move |reading, output| {
        let instances = reading.instances(&name)?.into_iter();
        let checks = instances.flat_map(CheckJson::own_or_inherited);
        reading.list(output, reading.filter.select(checks))
    });
    answer.await
}

fn checks_doc() -> Operation {
    instances_doc("consulHealthChecks", "list a service's checks").json_list::<CheckJson<'_>>(
        200,
        "The checks of each instance, or of its node if it has none.",
    )
}

async fn state(state: Named, lookup: Lookup) -> Answer {
    let state = path_text(state)?.to_ascii_lowercase();
    if !STATES.contains(&state.as_str()) {
        let detail = format!("invalid state {state:?}: expected any, passing, warning or critical");
        return Err(Problem::new(StatusCode::BAD_REQUEST, detail));
    }
    let answer = lookup.answer(Topic::All, move |reading, output| {
        let hosts = reading.hosts()?;
        let least = state.parse().unwrap_or(Health::Passing);
        let checks = hosts
            .into_iter()
            .flat_map(|host| CheckJson::all(host, least));
        let checks = checks.filter(|check| state == "any" || state == check.status.as_str());
        reading.list(output, reading.filter.select(checks))
    });
    answer.await
}

fn state_doc() -> Operation {
    sorted_doc("consulHealthState", "list checks by state")
        .path(
            "state",
            json!({"type": "string", "enum": STATES}),
            "The state.",
        )
        .json_list::<CheckJson<'_>>(200, "The checks.")
        .error(503, ISOLATED)
}
