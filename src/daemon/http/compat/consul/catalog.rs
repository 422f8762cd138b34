//! `/v1/catalog`: nodes and services, whatever their health.

use std::cell::OnceCell;

use axum::extract::State;
use serde_json::json;

use super::doc::{consul_doc, filtered_doc, instances_doc, named_node_doc, sorted_doc};
use super::json::{CatalogServiceJson, NodeEntryJson, NodeJson, NodeServicesJson, ServiceJson};
use super::lookup::{Lookup, answer_now, encode};
use super::{Answer, Named};
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::openapi::{Operation, strings};
use crate::daemon::http::problem::Problem;
use crate::daemon::http::route::Route;
use crate::daemon::http::state::App;
use crate::daemon::services::Scope;
use crate::daemon::services::catalog::{Catalog, Host};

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
    let render = |catalog: Catalog<'_>| {
        let hosts = lookup.hosts(catalog).into_iter();
        encode(
            &lookup
                .query
                .select(hosts.map(|host| NodeJson::new(catalog, host)))?,
        )
    };
    lookup.answer(Scope::Hosts, render).await
}

fn nodes_doc() -> Operation {
    sorted_doc("consulNodes", "list nodes")
        .json_list::<NodeJson<'_>>(200, "The members that have not left.")
}

/// The filter applies to each instance, in the format of [`service`].
async fn services(lookup: Lookup) -> Answer {
    let render = |catalog: Catalog<'_>| {
        let error = OnceCell::new();
        let services = catalog.services(|one| {
            let accepted = lookup
                .query
                .accepts(|| CatalogServiceJson::new(catalog, one));
            lookup.query.keeps(one.host)
                && accepted.unwrap_or_else(|problem| {
                    error.get_or_init(|| problem);
                    false
                })
        });
        error.into_inner().map_or_else(|| encode(&services), Err)
    };
    lookup.answer(Scope::Definitions, render).await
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

async fn service(name: Named, lookup: Lookup) -> Answer {
    let name = path_text(name)?;
    let render = |catalog: Catalog<'_>| {
        let instances = lookup.instances(catalog, &name).into_iter();
        let entries = instances.map(|one| CatalogServiceJson::new(catalog, one));
        encode(&lookup.query.select(entries)?)
    };
    lookup.answer(Scope::service(&name), render).await
}

fn service_doc() -> Operation {
    instances_doc("consulService", "list a service's instances")
        .json_list::<CatalogServiceJson<'_>>(200, "All instances, healthy or not.")
}

async fn node(name: Named, lookup: Lookup) -> Answer {
    let name = path_text(name)?;
    let render =
        |catalog: Catalog<'_>| encode(&NodeEntryJson::new(find_node(&lookup, catalog, &name)?));
    lookup.answer(Scope::host(&name), render).await
}

fn node_doc() -> Operation {
    named_node_doc("consulNode", "get a node and its services")
        .json_or_null::<NodeEntryJson<'_>>(200, "The node, or null if it is unknown.")
}

async fn node_services(name: Named, lookup: Lookup) -> Answer {
    let name = path_text(name)?;
    lookup
        .answer(Scope::host(&name), |catalog| {
            encode(&find_node(&lookup, catalog, &name)?)
        })
        .await
}

fn node_services_doc() -> Operation {
    named_node_doc("consulNodeServices", "list a node's services")
        .json::<NodeServicesJson<'_>>(200, "The node and its services.")
}

fn find_node<'a>(
    lookup: &Lookup,
    catalog: Catalog<'a>,
    name: &str,
) -> Result<NodeServicesJson<'a>, Problem> {
    let host = catalog.host(name);
    let instances = host.into_iter().flat_map(Host::instances);
    Ok(NodeServicesJson {
        node: host.map(|host| NodeJson::new(catalog, host)),
        services: lookup.query.select(instances.map(ServiceJson::new))?,
    })
}
