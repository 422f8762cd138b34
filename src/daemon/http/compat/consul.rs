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
mod local;
mod lookup;
mod query;
mod registration;

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::StatusCode;
use axum::response::Response;

pub(crate) use self::query::ConsulQuery;
use crate::daemon::http::problem::Problem;
use crate::daemon::http::route::Route;

type Answer = Result<Response, Problem>;
type Named = Result<Path<String>, PathRejection>;

pub(crate) fn routes() -> impl Iterator<Item = Route> {
    let groups = [
        agent::routes(),
        local::routes(),
        registration::routes(),
        catalog::routes(),
        health::routes(),
        coordinates::routes(),
    ];
    groups.into_iter().flatten().map(Route::token_in_query)
}

/// Returns 501 for a part of Consul's API that rumord lacks. Clients would take 404 to mean that a
/// key does not exist yet, and watchers would ask again without a pause.
pub(crate) fn unsupported(path: &str) -> Option<Problem> {
    let mut segments = path.strip_prefix("/v1/")?.split('/');
    let reason = match (segments.next()?, segments.next()) {
        ("kv" | "session" | "txn", _) => {
            "its key-value store and sessions need consensus, which gossip cannot provide; keep \
             Consul or etcd for them"
        }
        ("connect" | "discovery-chain", _) | ("agent" | "catalog" | "health", Some("connect")) => {
            "there is no service mesh; turn off Connect in the client"
        }
        ("acl", _) => "there are no ACLs; use the scopes of --http-token-file",
        ("event", Some(_)) => "use /v1/events",
        ("catalog", Some("register" | "deregister")) => {
            "each agent owns its services; use /v1/agent/service/register, with an Address for an \
             external service"
        }
        ("agent", Some("join" | "leave" | "force-leave" | "reload")) => {
            "use `rumord join`, `rumord leave` or `rumord forget`, or send SIGHUP to reload"
        }
        _ => return None,
    };
    let detail = format!("rumord does not implement this Consul route: {reason}");
    Some(Problem::new(StatusCode::NOT_IMPLEMENTED, detail))
}
