//! Answers reads of the catalog, with caching and blocking.

use axum::body::Bytes;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use super::{Answer, ConsulQuery};
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::problem::{Problem, too_many_blocked};
use crate::daemon::http::routes::health::not_ready;
use crate::daemon::http::state::App;
use crate::daemon::services::catalog::{Catalog, Host, Instance};
use crate::member::keyed_hash;
use crate::node::Coordinates;

/// Domain separator for the keyed hash.
const BODY_HASH_DOMAIN: u64 = 0x636f_6e73;
/// Means this node in `near`.
const NEAR_AGENT: &str = "_agent";

pub(super) type Encoded = Result<Bytes, Problem>;

/// One read of the catalog.
pub(super) struct Lookup {
    app: App,
    pub(super) query: ConsulQuery,
    /// Empty unless they were loaded. They stay fixed while the request blocks.
    pub(super) coordinates: Coordinates,
    /// `None` if the response depends on more than the snapshot.
    cache_key: Option<String>,
}

impl FromRequestParts<App> for Lookup {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, Problem> {
        let query = ConsulQuery::of(&Parameters::of(&parts.uri)?, &app.node.snapshot())?;
        // Watchers share a response, whatever their index.
        let parameters = parts.uri.query().unwrap_or_default().split('&');
        let key = parameters
            .filter(|pair| !pair.starts_with("index=") && !pair.starts_with("wait="))
            .fold(format!("{}?", parts.uri.path()), |key, pair| {
                key + pair + "&"
            });
        let mut lookup = Lookup {
            app: app.clone(),
            query,
            coordinates: Coordinates::default(),
            cache_key: Some(key),
        };
        if lookup.query.near.is_some() {
            lookup.load_coordinates().await;
        }
        Ok(lookup)
    }
}

impl Lookup {
    pub(super) async fn load_coordinates(&mut self) {
        self.coordinates = self.app.node.coordinates().await;
        self.cache_key = None;
    }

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
        if let Some(Host { member, .. }) = origin {
            if member.local {
                // The measured round-trip times order the members that have no coordinate.
                items.sort_by(|a, b| host(a).compare_distance(host(b)));
            }
            self.coordinates
                .sort_nearest(&member.name, &mut items, |item| &host(item).member.name);
        }
        items
    }

    /// Responds with the output of `render`. If the client has the current index, first blocks until
    /// that output changes or the wait elapses.
    ///
    /// Any other index, including a higher one from another node, returns immediately.
    pub(super) async fn answer(&self, render: impl Fn(Catalog<'_>) -> Encoded) -> Answer {
        let (index, body) = self.current(&render)?;
        if self.query.after == 0 || self.query.after != index {
            return Ok(respond(index, body));
        }
        let _permit = self
            .app
            .blocked
            .try_acquire()
            .map_err(|_| too_many_blocked("index"))?;
        let known = hash(&body);
        // Free the body before a long wait.
        drop(body);
        tokio::select! {
            () = self.changed(index, known, &render) => {}
            () = tokio::time::sleep(self.query.timeout()) => {}
            () = self.app.stopping() => {}
        }
        let (index, body) = self.current(&render)?;
        Ok(respond(index, body))
    }

    /// Completes when the output no longer has the hash `known`, or becomes an error.
    async fn changed(&self, mut index: u64, known: u64, render: &impl Fn(Catalog<'_>) -> Encoded) {
        let mut changes = self.app.node.changes();
        loop {
            if self.app.node.snapshot().index != index {
                match self.current(render) {
                    Ok((latest, body)) if hash(&body) == known => index = latest,
                    _ => return,
                }
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// The index and body for the latest snapshot.
    fn current(&self, render: &impl Fn(Catalog<'_>) -> Encoded) -> Result<(u64, Bytes), Problem> {
        let view = self.app.view();
        let catalog = Catalog::of(&view).ok_or_else(|| not_ready(&view.snapshot))?;
        let body = match &self.cache_key {
            Some(key) => self
                .app
                .responses
                .get_or_encode(&view.snapshot, key, || render(catalog)),
            None => render(catalog),
        };
        Ok((catalog.index, body?))
    }
}

pub(super) fn hash(body: &[u8]) -> u64 {
    keyed_hash(BODY_HASH_DOMAIN, body)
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
