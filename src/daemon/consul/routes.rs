//! The service discovery part of Consul's HTTP API.
//!
//! The cluster is the only datacenter. Members that have left appear only in `/v1/agent/members`.
//! Dead members remain, as critical, until they are forgotten.

mod agent;
mod catalog;
mod coordinates;
mod doc;
mod filter;
mod health;
mod json;
mod lifecycle;
mod local;
mod lookup;
mod query;
mod refusals;
mod registration;
pub(crate) mod unsupported;

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;

pub(crate) use self::query::ConsulQuery;
pub(crate) use self::unsupported::unsupported;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::route::Route;

type Answer = Result<Response, ApiError>;
type Written = Result<(), ApiError>;
type Named = Result<Path<String>, PathRejection>;

pub(crate) fn routes() -> impl Iterator<Item = Route> {
    let groups = [
        agent::routes(),
        local::routes(),
        registration::routes(),
        lifecycle::routes(),
        catalog::routes(),
        health::routes(),
        coordinates::routes(),
    ];
    groups.into_iter().flatten().map(Route::token_in_query)
}
