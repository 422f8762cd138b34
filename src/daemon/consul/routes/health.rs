//! `/v1/health`: instances and checks across the cluster.
//!
//! Instances have *tiers*, which rank the confidence that they run, and only the best tier gets traffic. With the
//! query parameter `passing`, the agent lists only the instances that should get it. Clients that omit `passing` choose
//! by the checks themselves, so an instance that should get no traffic is listed as *bypassed*, with a further critical
//! check.
//!
//! A leaving agent *withdraws* its own instances. It still lists one if the service has no better, because its clients
//! keep their last answer while it is away.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use axum::http::StatusCode;
use serde_json::json;

use super::doc::{instances_doc, named_node_doc, sorted_doc};
use super::json::{CheckJson, HealthEntry};
use super::lookup::{Lookup, Reading, ServiceLookup};
use super::{Answer, Named};
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::openapi::Operation;
use crate::daemon::http::route::Route;
use crate::daemon::services::cluster_catalog::{Instance, Property, Topic};
use crate::discovery::{Candidate, Policy, Reason, Verdict};
use crate::member::Health;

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

async fn service(name: Named, lookup: ServiceLookup) -> Answer {
    let name = path_text(name)?;
    let answer = lookup.answer(Topic::service(&name), move |reading, output| {
        let entries = entries(reading, &name)?.into_iter();
        reading.list(
            output,
            entries.map(|(instance, is_bypassed)| {
                Ok(HealthEntry::new(reading.catalog, instance, is_bypassed))
            }),
        )
    });
    answer.await
}

/// The selected instances of the service `name`, each with whether it is bypassed.
fn entries<'a>(reading: &Reading<'a>, name: &str) -> Result<Vec<(Instance<'a>, bool)>, ApiError> {
    let accepts = |instance, is_bypassed| {
        reading
            .filter
            .accepts(&HealthEntry::new(reading.catalog, instance, is_bypassed))
    };

    // Only the instances that match the filter compete for the traffic. The others are remembered too, because the
    // filter may match them once they are bypassed, as `Checks.Status == critical` would.
    let mut candidates = Vec::new();
    for instance in reading.candidates(name)? {
        let is_bypassed = false;
        candidates.push((instance, accepts(instance, is_bypassed)?));
    }
    let matching = candidates
        .iter()
        .filter_map(|&(instance, matches)| matches.then_some(instance));
    if reading.query.passing {
        let chosen = reading.passing(matching).into_iter();
        return Ok(chosen.map(|instance| (instance, false)).collect());
    }

    let decide = |only_passing| {
        // A node that has lost contact with all peers cannot tell whether their instances run. `accepts_hidden` keeps
        // offering them, because the alternatives are worse: an error would freeze all of Traefik's routes, and
        // critical entries would remove this route for longer than a network outage lasts.
        let policy = Policy {
            only_passing,
            accepts_hidden: true,
            ..Policy::default()
        };
        reading.catalog.decide(matching.clone(), policy)
    };
    // Here, instances with a warning compete too.
    let decision = decide(false);
    // Even in the best tier, an instance is avoided if its host's link is faulty, or if it is offered under a lock that
    // has a newer holder.
    let verdicts = decision.verdicts.iter();
    let avoided = verdicts.filter(|(_, verdict)| {
        matches!(
            verdict,
            Verdict::Withheld(Reason::FaultyLink | Reason::Superseded)
        )
    });
    let avoided = BTreeSet::from_iter(avoided.map(|(instance, _)| instance.key()));
    let best_passing = LazyCell::new(|| decide(true).tier);

    let mut entries = Vec::new();
    for &(instance, matches) in &candidates {
        // A passing withdrawn instance competes only with other passing ones. If an instance with a warning could
        // replace it, the clients that drop warnings would have no instance at all while this agent is away.
        let best_tier = if instance.is_withdrawn() && instance.check_health() == Health::Passing {
            *best_passing
        } else {
            decision.tier
        };
        // A greater tier is a worse one. Without a best tier, no instance is offered, so none can take the traffic.
        let is_bypassed = (best_tier.is_some() && instance.host.tier > best_tier)
            || avoided.contains(&instance.key());

        let is_listed = if is_bypassed {
            // A withdrawn instance is dropped once others take its traffic. Any other gains a check, so the filter must
            // see it again.
            !instance.is_withdrawn() && accepts(instance, true)?
        } else {
            matches
        };
        entries.extend(is_listed.then_some((instance, is_bypassed)));
    }
    Ok(entries)
}

fn service_doc() -> Operation {
    instances_doc("consulHealthService", "list instances with their health")
        .json_list::<HealthEntry<'_>>(200, "The instances.")
        .error(503, ISOLATED)
}

async fn node(name: Named, lookup: Lookup) -> Answer {
    let name = path_text(name)?;
    let answer = lookup.answer(Topic::host(&name), move |reading, output| {
        reading.refuse_if_host_withdrawn(&name)?;
        reading.select(output, |reading| {
            let host = reading
                .hosts_among(reading.catalog.host(&name).into_iter())?
                .into_iter();
            // Every instance is at least `Passing`, so none is left out.
            Ok(host.flat_map(|host| CheckJson::all(host, Health::Passing)))
        })
    });
    answer.await
}

fn node_doc() -> Operation {
    named_node_doc("consulHealthNode", "list a node's checks")
        .json_list::<CheckJson<'_>>(200, "The checks of the node and of its instances.")
}

async fn checks(name: Named, lookup: ServiceLookup) -> Answer {
    let name = path_text(name)?;
    let answer = lookup.answer(Topic::service(&name), move |reading, output| {
        reading.select(output, |reading| {
            let mut instances = reading.instances(&name)?;
            if reading.query.passing {
                instances = reading.passing(instances);
            }
            Ok(instances.into_iter().flat_map(CheckJson::own_or_inherited))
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
        return Err(ApiError::new(StatusCode::BAD_REQUEST, detail));
    }
    let answer = lookup.answer(Topic::All, move |reading, output| {
        // An instance that is healthier than the wanted state has no such check, and is skipped. `any` skips none.
        let least = state.parse().unwrap_or(Health::Passing);
        let is_wanted = |check: &CheckJson<'_>| state == "any" || state == check.status.as_str();

        reading.select(output, |reading| {
            // The index of unhealthy hosts spares the other states a scan of the whole catalog.
            let hosts = match state.as_str() {
                "any" | "passing" => reading.hosts()?,
                _ => reading.hosts_among(reading.catalog.hosts_with(Property::Unhealthy))?,
            };
            let checks = hosts
                .into_iter()
                .flat_map(move |host| CheckJson::all(host, least));

            // Clients such as Fabio derive their routes from these checks, and keep them while this agent is away. The
            // checks of withdrawn instances that are the last of their service therefore stay listed.
            let last = reading
                .catalog
                .last_withdrawn(|instance| reading.query.keeps(instance.host));
            let kept = last.into_iter().flat_map(CheckJson::of_instance);
            Ok(checks.chain(kept).filter(is_wanted))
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
