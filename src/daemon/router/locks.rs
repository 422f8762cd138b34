//! The parts of the API that the Cargo feature `locks` adds.

use axum::http::StatusCode;

use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::body::parse;
use crate::daemon::http::route::Route;
use crate::daemon::http::routes::locks::{LockRenewal, LockRequest};
use crate::daemon::http::routes::{locks, voters};
use crate::daemon::locks::lease;

pub(crate) fn routes() -> impl Iterator<Item = Route> {
    locks::routes().into_iter().chain(voters::routes())
}

/// Runs the parsers of lock requests, for fuzzing.
pub(crate) fn read_untrusted(body: &[u8]) -> [Result<(), ApiError>; 2] {
    let invalid = |detail| ApiError::new(StatusCode::BAD_REQUEST, detail);
    let fields = parse::<serde_json::Value>(body).unwrap_or_default();
    let text = |name: &str| fields[name].as_str().unwrap_or_default();
    let values = lease::parse_holder(text("holder"))
        .and(lease::parse_value(text("value")))
        .and(lease::parse_ttl(text("ttl")));
    [
        parse::<LockRequest>(body).and(values.map(drop).map_err(invalid)),
        parse::<LockRenewal>(body).map(drop),
    ]
}
