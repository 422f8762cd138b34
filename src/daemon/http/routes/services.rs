//! `GET /v1/services`: the service instances of the cluster, with their health.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

use super::members::INDEX_HEADER;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, headers, string, strings};
use crate::daemon::http::problem::Problem;
use crate::daemon::http::state::App;
use crate::daemon::http::table::filter::Filter;
use crate::daemon::json::schema;
use crate::daemon::services::catalog::{Catalog, Instance, routable};
use crate::member::{Check, Health, Tags};

#[derive(Serialize, ToSchema)]
#[schema(as = ServiceInstances)]
struct InstancesJson<'a> {
    /// The index of the member table.
    index: u64,
    /// False while this node may not know the whole cluster.
    complete: bool,
    /// Sorted by service, member and ID.
    instances: Vec<InstanceJson<'a>>,
}

/// One instance of a service.
#[derive(Serialize, ToSchema)]
#[schema(as = ServiceInstance)]
struct InstanceJson<'a> {
    service: &'a str,
    id: &'a str,
    member: &'a str,
    /// An IP address or host name.
    address: String,
    /// 0 if the service has no port.
    port: u16,
    /// The weight for the current health.
    weight: u16,
    tags: &'a [String],
    #[schema(value_type = schema::Tags)]
    meta: &'a Tags,
    /// The worst state of the checks and the member.
    health: Health,
    /// The cause of a state other than passing.
    reason: String,
    /// Whether discovery sends traffic to the instance.
    routable: bool,
    /// The instance's checks, then its member's node checks.
    checks: Vec<CheckJson<'a>>,
}

/// The state of a health check.
#[derive(Serialize, ToSchema)]
#[schema(as = CheckState)]
pub(super) struct CheckJson<'a> {
    id: &'a str,
    name: &'a str,
    /// The ID of the instance, or null for a node check.
    #[schema(required)]
    instance: Option<&'a str>,
    kind: &'a str,
    status: Health,
    output: &'a str,
    notes: &'a str,
}

pub(crate) async fn list(State(app): State<App>, query: Parameters) -> Result<Response, Problem> {
    query.allow(&["service", "name", "tag", "failing"])?;
    let (filter, failing) = (Filter::from_query(&query)?, query.flag("failing")?);
    let view = app.view();
    let catalog = Catalog::partial(&view);
    let mut instances = Vec::new();
    for name in catalog.names().filter(|name| filter.matches_service(name)) {
        let all = || {
            catalog
                .instances(name)
                .filter(|one| filter.matches_member(one.host.member))
        };
        let key = |one: &Instance<'_>| std::ptr::from_ref(one.service);
        let chosen: BTreeSet<_> = routable(catalog.instances(name)).iter().map(key).collect();
        let shown = all().filter(|one| !failing || one.health() != Health::Passing);
        instances.extend(shown.map(|one| InstanceJson::new(one, chosen.contains(&key(&one)))));
    }
    let head = [
        (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
        (INDEX_HEADER, HeaderValue::from(catalog.index)),
    ];
    let complete = Catalog::of(&view).is_some() && !view.snapshot.node.isolated;
    Ok((
        head,
        Json(InstancesJson {
            index: catalog.index,
            complete,
            instances,
        }),
    )
        .into_response())
}

pub(crate) fn list_doc() -> Operation {
    Operation::new("listServices", "List the cluster's service instances")
        .description("To wait for a change, pass the index to `GET /v1/members`.")
        .query("service", string(), "Only this service, ignoring case.")
        .query("name", strings(), "Only the instances on these members.")
        .query(
            "tag",
            strings(),
            "Only members with this tag: KEY=VALUE, or KEY for any value.",
        )
        .flag("failing", "Only instances that are not passing.")
        .json::<InstancesJson<'_>>(200, "The instances.")
        .header(&[200], headers::INDEX)
}

impl<'a> InstanceJson<'a> {
    fn new(instance: Instance<'a>, routable: bool) -> Self {
        let Instance { host, service, .. } = instance;
        let own = service
            .checks
            .iter()
            .map(|check| CheckJson::new(Some(&service.id), check));
        let of_node = host
            .checks()
            .iter()
            .map(|check| CheckJson::new(None, check));
        InstanceJson {
            service: &service.name,
            id: &service.id,
            member: host.member.name.as_str(),
            address: instance.address(),
            port: service.port,
            weight: instance.weight(),
            tags: &service.tags,
            meta: &service.meta,
            health: instance.health(),
            reason: instance.reason(),
            routable,
            checks: own.chain(of_node).collect(),
        }
    }
}

impl<'a> CheckJson<'a> {
    pub(super) fn new(instance: Option<&'a str>, check: &'a Check) -> Self {
        CheckJson {
            id: &check.id,
            name: &check.name,
            instance,
            kind: &check.kind,
            status: check.status,
            output: &check.output,
            notes: &check.notes,
        }
    }
}
