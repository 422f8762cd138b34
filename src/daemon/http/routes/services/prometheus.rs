//! `GET /v1/sd/prometheus`: targets for Prometheus HTTP service discovery.
//!
//! Prometheus keeps its targets after an error, but drops any that a response omits. Besides a node that is not ready,
//! four cases therefore get an error instead of a list that lacks targets:
//!
//! 1. Only healthy instances are wanted, and one seems unhealthy only because this node is cut off from its member.
//! 2. The list is empty, and this node's member table may be incomplete.
//! 3. All services are wanted, and the table lacks a peer that may be restarting.
//! 4. This agent is leaving, and the list would lose the last instances of a service with it.
//!
//! An incomplete table alone is no reason to refuse. An agent that has restarted without its cluster lists what it
//! knows, because a Prometheus on its host has no targets to keep after a reboot.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

use crate::daemon::http::error::{ApiError, isolated, withdrawn};
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, strings};
use crate::daemon::http::render::Output;
use crate::daemon::http::routes::diagnostics::health::not_ready;
use crate::daemon::http::routes::membership::table::filter::Filter;
use crate::daemon::http::state::App;
use crate::daemon::services::cluster_catalog::{Catalog, Instance, View, routable};
use crate::member::Tags;
use crate::member::metadata::tags::join_tag;

/// The label prefix. Prometheus drops these labels after relabelling.
const PREFIX: &str = "__meta_rumord";

/// A target group. Each holds one target, because every target has its own labels.
#[derive(Serialize, PartialEq, Debug, ToSchema)]
#[schema(as = TargetGroup)]
struct Group {
    /// The address and port. An IPv6 address is in brackets.
    #[schema(value_type = Vec<String>, min_items = 1, max_items = 1)]
    targets: [String; 1],
    labels: BTreeMap<String, String>,
}

/// The instances that are targets.
#[derive(Clone, Copy, Debug)]
enum Selection {
    /// Those that count as healthy.
    Routable,
    /// Those of any health, so that Prometheus can report them as down.
    All,
}

/// Lists the instances that match the query.
pub(crate) async fn targets(
    State(app): State<App>,
    query: Parameters,
) -> Result<Response, ApiError> {
    let selection = match (query.flag("passing")?, query.flag("all")?) {
        (true, true) => {
            return Err(ApiError::parameter(
                "all",
                "it contradicts passing; give one of them",
            ));
        }
        (true, false) => Selection::Routable,
        // `all=false` would otherwise list all instances, which is the opposite of what it seems to ask for.
        (false, false) if query.one("all")?.is_some() => {
            let remedy = "to list only the healthy instances, use passing";
            return Err(ApiError::parameter("all", remedy));
        }
        (false, _) => Selection::All,
    };
    let filter = Filter::from_query(&query)?;
    let head = [(header::CACHE_CONTROL, HeaderValue::from_static("no-store"))];
    let key = format!("targets {selection:?} {filter:?}");
    let read = app.read_view(&key, move |view, output| {
        write(view, &filter, selection, output)
    });
    Ok((head, read.await?.1).into_response())
}

pub(crate) fn targets_doc() -> Operation {
    Operation::new(
        "prometheusTargets",
        "List targets for Prometheus HTTP service discovery",
    )
    .description(
        "Lists the instances of all members that have not left, whatever their health. Every label \
                  starts with `__meta_rumord_`. Characters of a tag key that are invalid in a \
                  label become `_`; a changed key that collides with another gets the suffix \
                  `_2`, `_3` and so on.",
    )
    .query(
        "service",
        json!({"type": "string", "minLength": 1}),
        "Only this service, ignoring case.",
    )
    .query(
        "tag",
        strings(),
        "Only members with this tag: KEY=VALUE, KEY:VALUE, or KEY for any value. Repeat to \
         require several.",
    )
    .flag(
        "passing",
        "Only instances that count as healthy. An alert on `up == 0` then misses the others.",
    )
    .flag(
        "all",
        "The default, which also lists failing and drained instances, and those of dead members.",
    )
    .json_list::<Group>(200, "The targets, sorted by member and service.")
    .error(
        503,
        "The list could be incomplete because this node is not ready or is isolated.",
    )
}

fn write(
    view: &View,
    filter: &Filter,
    selection: Selection,
    output: &mut Output<'_>,
) -> Result<(), ApiError> {
    let catalog = Catalog::of(view).ok_or_else(|| not_ready(&view.snapshot))?;
    // An instance that was registered without a port has port 0, and cannot be scraped.
    let wanted = |instance: &Instance<'_>| {
        instance.service().port != 0 && filter.matches_member(instance.host.member)
    };
    let only_unhealthy = false;
    let providers = filter.providers(*catalog, only_unhealthy, output.meter)?;
    let table = catalog.narrowed(providers.as_ref());

    let mut targets = Vec::new();
    for name in table.names() {
        output
            .meter
            .spend(table.instances(name).count() * filter.steps())?;
        let candidates = || table.instances(name).filter(wanted);
        match selection {
            Selection::All => targets.extend(without_replaced(candidates().collect())),
            // Case 1 of the module's header.
            Selection::Routable
                if candidates().any(|instance| instance.is_hidden_by_isolation()) =>
            {
                return Err(isolated());
            }
            Selection::Routable => targets.extend(routable(candidates())),
        }
    }

    // Cases 2 and 3. The message of `isolated` covers every cause of an incomplete table, including restarts.
    let may_be_incomplete = !catalog.may_deny();
    let omits_restarting_peer =
        view.snapshot.authority.awaits_restarts && filter.service().is_none();
    if may_be_incomplete && (targets.is_empty() || omits_restarting_peer) {
        return Err(isolated());
    }

    // Case 4. A leaving agent has *withdrawn* its own instances, so they are not among the targets.
    let is_target = |instance: &Instance<'_>| {
        filter.matches_service(instance.indexed.name()) && wanted(instance)
    };
    if !catalog.last_withdrawn(is_target).is_empty() {
        return Err(withdrawn());
    }

    targets.sort_by_key(|instance| &instance.host.member.name);
    output.list(
        targets
            .into_iter()
            .map(|instance| Ok(Group::new(&catalog, instance))),
    )
}

/// Drops the instances of dead members whose address a running member has taken over. Prometheus would scrape it twice.
fn without_replaced(mut instances: Vec<Instance<'_>>) -> Vec<Instance<'_>> {
    let is_running = |instance: &Instance<'_>| instance.host.member.status.is_active();
    if instances.iter().all(is_running) {
        return instances;
    }

    let endpoint = |instance: &Instance<'_>| (instance.address(), instance.service().port);
    let running = instances.iter().filter(|instance| is_running(instance));
    let taken: BTreeSet<_> = running.map(endpoint).collect();
    instances.retain(|instance| is_running(instance) || !taken.contains(&endpoint(instance)));
    instances
}

impl Group {
    fn new(catalog: &Catalog<'_>, instance: Instance<'_>) -> Self {
        let host = instance.host;
        let service = instance.indexed.decode();
        let member = host.member;
        let port = service.port;
        let plain = [
            ("cluster", catalog.cluster.to_owned()),
            ("member", member.name.to_string()),
            ("member_address", host.ip.to_string()),
            ("service", service.name.clone()),
            ("service_id", service.id.clone()),
            ("service_health", instance.health().to_string()),
            ("service_port", port.to_string()),
            ("member_tags", list(host.tags())),
            ("service_tags", join(&service.tags)),
        ];
        let named = |(name, value): (&str, String)| (format!("{PREFIX}_{name}"), value);
        let mut labels: BTreeMap<_, _> = plain.into_iter().map(named).collect();
        add(&mut labels, "member_tag", host.tags());
        let pairs = service
            .tag_pairs()
            .map(|(key, value)| (key.into(), value.into()));
        add(&mut labels, "service_tag", &pairs.collect());
        add(&mut labels, "service_meta", &service.meta);
        // `SocketAddr` puts an IPv6 address in brackets.
        let targets = [match service.socket_address(host.ip) {
            Some(address) => address.to_string(),
            None => format!("{}:{port}", instance.address()),
        }];
        Group { targets, labels }
    }
}

/// Joins tags with surrounding commas, so that a pattern can match `,k=v,`.
fn list(tags: &Tags) -> String {
    let texts: Vec<_> = tags
        .iter()
        .map(|(key, value)| join_tag(key, value))
        .collect();
    join(&texts)
}

fn join(texts: &[String]) -> String {
    if texts.is_empty() {
        String::new()
    } else {
        format!(",{},", texts.join(","))
    }
}

/// Adds a label for each tag. Characters outside `[a-zA-Z0-9_]` become `_`, and a changed key that
/// then collides gets a numeric suffix.
fn add(labels: &mut BTreeMap<String, String>, kind: &str, tags: &Tags) {
    let name = |key: &str| format!("{PREFIX}_{kind}_{}", sanitized(key));
    // Unchanged keys go first, so that they keep their names in a collision.
    let (same, changed): (Vec<_>, Vec<_>) =
        tags.iter().partition(|(key, _)| sanitized(key) == **key);
    for (key, value) in same {
        labels.insert(name(key), value.clone());
    }
    for (key, value) in changed {
        let plain = name(key);
        let numbered = (2..).map(|number| format!("{plain}_{number}"));
        let mut names = std::iter::once(plain.clone()).chain(numbered);
        // Terminates, because the number of labels is finite.
        if let Some(free) = names.find(|name| !labels.contains_key(name)) {
            labels.insert(free, value.clone());
        }
    }
}

fn sanitized(key: &str) -> String {
    key.replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colliding_label_names_get_a_suffix() {
        let keys = ["a-b", "a.b", "a_b", "a_b_2", "rack"];
        let tags = keys.map(|key| (key.to_owned(), format!("of {key}"))).into();
        let mut labels = BTreeMap::new();
        add(&mut labels, "service_tag", &tags);
        let found: Vec<_> = labels
            .iter()
            .map(|(name, value)| (name.trim_start_matches(PREFIX), value.as_str()))
            .collect();
        assert_eq!(
            found,
            [
                ("_service_tag_a_b", "of a_b"),
                ("_service_tag_a_b_2", "of a_b_2"),
                ("_service_tag_a_b_3", "of a-b"),
                ("_service_tag_a_b_4", "of a.b"),
                ("_service_tag_rack", "of rack"),
            ]
        );
    }

    #[test]
    fn a_list_of_tags_can_be_searched() {
        let tags = Tags::from([("v".into(), "2".into()), ("green".into(), String::new())]);
        assert_eq!(list(&tags), ",green,v=2,");
        assert_eq!(list(&Tags::new()), "");
    }
}
