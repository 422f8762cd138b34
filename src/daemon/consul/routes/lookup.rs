//! Answers reads of the catalog, with caching and blocking.
//!
//! Every response has an *index*, in `X-Consul-Index`. A client that sends it back as `index` makes a *blocking query*,
//! which waits until the result changes. The cache uses another number, the *version*, to tell whether a rendering is
//! still current.
//!
//! Clients drop all their backends on an empty result. A read therefore fails instead if the result may be empty only
//! because this node is out of contact, or because it is leaving and has *withdrawn* itself and its instances.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use super::query::Selector;
use super::refusals::refuse_unapplied;
use super::{Answer, ConsulQuery};
use crate::daemon::http::agent::Agent;
use crate::daemon::http::budgets::work::{Lane, Meter};
use crate::daemon::http::caller::Caller;
use crate::daemon::http::caller::blocking::Blocking;
use crate::daemon::http::error::{ApiError, isolated, withdrawn};
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::render::response_cache::{CachedRead, Stamp};
use crate::daemon::http::render::{Content, Output};
use crate::daemon::http::routes::diagnostics::health::not_ready;
use crate::daemon::http::state::App;
use crate::daemon::services::cluster_catalog::{Catalog, Held, Host, Instance, Topic, View};
use crate::discovery::{Candidate, Policy};
use crate::node::Coordinates;

/// Means this node in `near`.
const NEAR_AGENT: &str = "_agent";

pub(super) type Written = Result<(), ApiError>;

/// One read of the catalog. Every route applies `node-meta` and `filter`. The constants say whether it
/// also applies `tag` and `passing`, which are refused otherwise.
pub(super) struct Lookup<const TAG: bool = false, const PASSING: bool = false>(Arc<Request>);
/// A read of several services.
pub(super) type TaggedLookup = Lookup<true, false>;
/// A read of one service.
pub(super) type ServiceLookup = Lookup<true, true>;

struct Request {
    caller: Caller,
    query: ConsulQuery,
    /// Equal for the requests that have the same result.
    key: String,
}

/// A query applied to one view of the catalog.
pub(super) struct Reading<'a> {
    pub(super) catalog: Catalog<'a>,
    /// Whether the catalog lacks a peer that may be restarting.
    pub(super) awaits_restarts: bool,
    pub(super) query: &'a ConsulQuery,
    pub(super) filter: Selector<'a>,
    /// Set only for the final rendering. Coordinates drift, so they do not count as a change.
    pub(super) coordinates: Option<&'a Coordinates>,
    /// Bounds the processor time of the request, which is counted in steps.
    meter: &'a Meter,
    /// The cost of matching one tag against the query.
    steps_per_tag: usize,
}

impl<const TAG: bool, const PASSING: bool> FromRequestParts<Agent> for Lookup<TAG, PASSING> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &Agent) -> Result<Self, ApiError> {
        let snapshot = app.node.snapshot();
        let parameters = Parameters::of(&parts.uri)?;
        let mut applied = vec!["node-meta", "filter"];
        applied.extend(TAG.then_some("tag"));
        applied.extend(PASSING.then_some("passing"));
        refuse_unapplied(&parameters, &applied)?;
        let query = ConsulQuery::of(&parameters, &snapshot)?;

        // `index` and `wait` decide only when a request is answered, so the cache key omits them.
        let parameters = parts.uri.query().unwrap_or_default().split('&');
        let key = parameters
            .filter(|pair| !pair.starts_with("index=") && !pair.starts_with("wait="))
            .fold(format!("{}?", parts.uri.path()), |key, pair| {
                key + pair + "&"
            });
        let Ok(caller) = Caller::from_request_parts(parts, app).await;
        Ok(Lookup(Arc::new(Request { caller, query, key })))
    }
}

impl<'a> Reading<'a> {
    /// Fails if the result says that something does not exist (`is_denial`), while this node's view is too incomplete
    /// to know that.
    pub(super) fn vouch(&self, is_denial: bool) -> Written {
        if is_denial && !self.catalog.may_deny() {
            return Err(isolated());
        }
        Ok(())
    }

    /// Fails if the result is empty only because of this node's leave: `finds` has a result in the withdrawn part of
    /// the catalog, but none in the rest.
    fn refuse_if_withdrawn(&self, finds: impl Fn(&Self) -> Result<bool, ApiError>) -> Written {
        let Some(catalog) = self.catalog.withdrawn() else {
            return Ok(());
        };

        let filter = self.query.selector(self.meter)?;
        let of_withdrawn = Reading {
            catalog,
            filter,
            ..*self
        };
        if finds(&of_withdrawn)? && !finds(self)? {
            return Err(withdrawn());
        }
        Ok(())
    }

    /// Fails if `name` is this node, and its leave has removed it or its instances.
    pub(super) fn refuse_if_host_withdrawn(&self, name: &str) -> Written {
        self.refuse_if_withdrawn(|reading| Ok(reading.catalog.host(name).is_some()))?;
        self.refuse_if_withdrawn(|reading| {
            let host = reading.catalog.host(name);
            Ok(host.is_some_and(|host| host.instances().next().is_some()))
        })
    }

    /// Writes the items that `find` returns and that the filter accepts.
    pub(super) fn select<T: Serialize, I: Iterator<Item = T>>(
        &self,
        output: &mut Output<'_>,
        find: impl Fn(&Self) -> Result<I, ApiError>,
    ) -> Written {
        self.refuse_if_withdrawn(|reading| {
            let first = reading.filter.select(find(reading)?).next();
            Ok(first.transpose()?.is_some())
        })?;
        self.list(output, self.filter.select(find(self)?))
    }

    /// Writes `items`. Fails if there are none, and this node's view is too incomplete to be sure of that.
    pub(super) fn list<T: Serialize>(
        &self,
        output: &mut Output<'_>,
        items: impl Iterator<Item = Result<T, ApiError>>,
    ) -> Written {
        let mut items = items.peekable();
        self.vouch(items.peek().is_none())?;
        output.list(items)
    }

    /// The hosts that match `node-meta`, sorted by `near`.
    pub(super) fn hosts(&self) -> Result<Vec<Host<'a>>, ApiError> {
        self.hosts_among(self.catalog.hosts())
    }

    /// Like [`hosts`](Self::hosts), for some of them.
    pub(super) fn hosts_among(
        &self,
        candidates: impl Iterator<Item = Host<'a>>,
    ) -> Result<Vec<Host<'a>>, ApiError> {
        let mut hosts = Vec::new();
        for host in candidates {
            if self.keeps(host)? {
                hosts.push(host);
            }
        }
        Ok(self.sorted(hosts, |host| host))
    }

    /// The instances of the service `name`, including healthy withdrawn ones, that match `node-meta` and `tag`. They
    /// are sorted by `near`, but those whose member has marked its link as faulty come last.
    pub(super) fn candidates(&self, name: &str) -> Result<Vec<Instance<'a>>, ApiError> {
        // The name is the rest of the path, so the router leaves a trailing slash on it. The slash stays only if a
        // service really has it in its name.
        let name = match name.strip_suffix('/') {
            Some(trimmed) if self.catalog.candidates(name).next().is_none() => trimmed,
            _ => name,
        };
        let mut instances = Vec::new();
        for instance in self.catalog.candidates(name) {
            if self.keeps_instance(instance)? {
                instances.push(instance);
            }
        }
        let mut instances = self.sorted(instances, |instance| &instance.host);
        instances.sort_by_key(Instance::is_marked);
        Ok(instances)
    }

    /// Like [`candidates`](Self::candidates), without those that this node's leave has withdrawn.
    pub(super) fn instances(&self, name: &str) -> Result<Vec<Instance<'a>>, ApiError> {
        let mut instances = self.candidates(name)?;
        if self.catalog.withdrawn().is_some() {
            instances.retain(|instance| !instance.is_withdrawn());
        }
        Ok(instances)
    }

    /// Those of one service's `instances` that `passing` selects.
    pub(super) fn passing(
        &self,
        instances: impl IntoIterator<Item = Instance<'a>>,
    ) -> Vec<Instance<'a>> {
        let policy = Policy {
            only_passing: true,
            // The instances that an isolated node has no evidence of are left out.
            accepts_hidden: false,
            ..Policy::default()
        };
        self.catalog.decide(instances, policy).into_offered()
    }

    /// Whether `instance` matches `node-meta` and `tag`.
    pub(super) fn keeps_instance(&self, instance: Instance<'_>) -> Result<bool, ApiError> {
        let service = instance.service();
        self.meter
            .spend(self.steps_per_tag * service.tags().count())?;
        Ok(self.keeps(instance.host)? && self.query.keeps_service(service))
    }

    /// Whether `host` matches `node-meta`.
    fn keeps(&self, host: Host<'_>) -> Result<bool, ApiError> {
        self.meter.spend(4 * (1 + self.steps_per_tag))?;
        Ok(self.query.keeps(host))
    }

    /// Sorts `items` by their distance from the member that `near` names. The order stays as it is without coordinates,
    /// or if there is no such member.
    fn sorted<T>(&self, mut items: Vec<T>, host: impl Fn(&T) -> &Host<'_>) -> Vec<T> {
        let catalog = self.catalog;
        let origin = self.query.near.as_deref().and_then(|name| match name {
            NEAR_AGENT => catalog.host(catalog.local.as_str()),
            name => catalog.host(name),
        });
        if let Some((Host { member, .. }, coordinates)) = origin.zip(self.coordinates) {
            if member.local {
                // This first sort, by measured round-trip times, decides among the members that have no coordinate.
                items.sort_by(|a, b| host(a).compare_distance(host(b)));
            }
            coordinates.sort_nearest(&member.name, &mut items, |item| &host(item).member.name);
        }
        items
    }
}

impl<const TAG: bool, const PASSING: bool> Lookup<TAG, PASSING> {
    /// Responds with the output of `write`. If the client already has that output, first blocks until it changes or the
    /// wait elapses. `write` must read nothing outside `topic`, the part of the catalog whose changes wake the query.
    pub(super) async fn answer(
        self,
        topic: Topic,
        write: impl Fn(&Reading<'_>, &mut Output<'_>) -> Written + Clone + Send + Sync + 'static,
    ) -> Answer {
        if self.0.query.near.is_some() {
            let answer = async {
                // The order also depends on the sampled round-trip times.
                self.0.caller.app.sampled().await;
                self.answer_with_coordinates(topic, write.clone(), write)
                    .await
            };
            return Box::pin(answer).await;
        }
        let read = self.cached(topic, write);
        let (held, index, content) = self.0.wait(topic, &read).await?;
        // The cache may remember a result's index but have dropped its body, which is then rendered again.
        let (index, response) = match content {
            Some(content) => (index, read.respond(content).await?),
            None => {
                let version = self.0.view()?.index(topic);
                read.get(version).await?
            }
        };
        Ok(self.0.with_index(held, index, response))
    }

    /// Blocks on the output of `watched`, and responds with that of `write`, which can also read
    /// the coordinates. They are fetched first, so that they do not delay the news of a change.
    pub(super) async fn answer_with_coordinates(
        &self,
        topic: Topic,
        watched: impl Fn(&Reading<'_>, &mut Output<'_>) -> Written + Send + Sync + 'static,
        write: impl Fn(&Reading<'_>, &mut Output<'_>) -> Written + Send + Sync + 'static,
    ) -> Answer {
        let coordinates = self.0.caller.app.node.coordinates().await;
        let (held, index, _) = self.0.wait(topic, &self.cached(topic, watched)).await?;
        let request = Arc::clone(&self.0);
        let response = self
            .0
            .caller
            .app
            .renderer
            .json(self.0.query.lane(), move |output| {
                let view = request.view()?;
                let reading = request.reading(&view, Some(&coordinates), output.meter)?;
                write(&reading, output)
            });
        Ok(self.0.with_index(held, index, Box::pin(response).await?))
    }

    /// The output of `write` as an entry of the response cache, which equal requests share.
    fn cached(
        &self,
        topic: Topic,
        write: impl Fn(&Reading<'_>, &mut Output<'_>) -> Written + Send + Sync + 'static,
    ) -> CachedRead<'_> {
        let request = Arc::clone(&self.0);
        let mut read = self
            .0
            .caller
            .app
            .responses
            .read(&self.0.key, move |output| {
                let view = request.view()?;
                write(&request.reading(&view, None, output.meter)?, output)?;
                Ok(Stamp {
                    version: view.index(topic),
                    index: view.consul_index(topic),
                })
            });
        read.lane = self.0.query.lane();
        read
    }
}

impl Request {
    /// Adds the index for a result that last changed at `current`. It exceeds the index that the client `held`, unless
    /// the client already has that result.
    fn with_index(&self, held: Held, current: u64, response: Response) -> Response {
        let indexes = &self.caller.app.views.consul_indexes;
        with_index(indexes.issue(held, current), response)
    }

    /// Fails while the node answers no discovery requests.
    fn view(&self) -> Result<View, ApiError> {
        let view = self.caller.app.view();
        if view.snapshot.may_answer() {
            Ok(view)
        } else {
            Err(not_ready(&view.snapshot))
        }
    }

    fn reading<'a>(
        &'a self,
        view: &'a View,
        coordinates: Option<&'a Coordinates>,
        meter: &'a Meter,
    ) -> Result<Reading<'a>, ApiError> {
        Ok(Reading {
            catalog: Catalog::partial(view),
            awaits_restarts: view.snapshot.authority.awaits_restarts,
            query: &self.query,
            filter: self.query.selector(meter)?,
            coordinates,
            meter,
            steps_per_tag: self.query.steps_per_tag(),
        })
    }

    /// Blocks while the client's index shows that it has the current result. Returns that index with the changes that
    /// the client is known to have seen (`Held`), the result's own index, and its content if that is still cached.
    async fn wait(
        &self,
        topic: Topic,
        read: &CachedRead<'_>,
    ) -> Result<(Held, u64, Option<Content>), ApiError> {
        let blocking = Blocking {
            caller: &self.caller,
            read,
            topic,
        };
        let indexes = &self.caller.app.views.consul_indexes;
        let mut held = Held::default();
        // Given the result's index, this returns how long to block, or `None` to answer at once.
        let patience = |current| {
            held = indexes.held(self.query.after, current);
            held.patience(current, self.query.timeout())
        };
        let (index, content) = blocking.wait(patience, || self.view()).await?;
        Ok((held, index, content))
    }
}

/// Responds with a small value without blocking, whether or not the node is ready.
pub(super) fn answer_now(app: &App, value: &impl Serialize) -> Answer {
    let json = axum::Json(value).into_response();
    Ok(with_index(current_index(app), json))
}

/// Like [`answer_now`], for a response that can be large or expensive.
pub(super) async fn answer_with(
    app: &App,
    lane: Lane,
    write: impl Fn(&mut Output<'_>) -> Written + Send + Sync + 'static,
) -> Answer {
    let index = current_index(app);
    Ok(with_index(index, app.renderer.json(lane, write).await?))
}

fn current_index(app: &App) -> u64 {
    app.views
        .consul_indexes
        .issue_latest(app.view().consul_index(Topic::All))
}

fn with_index(index: u64, response: Response) -> Response {
    let name = header::HeaderName::from_static;
    let value = HeaderValue::from_static;
    let head = [
        (header::CACHE_CONTROL, value("no-store")),
        (name("x-consul-index"), index.into()),
        // The catalog has no leader. These are the values of a healthy Consul cluster.
        (name("x-consul-knownleader"), value("true")),
        (name("x-consul-lastcontact"), value("0")),
    ];
    (head, response).into_response()
}
