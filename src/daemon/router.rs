//! The route table of the HTTP API, and the middleware applied to each route.
//!
//! A route names its path, its handler and the function that describes it for OpenAPI. A write first names the *scope*
//! that a credential must have, such as `Admin`. A read has the scope `Read`.

mod fuzz;
#[cfg(feature = "locks")]
mod locks;
pub(super) mod serve;
mod slashes;

/// A build without locks has no routes or parsers for them.
#[cfg(not(feature = "locks"))]
mod locks {
    pub(crate) fn routes() -> [crate::daemon::http::route::Route; 0] {
        []
    }

    pub(super) fn read_untrusted(
        _: &[u8],
    ) -> [Result<(), crate::daemon::http::error::ApiError>; 0] {
        []
    }
}

use std::sync::{Arc, OnceLock};

use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, Uri, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use serde_json::json;

pub use self::fuzz::read_untrusted;
pub(crate) use self::serve::{Api, Subsystems};
use super::consul;
use super::credentials::scope::Scope::{Admin, Events, Queries, Read, Services};
use super::http::access::Peer;
use super::http::access::anonymous::Restriction;
use super::http::agent::Agent;
use super::http::budgets::Limit;
use super::http::error::ApiError;
use super::http::extract::body::{EVENT_BODY_BYTES_MAX, METADATA_BODY_BYTES_MAX};
use super::http::middleware::guard::admit;
use super::http::middleware::idempotency::KeyMode;
use super::http::openapi::{Operation, document};
use super::http::route::Route;
use super::http::routes::diagnostics::paths;
use super::http::routes::events::publish;
use super::http::routes::local::{lifecycle, maintenance, metadata};
use super::http::routes::membership::{agreement, coordinates, forget};
use super::http::routes::services::{prometheus, registration, retire};
use super::http::routes::{keys, outbox, queries};
use super::http::status;

/// The reads that never need credentials. Health probes cannot send any, and the page must load
/// before it can ask for a token.
const PUBLIC: [&str; 7] = [
    "/livez",
    "/readyz",
    "/v1/status/leader",
    "/v1/status/peers",
    "/",
    "/page/{file}",
    "/openapi.json",
];

/// The reads that show event payloads or the output of handlers. By default, they need a credential beyond loopback.
const PRIVATE: [&str; 4] = ["/v1/events", "/v1/events/{id}", "/v1/history", "/v1/outbox"];

/// The writes that could take over the cluster's key or its locks. They need a credential from every address.
const PRIVILEGED: [&str; 4] = [
    "/v1/keys",
    "/v1/voters/init",
    "/v1/voters/replace",
    "/v1/voters/set",
];

const TAGS: &str = "/v1/self/tags";
const SERVICE: &str = "/v1/self/services/{name}";
const SERVICE_MAINTENANCE: &str = "/v1/self/services/{name}/maintenance";

/// The limit on concurrent requests to `/v1/paths`. They do not count towards the limit on blocking queries, because
/// `rumord doctor` must still work when that is exhausted.
fn connectivity_test_limit() -> Limit {
    Limit::of_route(16, "too many connectivity tests are running; retry later")
}

fn service_routes() -> Vec<Route> {
    vec![
        Route::delete(
            Admin,
            "/v1/services/{name}",
            retire::retire,
            retire::retire_doc,
        ),
        Route::get(SERVICE, registration::show, registration::show_doc),
        Route::put(Services, SERVICE, registration::put, registration::put_doc)
            .body_limit(METADATA_BODY_BYTES_MAX),
        Route::delete(
            Services,
            SERVICE,
            registration::remove,
            registration::remove_doc,
        ),
        Route::post(
            Services,
            SERVICE_MAINTENANCE,
            registration::disable,
            registration::disable_doc,
        ),
        Route::delete(
            Services,
            SERVICE_MAINTENANCE,
            registration::enable,
            registration::enable_doc,
        ),
        Route::get(
            "/v1/self/checks",
            registration::checks,
            registration::checks_doc,
        ),
        Route::put(
            Services,
            "/v1/self/checks/{id}",
            registration::report,
            registration::report_doc,
        ),
    ]
}

/// Every route that is served and documented.
pub(super) fn routes() -> Vec<Route> {
    let own = vec![
        Route::delete(
            Admin,
            "/v1/members/{name}",
            forget::forget,
            forget::forget_doc,
        ),
        // The idempotency key is stored in the same transaction as the event, so no retry can publish it twice.
        Route::post(Events, "/v1/events", publish::publish, publish::publish_doc)
            .body_limit(EVENT_BODY_BYTES_MAX)
            .keys(Some(KeyMode::Transacted)),
        Route::post(Queries, "/v1/queries", queries::send, queries::send_doc)
            .body_limit(EVENT_BODY_BYTES_MAX),
        Route::get(TAGS, metadata::tags, metadata::tags_doc),
        Route::put(Admin, TAGS, metadata::put_tags, metadata::put_tags_doc)
            .body_limit(METADATA_BODY_BYTES_MAX),
        Route::post(
            Admin,
            "/v1/maintenance",
            maintenance::begin,
            maintenance::begin_doc,
        ),
        Route::delete(
            Admin,
            "/v1/maintenance",
            maintenance::end,
            maintenance::end_doc,
        ),
        Route::get("/v1/outbox", outbox::list, outbox::list_doc),
        Route::delete(
            Admin,
            "/v1/outbox/{id}",
            outbox::discard,
            outbox::discard_doc,
        ),
        Route::post(
            Admin,
            "/v1/outbox/{id}/redrive",
            outbox::redrive,
            outbox::redrive_doc,
        ),
        Route::get("/v1/keys", keys::list, keys::list_doc),
        Route::post(Admin, "/v1/keys", keys::change, keys::change_doc),
        Route::get("/v1/agreement", agreement::show, agreement::show_doc),
        Route::get("/v1/coordinates", coordinates::list, coordinates::list_doc),
        Route::get("/v1/paths", paths::show, paths::show_doc).with(&connectivity_test_limit()),
        Route::post(Admin, "/v1/join", lifecycle::join, lifecycle::join_doc),
        Route::post(Admin, "/v1/leave", lifecycle::leave, lifecycle::leave_doc),
        Route::post(
            Admin,
            "/v1/reload",
            lifecycle::reload,
            lifecycle::reload_doc,
        ),
        Route::post(
            Admin,
            "/v1/restart",
            lifecycle::restart,
            lifecycle::restart_doc,
        ),
        Route::get(
            "/v1/sd/prometheus",
            prometheus::targets,
            prometheus::targets_doc,
        ),
        Route::get("/openapi.json", openapi, openapi_doc),
    ];

    // The reads of the cluster's state are listed in `status`.
    let reads = status::routes().into_iter();
    reads
        .map(|read| Route::new(Read, "get", read.path, read.handler, read.doc))
        .chain(own)
        .chain(locks::routes())
        .chain(service_routes())
        .chain(consul::routes())
        .map(with_access_rules)
        .collect()
}

/// Applies the exceptions in `PUBLIC`, `PRIVATE` and `PRIVILEGED` to the scope that a route declares.
fn with_access_rules(mut route: Route) -> Route {
    match route.method {
        "get" if PUBLIC.contains(&route.path) => route.scope = None,
        "get" if PRIVATE.contains(&route.path) => route.restriction = Some(Restriction::Private),
        "post" if PRIVILEGED.contains(&route.path) => {
            route.restriction = Some(Restriction::Privileged)
        }
        _ => {}
    }
    route
}

pub(super) fn router(app: Agent) -> Router {
    routes()
        .into_iter()
        .fold(Router::new(), |router, route| {
            let path = route.path;
            let handler = route.into_service(&app);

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
        .layer(from_fn_with_state(app.clone(), screen))
        .with_state(app)
}

/// The checks for every request. They share a layer, because each layer clones all those inside it on every call.
async fn screen(
    State(app): State<Agent>,
    Extension(peer): Extension<Arc<Peer>>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    // This checks the `Host` header, and restricts the requests that rumord's own health checks make.
    admit(&app, &peer, &request)?;
    // A path with repeated slashes is redirected to its clean form, usually by `unknown_route` or `wrong_method`. But
    // Consul's `/v1/health/service//web` matches a route, as a lookup of the name `/web`, so it is caught here.
    match slashes::redirect_lookup(request.method(), request.uri()) {
        Some(redirect) => Ok(redirect),
        None => Ok(next.run(request).await),
    }
}

async fn unknown_route(method: Method, uri: Uri) -> Response {
    if let Some(redirect) = slashes::redirect(&method, &uri) {
        return redirect;
    }
    if let Some(error) = consul::unsupported(uri.path()) {
        return error.into_response();
    }
    let detail = format!(
        "no route matches {:?}; see /openapi.json for the available routes",
        uri.path()
    );
    ApiError::new(StatusCode::NOT_FOUND, detail).into_response()
}

async fn wrong_method(method: Method, uri: Uri) -> Response {
    // A repeated slash can make the path match another route, which lacks this method.
    if let Some(redirect) = slashes::redirect(&method, &uri) {
        return redirect;
    }
    let detail = format!(
        "method not allowed for {:?}; the Allow header lists the supported methods",
        uri.path()
    );
    ApiError::new(StatusCode::METHOD_NOT_ALLOWED, detail).into_response()
}

async fn openapi() -> Result<Response, ApiError> {
    // Built on first use, because most agents are never asked for it.
    static DOCUMENT: OnceLock<String> = OnceLock::new();
    let text = match DOCUMENT.get() {
        Some(text) => text,
        None => {
            let describe = |route: Route| (route.method, route.path, route.operation());
            let document = document(routes().into_iter().map(describe))?;
            DOCUMENT.get_or_init(|| format!("{document:#}\n"))
        }
    };
    Ok(([(header::CONTENT_TYPE, "application/json")], text.as_str()).into_response())
}

fn openapi_doc() -> Operation {
    Operation::new("describe", "Get this document")
        .without_input()
        .response(200, "The OpenAPI document.")
        .content(200, "application/json", json!({"type": "object"}))
}
