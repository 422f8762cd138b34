//! `/v1/coordinate`: network coordinates, from which clients estimate round-trip times.
//!
//! A *blocking query* waits until the result differs from the client's. A change of coordinates never ends one.

use axum::http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

use super::doc::{named_node_doc, sorted_doc};
use super::lookup::{Lookup, Reading};
use super::{Answer, Named};
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::openapi::Operation;
use crate::daemon::http::render::Output;
use crate::daemon::http::route::Route;
use crate::daemon::services::cluster_catalog::{Host, Topic};
use crate::json::schema;

/// The number of dimensions that Consul's clients expect. Zero padding changes no distance.
const DIMENSIONS: usize = 8;

/// A node's network coordinate.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulNodeCoordinate)]
struct EntryJson<'a> {
    node: &'a str,
    #[schema(value_type = schema::AlwaysEmpty)]
    segment: &'static str,
    coord: CoordinateJson,
}

/// A Vivaldi coordinate, in seconds.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulCoordinate)]
struct CoordinateJson {
    vec: Vec<f64>,
    error: f64,
    adjustment: f64,
    height: f64,
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/coordinate/nodes", nodes, nodes_doc),
        Route::get("/v1/coordinate/node/{name}", node, node_doc),
    ]
}

async fn nodes(lookup: Lookup) -> Answer {
    let render = |reading: &Reading<'_>, output: &mut Output<'_>| {
        let hosts = reading.hosts()?.into_iter();
        let entries = hosts.filter_map(|host| entry(reading, host));
        output.list(reading.filter.select(entries))
    };
    // A blocking query watches only the names, because coordinates drift all the time.
    let names = |reading: &Reading<'_>, output: &mut Output<'_>| {
        let hosts = reading.hosts()?.into_iter();
        output.list(hosts.map(|host| Ok(host.member.name.as_str())))
    };
    lookup
        .answer_with_coordinates(Topic::Hosts, names, render)
        .await
}

fn nodes_doc() -> Operation {
    sorted_doc("consulCoordinates", "list network coordinates")
        .json_list::<EntryJson<'_>>(200, "The members whose coordinates are known.")
}

async fn node(name: Named, lookup: Lookup) -> Answer {
    let name = path_text(name)?;
    let render = move |reading: &Reading<'_>, output: &mut Output<'_>| {
        reading.refuse_if_host_withdrawn(&name)?;
        let host = reading.catalog.host(&name).ok_or_else(|| {
            let detail = format!("unknown node {name:?}; GET /v1/catalog/nodes lists the nodes");
            ApiError::new(StatusCode::NOT_FOUND, detail)
        })?;
        // The list is empty if the host does not match `node-meta`.
        let host = reading.hosts_among([host].into_iter())?.pop();
        output.list(
            reading
                .filter
                .select(host.and_then(|host| entry(reading, host))),
        )
    };
    // A blocking query watches the same rendering, but runs it without coordinates, so their drift does not show.
    let watched = render.clone();
    lookup
        .answer_with_coordinates(Topic::Hosts, watched, render)
        .await
}

fn node_doc() -> Operation {
    named_node_doc("consulCoordinate", "get a node's network coordinate")
        .json_list::<EntryJson<'_>>(200, "The coordinate, if it is known.")
        .error(404, "The node is unknown.")
}

fn entry<'a>(reading: &Reading<'_>, host: Host<'a>) -> Option<EntryJson<'a>> {
    let coordinate = reading.coordinates?.get(&host.member.name)?;
    let mut vec = coordinate.vector().to_vec();
    vec.resize(DIMENSIONS, 0.0);
    Some(EntryJson {
        node: host.member.name.as_str(),
        segment: "",
        coord: CoordinateJson {
            vec,
            error: coordinate.error(),
            // Consul adds this term to its estimates. rumord's coordinates have none.
            adjustment: 0.0,
            height: coordinate.height(),
        },
    })
}
