//! `GET /v1/services`: the service instances of the cluster, with their health.

use std::borrow::Cow;
use std::collections::BTreeSet;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};

use super::members::INDEX_HEADER;
use crate::api;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, headers, string, strings};
use crate::daemon::http::problem::Problem;
use crate::daemon::http::state::App;
use crate::daemon::http::table::filter::Filter;
use crate::daemon::services::table::{Instance, ServiceTable, routable};
use crate::member::{Check, Health};

pub(crate) async fn list(State(app): State<App>, query: Parameters) -> Result<Response, Problem> {
    query.allow(&["service", "name", "tag", "failing"])?;
    let (filter, failing) = (Filter::from_query(&query)?, query.flag("failing")?);
    let view = app.view();
    let table = ServiceTable::of(&view);
    let mut instances = Vec::new();
    for name in table.names().filter(|name| filter.matches_service(name)) {
        let all = || {
            table
                .instances(name)
                .filter(|one| filter.matches_member(one.host.member))
        };
        let key = |one: &Instance<'_>| std::ptr::from_ref(one.service);
        let chosen: BTreeSet<_> = routable(table.instances(name)).iter().map(key).collect();
        let shown = all().filter(|one| !failing || one.health() != Health::Passing);
        instances
            .extend(shown.map(|one| api::ServiceInstance::new(one, chosen.contains(&key(&one)))));
    }
    let head = [
        (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
        (INDEX_HEADER, HeaderValue::from(view.snapshot.index)),
    ];
    let complete = view.is_complete() && !view.snapshot.node.isolated;
    Ok((
        head,
        Json(api::ServiceInstances {
            index: view.snapshot.index,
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
        .json::<api::ServiceInstances<'_>>(200, "The instances.")
        .header(&[200], headers::INDEX)
}

impl<'a> api::ServiceInstance<'a> {
    fn new(instance: Instance<'a>, routable: bool) -> Self {
        let Instance { host, service, .. } = instance;
        let own = service
            .checks
            .iter()
            .map(|check| api::CheckState::new(Some(&service.id), check));
        let of_node = host
            .checks()
            .iter()
            .map(|check| api::CheckState::new(None, check));
        api::ServiceInstance {
            service: Cow::Borrowed(&service.name),
            id: Cow::Borrowed(&service.id),
            member: host.member.name.as_str().into(),
            address: instance.address(),
            port: service.port,
            weight: instance.weight(),
            tags: Cow::Borrowed(&service.tags),
            meta: Cow::Borrowed(&service.meta),
            health: instance.health().as_str().into(),
            reason: instance.reason(),
            routable,
            checks: own.chain(of_node).collect(),
        }
    }
}

impl<'a> api::CheckState<'a> {
    pub(super) fn new(instance: Option<&'a str>, check: &'a Check) -> Self {
        api::CheckState {
            id: Cow::Borrowed(&check.id),
            name: Cow::Borrowed(&check.name),
            instance: instance.map(Cow::from),
            kind: Cow::Borrowed(&check.kind),
            status: check.status.as_str().into(),
            output: Cow::Borrowed(&check.output),
            notes: Cow::Borrowed(&check.notes),
        }
    }
}
