//! Answers reads of the catalog, with caching and blocking.

use std::sync::OnceLock;

use axum::body::Bytes;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use super::{Answer, ConsulQuery};
use crate::daemon::http::agent::Agent;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::permits::Pool;
use crate::daemon::http::problem::{Problem, too_many_blocked};
use crate::daemon::http::response_cache::Entry;
use crate::daemon::http::routes::health::not_ready;
use crate::daemon::http::state::App;
use crate::daemon::services::catalog::{Catalog, Host, Instance};
use crate::daemon::services::{Scope, View};
use crate::node::Coordinates;

/// Means this node in `near`.
const NEAR_AGENT: &str = "_agent";

pub(super) type Encoded = Result<Bytes, Problem>;

/// One read of the catalog.
pub(super) struct Lookup {
    app: Agent,
    pub(super) query: ConsulQuery,
    /// Set only for the final rendering. Coordinates drift, so they do not count as a change.
    pub(super) coordinates: OnceLock<Coordinates>,
    entry: Entry,
}

/// The result of a query, and the view that it describes.
struct Current {
    view: View,
    index: u64,
    body: Bytes,
}

impl FromRequestParts<Agent> for Lookup {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, app: &Agent) -> Result<Self, Problem> {
        let query = ConsulQuery::of(&Parameters::of(&parts.uri)?, &app.node.snapshot())?;
        // Watchers share a response, whatever their index.
        let parameters = parts.uri.query().unwrap_or_default().split('&');
        let key = parameters
            .filter(|pair| !pair.starts_with("index=") && !pair.starts_with("wait="))
            .fold(format!("{}?", parts.uri.path()), |key, pair| {
                key + pair + "&"
            });
        Ok(Lookup {
            app: app.clone(),
            query,
            coordinates: OnceLock::new(),
            entry: app.responses.entry(&key),
        })
    }
}

impl Lookup {
    /// The hosts that match `node-meta`, sorted by `near`.
    pub(super) fn hosts<'a>(&self, catalog: Catalog<'a>) -> Vec<Host<'a>> {
        let hosts = catalog.hosts().filter(|host| self.query.keeps(*host));
        self.sorted(catalog, hosts.collect(), |host| host)
    }

    /// The instances of `name` that match `node-meta` and `tag`, sorted by `near`.
    pub(super) fn instances<'a>(&self, catalog: Catalog<'a>, name: &str) -> Vec<Instance<'a>> {
        // The name is the rest of the path, so the router leaves a trailing slash on it.
        let name = match name.strip_suffix('/') {
            Some(trimmed) if catalog.instances(name).next().is_none() => trimmed,
            _ => name,
        };
        let instances = catalog
            .instances(name)
            .filter(|one| self.query.keeps(one.host) && self.query.keeps_service(one.service));
        self.sorted(catalog, instances.collect(), |one| &one.host)
    }

    fn sorted<T>(
        &self,
        catalog: Catalog<'_>,
        mut items: Vec<T>,
        host: impl Fn(&T) -> &Host<'_>,
    ) -> Vec<T> {
        let origin = self.query.near.as_deref().and_then(|name| match name {
            NEAR_AGENT => catalog.host(catalog.local.as_str()),
            name => catalog.host(name),
        });
        if let Some((Host { member, .. }, coordinates)) = origin.zip(self.coordinates.get()) {
            if member.local {
                // The measured round-trip times order the members that have no coordinate.
                items.sort_by(|a, b| host(a).compare_distance(host(b)));
            }
            coordinates.sort_nearest(&member.name, &mut items, |item| &host(item).member.name);
        }
        items
    }

    /// Responds with the output of `render`, which must read nothing outside `scope`. If the client
    /// already has that output, first blocks until it changes or the wait elapses.
    pub(super) async fn answer(
        &self,
        scope: Scope,
        render: impl Fn(Catalog<'_>) -> Encoded,
    ) -> Answer {
        if self.query.near.is_some() {
            // The order also depends on the sampled round-trip times.
            self.app.sampled().await;
            return self.answer_with_coordinates(scope, &render, &render).await;
        }
        let current = self.wait(scope, &render).await?;
        Ok(respond(current.index, current.body))
    }

    /// Blocks on the output of `watched`, and responds with that of `render`, which can also read
    /// the coordinates. They are fetched first, so that they do not delay the news of a change.
    pub(super) async fn answer_with_coordinates(
        &self,
        scope: Scope,
        watched: impl Fn(Catalog<'_>) -> Encoded,
        render: impl Fn(Catalog<'_>) -> Encoded,
    ) -> Answer {
        let coordinates = self.app.node.coordinates().await;
        let current = self.wait(scope, &watched).await?;
        self.coordinates.get_or_init(|| coordinates);
        Ok(respond(
            current.index,
            render(Catalog::partial(&current.view))?,
        ))
    }

    /// Blocks if this node has given out the client's index since the result changed. Any other
    /// index, including one from another node or from before a restart, returns immediately.
    async fn wait(
        &self,
        scope: Scope,
        render: &impl Fn(Catalog<'_>) -> Encoded,
    ) -> Result<Current, Problem> {
        let current = self.current(scope, render).await?;
        let known = current.index;
        let latest = current
            .view
            .index(Scope::All)
            .max(current.view.snapshot.index);
        if !(known..=latest).contains(&self.query.after) {
            return Ok(current);
        }
        drop(current);
        let _permit = self
            .app
            .permits
            .take(Pool::Blocked)
            .ok_or_else(|| too_many_blocked("index"))?;
        let changed = async {
            // The result is read again after subscribing, so no change can fall between the two.
            let mut watcher = self.app.views.watch(scope);
            let is_known = |current: Current| current.index == known;
            while is_known(self.current(scope, render).await?) && watcher.changed().await {}
            Ok::<_, Problem>(())
        };
        tokio::select! {
            result = changed => result?,
            () = tokio::time::sleep(self.query.timeout()) => {}
            () = self.app.stopping() => {}
        }
        self.current(scope, render).await
    }

    async fn current(
        &self,
        scope: Scope,
        render: &impl Fn(Catalog<'_>) -> Encoded,
    ) -> Result<Current, Problem> {
        // The view is taken under the lock, so the entry never goes back to an older one.
        let mut rendered = self.entry.lock().await;
        let view = self.app.view();
        let catalog = Catalog::of(&view).ok_or_else(|| not_ready(&view.snapshot))?;
        let (index, body) = self
            .app
            .responses
            .refresh(&mut rendered, view.index(scope), || render(catalog))?;
        Ok(Current { view, index, body })
    }
}

pub(super) fn encode(value: &impl Serialize) -> Encoded {
    Ok(serde_json::to_vec(value)?.into_boxed_slice().into())
}

/// Responds without blocking, whether or not the node is ready.
pub(super) fn answer_now(app: &App, value: &impl Serialize) -> Answer {
    Ok(respond(app.node.snapshot().index, encode(value)?))
}

fn respond(index: u64, body: Bytes) -> Response {
    let (name, value) = (header::HeaderName::from_static, HeaderValue::from_static);
    let head = [
        (header::CONTENT_TYPE, value("application/json")),
        (header::CACHE_CONTROL, value("no-store")),
        // Clients treat 0 as "no index".
        (name("x-consul-index"), index.max(1).into()),
        (name("x-consul-knownleader"), value("true")),
        (name("x-consul-lastcontact"), value("0")),
    ];
    (head, body).into_response()
}
