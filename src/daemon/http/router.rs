//! The route table and the middleware applied to each route.

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::{HeaderValue, StatusCode, Uri, header};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, delete, get, post, put};

use super::compat::{consul, prometheus};
use super::extract::body::{BODY_BYTES_MAX, EVENT_BODY_BYTES_MAX, METADATA_BODY_BYTES_MAX};
use super::middleware::guard::{admit, admit_write};
use super::middleware::idempotency::{Once, Rule, once};
use super::page;
use super::problem::Problem;
use super::routes::events::publish;
use super::routes::{
    agreement, events, explain, forget, health, keys, lifecycle, local, maintenance, members,
    metadata, outbox, paths, reachability, ring,
};
use super::state::App;

const TAGS: &str = "/v1/self/tags";
const SERVICE: &str = "/v1/self/services/{name}";

pub(super) const OPENAPI: &str = include_str!("openapi.json");

/// Every route: method, path, handler. The API's description lists exactly these.
pub(super) fn routes(app: &App) -> Vec<(&'static str, &'static str, MethodRouter<App>)> {
    let changing = Changing(app);
    let own = vec![
        ("get", "/v1/members", get(members::list)),
        ("get", "/v1/members/{name}", get(members::one)),
        ("get", "/v1/members/{name}/explain", get(explain::show)),
        (
            "delete",
            "/v1/members/{name}",
            changing.small(delete(forget::forget)),
        ),
        ("get", "/v1/events", get(events::list)),
        ("post", "/v1/events", changing.event(post(publish::publish))),
        ("get", "/v1/events/{id}", get(events::one)),
        ("get", "/v1/self", get(local::show)),
        ("get", TAGS, get(metadata::tags)),
        ("put", TAGS, changing.large(put(metadata::put_tags))),
        ("get", SERVICE, get(metadata::service)),
        ("put", SERVICE, changing.large(put(metadata::put_service))),
        (
            "delete",
            SERVICE,
            changing.small(delete(metadata::remove_service)),
        ),
        (
            "post",
            "/v1/maintenance",
            changing.small(post(maintenance::begin)),
        ),
        (
            "delete",
            "/v1/maintenance",
            changing.small(delete(maintenance::end)),
        ),
        ("get", "/v1/outbox", get(outbox::list)),
        (
            "delete",
            "/v1/outbox/{id}",
            changing.small(delete(outbox::discard)),
        ),
        (
            "post",
            "/v1/outbox/{id}/redrive",
            changing.small(post(outbox::redrive)),
        ),
        ("get", "/v1/keys", get(keys::list)),
        ("post", "/v1/keys", changing.small(post(keys::change))),
        ("get", "/v1/agreement", get(agreement::show)),
        ("get", "/v1/reachability", get(reachability::show)),
        ("get", "/v1/paths", get(paths::show)),
        ("get", "/v1/ring/{*key}", get(ring::show)),
        ("post", "/v1/join", changing.small(post(lifecycle::join))),
        ("post", "/v1/leave", changing.small(post(lifecycle::leave))),
        ("get", "/v1/sd/prometheus", get(prometheus::targets)),
        ("get", "/livez", get(health::live)),
        ("get", "/readyz", get(health::ready)),
        ("get", "/metrics", get(metrics)),
        ("get", "/openapi.json", get(openapi)),
        ("get", "/", get(page::index)),
        ("get", "/page/{file}", get(page::file)),
    ];
    own.into_iter().chain(consul::routes()).collect()
}

/// Makes the routes that change something: who may use them, how large their bodies may be, and
/// that one with an idempotency key is worked on once.
struct Changing<'a>(&'a App);

impl Changing<'_> {
    fn small(&self, route: MethodRouter<App>) -> MethodRouter<App> {
        self.layered(route, Once::Leased, BODY_BYTES_MAX)
    }

    fn large(&self, route: MethodRouter<App>) -> MethodRouter<App> {
        self.layered(route, Once::Leased, METADATA_BODY_BYTES_MAX)
    }

    fn event(&self, route: MethodRouter<App>) -> MethodRouter<App> {
        self.layered(route, Once::Transacted, EVENT_BODY_BYTES_MAX)
    }

    fn layered(&self, route: MethodRouter<App>, how: Once, body_max: usize) -> MethodRouter<App> {
        let app = self.0.clone();
        let rule = Rule {
            app: app.clone(),
            once: how,
            body_max,
        };
        route
            .layer(DefaultBodyLimit::max(body_max))
            .route_layer(from_fn_with_state(rule, once))
            .route_layer(from_fn_with_state(app, admit_write))
    }
}

pub(super) fn router(app: App) -> Router {
    routes(&app)
        .into_iter()
        .fold(Router::new(), |router, (_, path, handler)| {
            // A trailing slash is ignored, except after a wildcard, where it is part of the value.
            if path == "/" || path.contains('*') {
                return router.route(path, handler);
            }
            router
                .route(&format!("{path}/"), handler.clone())
                .route(path, handler)
        })
        .method_not_allowed_fallback(wrong_method)
        .fallback(unknown_route)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(from_fn_with_state(app.clone(), admit))
        .with_state(app)
}

async fn unknown_route(uri: Uri) -> Problem {
    let detail = format!(
        "no route matches {:?}; see /openapi.json for the available routes",
        uri.path()
    );
    Problem::new(StatusCode::NOT_FOUND, detail)
}

async fn wrong_method(uri: Uri) -> Problem {
    let detail = format!(
        "method not allowed for {:?}; the Allow header lists the supported methods",
        uri.path()
    );
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, detail)
}

async fn metrics(axum::extract::State(app): axum::extract::State<App>) -> Response {
    let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    let body = app.metrics.render(&app.node.snapshot());
    ([(header::CONTENT_TYPE, kind)], body).into_response()
}

async fn openapi() -> Response {
    let kind = HeaderValue::from_static("application/json");
    ([(header::CONTENT_TYPE, kind)], OPENAPI).into_response()
}
