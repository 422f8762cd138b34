//! Redirects an API path with repeated slashes, as Consul does.
//!
//! Serving such a path directly could bypass the path rules of a proxy in front of the agent. A
//! redirect removes only the first repetition, because a later one may belong to a key or an ID,
//! and the route matches as soon as everything before those is clean.
//!
//! A path such as `//v1/catalog/services` gets 301, or 307 for a write. Slashes in an ID are kept.

use axum::http::{Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};

/// Redirects a Consul lookup such as `/v1/health/service//web` before it is routed. Its route would take the second
/// slash for a part of the name, and find nothing. Unlike the IDs and keys of other routes, these names never start
/// with one.
pub(super) fn redirect_lookup(method: &Method, uri: &Uri) -> Option<Response> {
    match Vec::from_iter(uri.path().splitn(6, '/'))[..] {
        ["", "v1", "catalog" | "health" | "coordinate", _, "", _] => redirect(method, uri),
        _ => None,
    }
}

/// Redirects to the path without its first repeated slash. Returns `None` if it has none, or is not an API path.
pub(super) fn redirect(method: &Method, uri: &Uri) -> Option<Response> {
    let (before, after) = uri.path().split_once("//")?;
    let path = format!("{before}/{}", after.trim_start_matches('/'));
    // Browsers would take another start, such as `/\`, for the name of a host.
    if !path.starts_with("/v1/") {
        return None;
    }

    let location = match uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path,
    };
    // After a 301, many clients would repeat a write as a GET.
    let status = if method.is_safe() {
        StatusCode::MOVED_PERMANENTLY
    } else {
        StatusCode::TEMPORARY_REDIRECT
    };
    Some((status, [(header::LOCATION, location)]).into_response())
}
