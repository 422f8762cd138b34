//! The service discovery part of Consul's HTTP API.
//!
//! The cluster is the only datacenter. Members that have left appear only in `/v1/agent/members`.
//! Dead members remain, as critical, until they are forgotten.
//!
//! # Responses that differ from Consul 1.7.3
//!
//! | Case | rumord |
//! |---|---|
//! | `X-Consul-Effective-Consistency`, `X-Consul-Contenthash` | Absent |
//! | Error bodies | JSON problem documents |
//! | Unknown check or `ServiceID` | 404, not 500 |
//! | Invalid filter, command check over HTTP, update of a non-TTL check | 400, not 500 |
//! | Unknown member in `force-leave`; failed `reload`; failed `join` | 404, 409 and 502, not 500 |
//! | Non-default namespace, partition or peer | 400 |
//! | Empty service `Address` in `catalog` and `health` | The node's address |
//! | Service `TaggedAddresses` | Only the registered ones |
//! | `health/checks` for an instance without checks | Its node's checks |
//! | A check's `ServiceTags` | Always current |
//! | Check `Output` in `health` | The start of the first failure's output, and empty while passing; `agent/checks` has the latest |
//! | `serfHealth` output | The member's status |
//! | Maintenance without a reason | Empty `Notes` |
//! | Node `ID` | The 64-bit node ID, padded with zeros |
//! | `CreateIndex`, `ModifyIndex` | The member's generation and version |
//! | Empty lists and maps | Always `[]` and `{}` |
//! | Type and version in `consul members` | The `role` and `build` tags, or else `client` and `rumord` |
//! | `agent/self` | Only names and counts. `Version` is the API level, 1.8.0, beside `RumordVersion` |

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
/// The result of a write, whose success is an empty 200.
type Written = Result<(), ApiError>;
/// The name or ID in a route's path.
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
    groups.into_iter().flatten().map(Route::like_consul)
}
