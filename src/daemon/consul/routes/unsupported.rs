//! The parts of Consul's API that rumord lacks.

use axum::http::StatusCode;

use crate::daemon::http::error::ApiError;

/// Returns 501 if `path`, which has no route, belongs to Consul's API. Clients would take 404 for
/// an empty result, and watchers would ask again without a pause.
pub(crate) fn unsupported(path: &str) -> Option<ApiError> {
    let mut segments = path.strip_prefix("/v1/")?.split('/');
    let reason = match (segments.next()?, segments.next()) {
        ("kv" | "session" | "txn", _) => {
            "there are no sessions and no key-value store; keep Consul or etcd for them, or distribute a \
             setting as in docs/recipes/settings-for-all-hosts.md"
        }
        ("connect" | "discovery-chain" | "config", _)
        | ("agent" | "catalog" | "health", Some("connect" | "ingress" | "gateway-services")) => {
            "there is no service mesh; turn off Connect in the client"
        }
        ("acl", _) | ("agent", Some("token")) => {
            "there are no ACLs; use the scopes of --http-token-file"
        }
        ("event", Some(_)) => "use /v1/events",
        ("query", _) => "there are no prepared queries; use /v1/health/service/NAME",
        ("operator" | "snapshot", _) => "there are no servers",
        ("namespace" | "namespaces" | "partition" | "partitions" | "peering" | "peerings", _)
        | ("exported-services" | "imported-services", _) => {
            "a cluster has one catalog and no peers"
        }
        ("catalog", Some("register" | "deregister")) => {
            "each agent owns its services; use /v1/agent/service/register, with an Address for an \
             external service"
        }
        ("agent", Some("metrics")) => "use /metrics",
        ("agent" | "catalog" | "health" | "coordinate" | "status" | "internal", Some(_)) => {
            "see /openapi.json for the available routes"
        }
        _ => return None,
    };

    let detail = format!("rumord does not implement this Consul route: {reason}");
    Some(ApiError::new(StatusCode::NOT_IMPLEMENTED, detail))
}
