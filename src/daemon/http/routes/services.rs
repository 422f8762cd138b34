//! `GET /v1/services`: the service instances of the cluster, with filters and blocking.
//!
//! A *blocking* request sends back the *index* of its last response, and waits until the selected instances change. It
//! does not wait at all if the agent's own zone or region or any instance of the service, even one that the filters
//! exclude, has changed since that response.
//!
//! A *lookup* chooses the instances that should receive traffic, as DNS does, and *offers* those. The parameter
//! `passing` lists only what a lookup offers. Without it, each instance shows how a lookup would treat it.
//!
//! While this agent leaves, its instances are *withdrawn*: lookups offer them only if their service has no other. An
//! agent whose table is incomplete may not *deny* that an instance exists, so it returns an error instead of an empty
//! result.

pub(crate) mod prometheus;
pub(crate) mod registration;
pub(crate) mod retire;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};

use super::diagnostics::health::not_ready;
use super::membership::members::{INDEX_HEADER, wait_of, wait_parameter};
use super::membership::table::filter::Filter;
use crate::api;
use crate::daemon::http::budgets::work::Cause;
use crate::daemon::http::caller::Caller;
use crate::daemon::http::caller::blocking::{Blocking, latest_index};
use crate::daemon::http::error::{ApiError, isolated};
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, headers, integer, string, strings};
use crate::daemon::http::render::Output;
use crate::daemon::http::render::response_cache::Stamp;
use crate::daemon::services::cluster_catalog::table::{Rank, ServiceTable};
use crate::daemon::services::cluster_catalog::{Instance, Topic, View, drop_replaced, routable};
use crate::discovery::{Candidate, Policy, Reason, Tier, Verdict};
use crate::member::metadata::tags::matches_instance_tag;
use crate::member::{Availability, CheckRef, Distance, Health, MarkEffect, Nearby, NodeName};

pub(crate) async fn list(caller: Caller, query: Parameters) -> Result<Response, ApiError> {
    let selection = Arc::new(Selection::from_query(&query)?);
    let wait = wait_of(&query)?;
    if let Some(after) = query.integer("index")? {
        block(&caller, Arc::clone(&selection), after, wait).await?;
    }

    let key = format!("services {selection:?}");
    let read = caller.app.read_snapshot(&key, move |app, output| {
        let view = app.view();
        let index = latest_index(&view);
        let complete = selection.is_complete(&view);

        // This is `api::ServiceInstances`, without holding all instances at once.
        output.text(&format!(r#"{{"index":{index},"complete":{complete},"#))?;
        selection.write_known_members(&view, output)?;
        output.text(r#""instances":"#)?;
        selection.write(&view, output)?;
        output.text("}")?;
        Ok(index)
    });

    let (index, response) = read.await?;
    let head = [
        (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
        (INDEX_HEADER, HeaderValue::from(index)),
    ];
    Ok((head, response).into_response())
}

pub(crate) fn list_doc() -> Operation {
    let operation = Operation::new(
        "listServices",
        "List service instances, or wait for a change",
    )
    .description(
        "`service` and `instance_tag` select instances. `name` and `tag` select the members \
         that run them, as in `GET /v1/members`.",
    )
    .query("service", string(), "Only this service, ignoring case.")
    .query(
        "instance_tag",
        strings(),
        "Only instances with this tag of their own, ignoring case: the whole tag, or KEY for \
         KEY=VALUE with any value. Repeat to require several.",
    )
    .flag(
        "passing",
        "Only instances that should receive traffic, as in DNS. That includes those with a \
         warning, and those that are suspect, or in doubt but reachable, if no others match.",
    )
    .flag("failing", "Only instances that are not passing.")
    .flag(
        "nearby",
        "Only each service's instances in this node's zone, or else in its region, or else all. \
         With a number, a zone or region must have that many instances. This implies `passing`, \
         and applies after the other filters.",
    )
    .flag(
        "details",
        "Add `details` and `known_members`, for a client that selects instances itself. A blocking \
         query then also ends when `complete` changes.",
    )
    .query(
        "name",
        strings(),
        "Only members with these names. For the name of a service, use `service`.",
    )
    .query(
        "tag",
        strings(),
        "Only members with this tag: KEY=VALUE, or KEY for any value. For the tags of an \
         instance, use `instance_tag`.",
    )
    .query(
        "index",
        integer(0),
        "The index of the previous response. Blocks until the selected instances change.",
    );
    wait_parameter(operation)
        .json::<api::ServiceInstances<'_>>(200, "The instances.")
        .header(&[200], headers::INDEX)
        .error(
            503,
            "The query has `passing` or `nearby` and this node's view is incomplete, it has `details` \
             and this node has not joined, or there are too many blocking queries.",
        )
}

/// Blocks while the selected instances are as they were at the index `after`. An index that this
/// node has not given out returns immediately.
async fn block(
    caller: &Caller,
    selection: Arc<Selection>,
    after: u64,
    wait: Duration,
) -> Result<(), ApiError> {
    let app = &caller.app;
    // A topic is a part of the catalog with its own index, so changes of other services do not wake this request.
    let topic = selection
        .filter
        .service()
        .map_or(Topic::All, Topic::service);

    let owner = app.clone();
    let watched = Arc::clone(&selection);
    let read = app
        .responses
        .read(&format!("instances {selection:?}"), move |output| {
            let view = owner.view();
            watched.write_known_members(&view, output)?;
            watched.write(&view, output)?;
            Ok(Stamp::at(view.index(topic)))
        });

    // A change is detected by comparing renderings of `read`. The client's own response cannot be the baseline, because
    // it contains the index, so `peek` renders one now. That baseline shows what the client has only if the service has
    // not changed since `after`. Otherwise the client is answered at once.
    let version = app.view().index(topic);
    read.peek(Cause::Request, version).await?;
    if after < app.view().index(topic) {
        return Ok(());
    }

    let blocking = Blocking {
        caller,
        read: &read,
        topic,
    };
    // A client waits if its index is no older than the last change of the selected instances.
    let patience = |last_change| {
        (last_change..=latest_index(&app.view()))
            .contains(&after)
            .then_some(wait)
    };
    let view = || {
        let view = app.view();
        selection.check(&view).map(|()| view)
    };
    blocking.wait(patience, view).await.map(drop)
}

/// Reads `nearby`, which is a flag or a number of instances.
pub(crate) fn nearby_of(query: &Parameters) -> Result<Option<Nearby>, ApiError> {
    let remedy = "expected no value, true, false or a positive number of instances, such as 3";
    let invalid = || ApiError::parameter("nearby", remedy);
    if let Some(Ok(count)) = query.one("nearby")?.map(str::parse) {
        let minimum = NonZeroUsize::new(count).ok_or_else(invalid)?;
        return Ok(Some(Nearby { minimum }));
    }
    let is_set = query.flag("nearby").map_err(|_| invalid())?;
    Ok(is_set.then_some(Nearby::ANY))
}

/// The instances that a query asks for.
#[derive(Debug)]
struct Selection {
    filter: Filter,
    instance_tags: Vec<String>,
    /// Only the instances that a lookup offers. They may include some whose health is not `Passing`.
    passing: bool,
    /// Only the instances whose health is not `Passing`.
    failing: bool,
    /// Adds the fields that a client needs to do its own lookups.
    details: bool,
    nearby: Option<Nearby>,
}

impl Selection {
    fn from_query(query: &Parameters) -> Result<Self, ApiError> {
        let instance_tags: Vec<_> = query.all("instance_tag").map(str::to_owned).collect();
        if instance_tags.iter().any(String::is_empty) {
            let remedy = "expected a tag, such as primary or v=2";
            return Err(ApiError::parameter("instance_tag", remedy));
        }
        let nearby = nearby_of(query)?;
        Ok(Selection {
            filter: Filter::from_query(query)?,
            instance_tags,
            passing: query.flag("passing")? || nearby.is_some(),
            failing: query.flag("failing")?,
            details: query.flag("details")?,
            nearby,
        })
    }

    fn matches(&self, instance: &Instance<'_>) -> bool {
        let has = |wanted: &String| {
            instance
                .service()
                .tags()
                .any(|tag| matches_instance_tag(tag, wanted))
        };
        self.filter.matches_member(instance.host.member) && self.instance_tags.iter().all(has)
    }

    /// Whether the result can be trusted to list every instance, and relies on no withdrawn one.
    fn is_complete(&self, view: &View) -> bool {
        let table = ServiceTable::of(view);
        let is_wanted = |instance: &Instance<'_>| {
            self.filter.matches_service(instance.indexed.name()) && self.matches(instance)
        };
        table.may_deny() && table.last_withdrawn(is_wanted).is_empty()
    }

    /// Whether the client routes requests by the result, and so prefers an error to a wrong list.
    fn is_for_routing(&self) -> bool {
        self.passing || self.details
    }

    /// Fails if the client routes by the result and this node does not know its cluster yet.
    fn check(&self, view: &View) -> Result<(), ApiError> {
        if self.is_for_routing() && !view.snapshot.may_answer() {
            return Err(not_ready(&view.snapshot));
        }
        Ok(())
    }

    /// Writes the field `known_members` and a comma, if the client wants details and the result may be incomplete. The
    /// field names the members whose instances are up to date all the same.
    fn write_known_members(&self, view: &View, output: &mut Output<'_>) -> Result<(), ApiError> {
        if !self.details || self.is_complete(view) {
            return Ok(());
        }
        output.text(r#""known_members":"#)?;
        output.list(view.snapshot.known_members().map(NodeName::as_str).map(Ok))?;
        output.text(",")
    }

    /// Writes the selected instances as a list.
    fn write(&self, view: &View, output: &mut Output<'_>) -> Result<(), ApiError> {
        self.check(view)?;
        let whole = ServiceTable::of(view);

        // A list of failing instances can skip the healthy members. A lookup cannot, because the passing instances
        // decide which of the others it offers.
        let only_unhealthy = self.failing && !self.is_for_routing();
        let providers = self.filter.providers(whole, only_unhealthy, output.meter)?;
        let table = whole.narrowed(providers.as_ref());

        let matching = |name| {
            let is_listed =
                |instance: &Instance<'_>| self.is_for_routing() || !instance.is_withdrawn();
            table
                .candidates(name)
                .filter(is_listed)
                .filter(|instance| self.matches(instance))
        };
        let look_up = |name| {
            let policy = Policy {
                nearby: self.nearby,
                ..Policy::default()
            };
            table.decide(matching(name), policy)
        };
        let of_service = |name| {
            if self.passing {
                let offered = look_up(name)
                    .verdicts
                    .into_iter()
                    .filter(|(_, verdict)| verdict.is_offered());
                offered
                    .map(|(instance, verdict)| {
                        let is_routable = instance.is_usable() && !instance.is_withdrawn();
                        (
                            instance,
                            Traffic {
                                is_routable,
                                verdict,
                            },
                        )
                    })
                    .collect()
            } else {
                with_traffic(whole, name, matching(name).collect())
            }
        };

        // This first pass finds any reason for an error, because a response cannot be refused once it is being
        // streamed. It keeps only the names of the services, since all their instances would take much memory.
        let mut names = Vec::new();
        for name in table
            .candidate_names()
            .into_iter()
            .filter(|name| self.filter.matches_service(name))
        {
            for instance in table.instances(name) {
                let comparisons = self.instance_tags.len() * instance.service().tags().count();
                output.meter.spend(self.filter.steps() + 2 * comparisons)?;
            }

            let has_instances = if self.passing {
                // The tier is the class of instances that the lookup offers. It is `None` if there are none.
                look_up(name).tier.is_some()
            } else {
                matching(name).next().is_some()
            };
            if has_instances {
                names.push(name);
            } else if self.passing
                && matching(name).any(|instance| instance.is_hidden_by_isolation())
            {
                // The service seems to be down only because this node is cut off from its instances.
                return Err(isolated());
            }
        }

        if self.passing && names.is_empty() && !table.may_deny() {
            return Err(isolated());
        }

        let selected = names.into_iter().flat_map(of_service);
        let selected =
            selected.filter(|(instance, _)| !self.failing || instance.health() != Health::Passing);
        output.list(selected.map(|(instance, traffic)| {
            Ok(api::ServiceInstance {
                details: self.details.then(|| api::InstanceDetails::new(instance)),
                ..api::ServiceInstance::new(instance, traffic)
            })
        }))
    }
}

/// The treatment of an instance in lookups.
#[derive(Clone, Copy)]
struct Traffic {
    /// Whether monitoring counts it as healthy.
    is_routable: bool,
    /// Whether a lookup offers it, and if not, why.
    verdict: Verdict,
}

/// The `listed` instances of the service `name`, each with its treatment in a lookup of the whole service.
fn with_traffic<'a>(
    table: ServiceTable<'a>,
    name: &str,
    mut listed: Vec<Instance<'a>>,
) -> Vec<(Instance<'a>, Traffic)> {
    // The treatment of some instances depends on the service's other ones: those of a suspect or otherwise unconfirmed
    // member, of a member that is marked for a faulty link, and of a lock's holder. The whole service is read only for
    // them, because it may be far larger than the list.
    let depends_on_others = |instance: &Instance<'_>| {
        instance.is_marked()
            || instance.lease().is_some()
            || instance.availability() == Availability::Fallback
            || instance.tier().is_some_and(|tier| tier != Tier::Confirmed)
    };
    let compared = if listed.iter().any(depends_on_others) {
        table.instances(name).collect()
    } else {
        listed.clone()
    };

    let routable = routable(compared.iter().copied());
    let routable = BTreeSet::from_iter(routable.iter().map(Instance::key));
    let decision = table.decide(compared, Policy::default());
    let verdicts = BTreeMap::from_iter(
        decision
            .verdicts
            .iter()
            .map(|(instance, verdict)| (instance.key(), *verdict)),
    );

    let traffic = |instance: &Instance<'_>| {
        if instance.is_withdrawn() {
            // A withdrawn instance is listed only if nothing replaces it.
            Traffic {
                is_routable: false,
                verdict: Verdict::Offered,
            }
        } else {
            Traffic {
                is_routable: routable.contains(&instance.key()),
                verdict: verdicts[&instance.key()],
            }
        }
    };
    drop_replaced(&mut listed);
    // Instances behind a faulty link come last.
    listed.sort_by_key(Instance::is_marked);
    listed
        .into_iter()
        .map(|instance| (instance, traffic(&instance)))
        .collect()
}

impl api::InstanceDetails {
    fn new(instance: Instance<'_>) -> Self {
        let service = instance.service();
        api::InstanceDetails {
            member_ip: instance.host.ip,
            generation: instance.host.member.described_generation().0,
            same_zone: instance.distance() == Distance::SameZone,
            same_region: instance.distance() <= Distance::SameRegion,
            passing_weight: service.weight,
            warning_weight: service.warning_weight,
            hidden_by_isolation: instance.is_hidden_by_isolation(),
            prefer_others: instance.is_marked(),
            may_omit: instance.mark() == Some(MarkEffect::Omit),
        }
    }
}

impl<'a> api::ServiceInstance<'a> {
    fn new(instance: Instance<'a>, traffic: Traffic) -> Self {
        let host = instance.host;
        let service = instance.service();
        let rank = instance.rank();

        let own = service
            .checks
            .iter()
            .map(|check| api::CheckState::new(Some(service.id), check));
        let of_node = host
            .checks()
            .iter()
            .map(|check| api::CheckState::new(None, check));

        api::ServiceInstance {
            service: Cow::Borrowed(service.name),
            id: Cow::Borrowed(service.id),
            member: host.member.name.as_str().into(),
            address: instance.address(),
            port: service.port,
            weight: instance.weight(),
            tags: service.tags().map(Into::into).collect(),
            meta: Cow::Owned(
                service
                    .meta()
                    .pairs()
                    .map(|(key, value)| (key.into(), value.into()))
                    .collect(),
            ),
            health: instance.health().as_str().into(),
            reason: instance.reason(traffic.verdict),
            drain_note: instance.drain_note(),
            last_resort: traffic.verdict == Verdict::LastResort,
            routable: traffic.is_routable
                && traffic.verdict != Verdict::Withheld(Reason::Superseded),
            link_fault: host.member.link_fault().map(Cow::from),
            avoided: traffic.verdict == Verdict::Withheld(Reason::FaultyLink),
            doubt: match instance.tier() {
                Some(Tier::Withdrawn) => Some(Self::LEAVING.into()),
                Some(Tier::InDoubt) => Some(Self::UNREACHABLE.into()),
                _ => None,
            },
            drained: rank == Rank::Drained,
            rank: rank as u8,
            checks: own.chain(of_node).collect(),
            details: None,
        }
    }
}

impl<'a> api::CheckState<'a> {
    pub(super) fn new(instance: Option<&'a str>, check: impl Into<CheckRef<'a>>) -> Self {
        let check = check.into();
        api::CheckState {
            id: Cow::Borrowed(check.id),
            name: Cow::Borrowed(check.name),
            instance: instance.map(Cow::from),
            kind: Cow::Borrowed(check.kind),
            status: check.status.as_str().into(),
            output: Cow::Borrowed(check.output),
            notes: Cow::Borrowed(check.notes),
        }
    }
}
