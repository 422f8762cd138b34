//! `/v1/catalog`: nodes and services, whatever their health.
//!
//! A filter on `catalog/services` uses the selectors of `catalog/service`.
//!
//! A leaving agent *withdraws* its own instances. It still lists one if the service has no other, because its clients
//! keep their last answer while it is away.
//!
//! Except for `datacenters`, a read can be a *blocking query*, which waits until the result differs from the client's.
//! Each handler names the `Topic` whose changes can affect its result, and renders it from a `Reading`: the request's
//! parameters, applied to one view of the catalog.

use std::cell::OnceCell;

use axum::extract::State;
use serde_json::json;

use super::doc::{consul_doc, filtered_doc, instances_doc, named_node_doc, sorted_doc, with_tag};
use super::json::{CatalogServiceJson, NodeEntryJson, NodeJson, NodeServicesJson, ServiceJson};
use super::lookup::{Lookup, Reading, ServiceLookup, TaggedLookup, answer_now};
use super::{Answer, Named};
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::openapi::{Operation, strings};
use crate::daemon::http::route::Route;
use crate::daemon::http::state::App;
use crate::daemon::services::cluster_catalog::{Host, Instance, Topic, drop_replaced};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/catalog/datacenters", datacenters, datacenters_doc),
        Route::get("/v1/catalog/nodes", nodes, nodes_doc),
        Route::get("/v1/catalog/services", services, services_doc),
        Route::get("/v1/catalog/service/{*name}", service, service_doc),
        Route::get("/v1/catalog/node/{name}", node, node_doc),
        Route::get(
            "/v1/catalog/node-services/{name}",
            node_services,
            node_services_doc,
        ),
    ]
}

async fn datacenters(State(app): State<App>) -> Answer {
    answer_now(&app, &[&app.node.snapshot().cluster])
}

fn datacenters_doc() -> Operation {
    consul_doc("consulDatacenters", "list datacenters")
        .without_input()
        .response(200, "The cluster name.")
        .content(200, "application/json", strings())
}

async fn nodes(lookup: Lookup) -> Answer {
    let answer = lookup.answer(Topic::Hosts, |reading, output| {
        reading.select(output, |reading| {
            let catalog = reading.catalog;
            let hosts = reading.hosts()?.into_iter();
            Ok(hosts.map(move |host| NodeJson::new(catalog, host)))
        })
    });
    answer.await
}

fn nodes_doc() -> Operation {
    sorted_doc("consulNodes", "list nodes")
        .json_list::<NodeJson<'_>>(200, "The members that have not left.")
}

/// Lists the names and tags of services. The filter applies to each instance, in the format of [`service`]. Clients
/// such as APISIX watch this list to learn of any registration, so a change of a selected instance ends a blocking
/// query even if the list stays the same.
async fn services(lookup: TaggedLookup) -> Answer {
    let answer = lookup.answer(Topic::Definitions, |reading, output| {
        // The callback of `services` cannot fail, so the first error is kept here, and nothing is selected after it.
        let error = OnceCell::new();
        let is_selected = |&instance: &Instance<'_>| {
            let keeps = || -> Result<bool, ApiError> {
                let entry = CatalogServiceJson::new(reading.catalog, instance);
                Ok(reading.filter.accepts(&entry)? && reading.keeps_instance(instance)?)
            };
            error.get().is_none()
                && keeps().unwrap_or_else(|cause| {
                    error.get_or_init(|| cause);
                    false
                })
        };

        let services = reading.catalog.services(|instance| {
            let is_kept = is_selected(&instance);
            if is_kept {
                let identity = (
                    instance.host.member.name.as_str(),
                    instance.host.ip,
                    instance.indexed.id(),
                );
                // This writes nothing, but a change of these values ends a blocking query.
                output.depend_on((identity, instance.version(), instance.is_withdrawn()));
            }
            is_kept
        });
        error.into_inner().map_or(Ok(()), Err)?;

        // Clients conclude that a service which is not listed does not exist. That is in doubt if the list is empty, or
        // while restarting peers are missing. `vouch` then fails unless this node knows the whole cluster.
        let may_lack_services = services.is_empty() || reading.awaits_restarts;
        reading.vouch(may_lack_services)?;
        output.json(&services)
    });
    answer.await
}

fn services_doc() -> Operation {
    with_tag(filtered_doc("consulServices", "list services"))
        .response(200, "All services, healthy or not, with their tags.")
        .content(
            200,
            "application/json",
            json!({"type": "object", "additionalProperties": strings()}),
        )
}

async fn service(name: Named, lookup: ServiceLookup) -> Answer {
    let name = path_text(name)?;
    let answer = lookup.answer(Topic::service(&name), move |reading, output| {
        reading.select(output, |reading| {
            let catalog = reading.catalog;
            let mut instances = reading.candidates(&name)?;
            if reading.query.passing {
                // A suspect member's instance is offered only if there is no better one. The filter therefore applies
                // first, so that the instances which it excludes do not count as better.
                let mut matching = Vec::new();
                for instance in instances {
                    let entry = CatalogServiceJson::new(catalog, instance);
                    matching.extend(reading.filter.accepts(&entry)?.then_some(instance));
                }
                instances = reading.passing(matching);
            } else {
                // This removes the withdrawn instances, unless they are the last ones.
                drop_replaced(&mut instances);
            }
            Ok(instances
                .into_iter()
                .map(move |instance| CatalogServiceJson::new(catalog, instance)))
        })
    });
    answer.await
}

fn service_doc() -> Operation {
    instances_doc("consulService", "list a service's instances")
        .json_list::<CatalogServiceJson<'_>>(200, "The instances, by default healthy or not.")
}

async fn node(name: Named, lookup: TaggedLookup) -> Answer {
    let name = path_text(name)?;
    let answer = lookup.answer(Topic::host(&name), move |reading, output| {
        output.json(&NodeEntryJson::new(find_node(reading, &name)?))
    });
    answer.await
}

fn node_doc() -> Operation {
    with_tag(named_node_doc("consulNode", "get a node and its services"))
        .json_or_null::<NodeEntryJson<'_>>(200, "The node, or null if it is unknown.")
}

async fn node_services(name: Named, lookup: TaggedLookup) -> Answer {
    let name = path_text(name)?;
    let answer = lookup.answer(Topic::host(&name), move |reading, output| {
        output.json(&find_node(reading, &name)?)
    });
    answer.await
}

fn node_services_doc() -> Operation {
    with_tag(named_node_doc(
        "consulNodeServices",
        "list a node's services",
    ))
    .json::<NodeServicesJson<'_>>(200, "The node and its services.")
}

fn find_node<'a>(reading: &Reading<'a>, name: &str) -> Result<NodeServicesJson<'a>, ApiError> {
    reading.refuse_if_host_withdrawn(name)?;

    let host = reading.catalog.host(name);
    // `vouch` fails the request if this node's view is too incomplete to call the host absent or empty. A host whose
    // metadata has not arrived appears to have no services.
    let seems_absent_or_empty = host.is_none_or(|host| host.member.metadata.is_none());
    reading.vouch(seems_absent_or_empty)?;
    // A host that does not match `node-meta` is treated as unknown.
    let host = reading.hosts_among(host.into_iter())?.pop();

    let mut services = Vec::new();
    for instance in host.into_iter().flat_map(Host::instances) {
        if reading.keeps_instance(instance)? {
            services.push(ServiceJson::new(instance));
        }
    }
    let services = reading.filter.select(services);
    Ok(NodeServicesJson {
        node: host.map(|host| NodeJson::new(reading.catalog, host)),
        services: services.collect::<Result<_, _>>()?,
    })
}
