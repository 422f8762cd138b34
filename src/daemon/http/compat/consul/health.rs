//! `/v1/health`: instances and checks across the cluster.

use axum::http::StatusCode;
use serde_json::json;

use super::doc::{instances_doc, named_node_doc, sorted_doc};
use super::json::{CheckJson, HealthEntry};
use super::lookup::{Lookup, Reading};
use super::{Answer, Named};
use crate::daemon::catalog::{Instance, Topic, routable};
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::openapi::Operation;
use crate::daemon::http::problem::{Problem, withdrawn};
use crate::daemon::http::route::Route;
use crate::member::{Availability, Health, Status};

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
        // Clients drop entries themselves: some the critical ones, and some also those with a warning.
        for worst in [Health::Passing, Health::Warning] {
            let is_kept = |one: &Instance<'_>| {
                one.availability() == Availability::Available && one.check_health() <= worst
            };
            reading.refuse_if_withdrawn(|reading| {
                Ok(entries(reading, &name)?.iter().any(|(one, _)| is_kept(one)))
            })?;
        }
        reading.refuse_if_withdrawn(|reading| Ok(!entries(reading, &name)?.is_empty()))?;

        let entries = entries(reading, &name)?.into_iter();
        reading.list(
            output,
            entries
                .map(|(one, is_bypassed)| Ok(HealthEntry::new(reading.catalog, one, is_bypassed))),
        )
    });
    answer.await
}

/// The selected instances of the service `name`, each with whether it is suspect and others take its traffic.
fn entries<'a>(reading: &Reading<'a>, name: &str) -> Result<Vec<(Instance<'a>, bool)>, Problem> {
    let accepts = |one, is_bypassed| {
        reading
            .filter
            .accepts(&HealthEntry::new(reading.catalog, one, is_bypassed))
    };

    let mut instances = Vec::new();
    for one in reading.instances(name)? {
        if accepts(one, false)? {
            instances.push(one);
        }
    }
    if reading.query.passing {
        instances.retain(|one| one.check_health() == Health::Passing);
        instances = routable(instances);
    }

    // A bypassed instance has other checks, which must match the filter too.
    let has_alternative = instances
        .iter()
        .any(|one| one.availability() == Availability::Available);
    let mut entries = Vec::new();
    for one in instances {
        let is_bypassed = has_alternative && one.host.status == Status::Suspect;
        if !is_bypassed || accepts(one, true)? {
            entries.push((one, is_bypassed));
        }
    }
    Ok(entries)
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
        reading.refuse_if_host_withdrawn(&name)?;
        reading.select(output, |reading| {
            let host = reading.catalog.host(&name).into_iter();
            Ok(host.flat_map(|host| CheckJson::all(host, Health::Passing)))
        })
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
        reading.select(output, |reading| {
            let instances = reading.instances(&name)?.into_iter();
            Ok(instances.flat_map(CheckJson::own_or_inherited))
        })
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
        let least = state.parse().unwrap_or(Health::Passing);
        let is_wanted = |check: &CheckJson<'_>| state == "any" || state == check.status.as_str();

        // Clients such as Fabio derive the routes of all services from these checks.
        if least == Health::Passing && reading.catalog.has_withdrawn_last(Instance::is_usable) {
            return Err(withdrawn());
        }
        reading.select(output, |reading| {
            let hosts = reading.hosts()?.into_iter();
            let checks = hosts.flat_map(move |host| CheckJson::all(host, least));
            Ok(checks.filter(is_wanted))
        })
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
