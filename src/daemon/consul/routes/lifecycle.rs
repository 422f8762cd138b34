//! `/v1/agent`: `join`, `leave`, `force-leave` and `reload`. Success is an empty 200.
//!
//! The default port of `join` is the agent's gossip port, and an unreachable address is retried. After `leave`, the
//! agent keeps the peers that are saved in its data directory.
//!
//! The extractor `DefaultNamespace` refuses a request for another Consul namespace or partition.

use axum::extract::State;

use super::doc::write_doc;
use super::refusals::DefaultNamespace;
use super::{Named, Written};
use crate::daemon::credentials::scope::Scope::Admin;
use crate::daemon::diagnostics::history::Audit;
use crate::daemon::http::agent::Agent;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::route::Route;
use crate::daemon::http::routes::local::lifecycle;
use crate::daemon::http::routes::membership::forget;
use crate::daemon::settings::Product;
use crate::node::{AddressSpec, DEFAULT_GOSSIP_PORT};
use crate::protocol::Forgetting;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::put(Admin, "/v1/agent/join/{address}", join, join_doc),
        Route::put(Admin, "/v1/agent/leave", leave, leave_doc),
        Route::put(
            Admin,
            "/v1/agent/force-leave/{name}",
            force_leave,
            force_leave_doc,
        ),
        Route::put(Admin, "/v1/agent/reload", reload, reload_doc),
    ]
}

async fn join(
    _: DefaultNamespace,
    State(app): State<Agent>,
    audit: Audit,
    address: Named,
    query: Parameters,
) -> Written {
    refuse_wan(&query)?;
    let address = gossip_address(&path_text(address)?, app.node.snapshot().node.bound.port());
    lifecycle::join_through(&app, &audit, vec![address])
        .await
        .map(drop)
}

fn join_doc() -> Operation {
    write_doc("consulJoin", "join a cluster")
        .path(
            "address",
            string(),
            "HOST[:PORT]. The default is this agent's gossip port. Port 8301 means 7480, unless \
             this agent uses 8301.",
        )
        .error(502, "The join failed; `results` gives the cause.")
}

/// Adds the port to a join address. As in Consul, the default is the agent's own. Consul's usual port 8301 becomes
/// rumord's, as it does in `rumord config import`, unless this agent really uses 8301.
fn gossip_address(text: &str, own_port: u16) -> String {
    // An SRV name, which starts with `_`, has no port. An invalid address is passed on too, because the join reports
    // it.
    let spec = match text.parse::<AddressSpec>() {
        Ok(spec) if !text.starts_with('_') => spec,
        _ => return text.into(),
    };
    let port = match spec.port().unwrap_or(own_port) {
        port if port == Product::Consul.gossip_port() && port != own_port => DEFAULT_GOSSIP_PORT,
        port => port,
    };
    spec.with_port(port).to_string()
}

async fn leave(State(app): State<Agent>, audit: Audit) -> Written {
    lifecycle::leave_cluster(&app, &audit).await.map(drop)
}

fn leave_doc() -> Operation {
    write_doc("consulLeave", "leave the cluster and stop the agent")
}

async fn force_leave(
    _: DefaultNamespace,
    State(app): State<Agent>,
    audit: Audit,
    name: Named,
    query: Parameters,
) -> Written {
    refuse_wan(&query)?;
    match forget::remove(&app, &audit, &path_text(name)?, query.flag("prune")?).await? {
        // A member that has answered the probe stays, and so does this node itself. Consul also reports success for a
        // member that is running.
        (Forgetting::Refused { .. } | Forgetting::Itself, _) => Ok(()),
        (_, result) => result.map(drop),
    }
}

fn force_leave_doc() -> Operation {
    write_doc("consulForceLeave", "remove a member from the whole cluster")
        .description("A member that answers a probe stays, which is no error.")
        .path(
            "name",
            string(),
            "The member's name or full name, ignoring case.",
        )
        .flag(
            "prune",
            "Do not wait for the probe. A running member returns by itself.",
        )
        .error(404, "No member has this name.")
        .error(503, "This node is isolated, busy or not ready.")
}

async fn reload(State(app): State<Agent>, audit: Audit) -> Written {
    lifecycle::reload_settings(&app, &audit).await.map(drop)
}

fn reload_doc() -> Operation {
    write_doc("consulReload", "reload the configuration")
        .error(409, "A file is invalid, or a setting could not be applied.")
}

/// Ignoring `wan` would apply a request that is meant for another datacenter to this one.
fn refuse_wan(query: &Parameters) -> Written {
    let remedy = "there is no WAN pool; forward DNS between separate clusters instead";
    if query.flag("wan")? {
        return Err(ApiError::parameter("wan", remedy));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_address_gets_the_port_of_the_imported_peer() {
        for (text, own_port, expected) in [
            ("n2", 9301, "n2:9301"),
            ("n2:8301", 9301, "n2:7480"),
            ("n2:8301", 8301, "n2:8301"),
            ("n2:9301", 7480, "n2:9301"),
            ("fd00::8301", 7480, "[fd00::8301]:7480"),
            ("_gossip._tcp.example", 7480, "_gossip._tcp.example"),
        ] {
            assert_eq!(gossip_address(text, own_port), expected);
        }
    }
}
