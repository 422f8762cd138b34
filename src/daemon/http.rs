//! The HTTP API and the web page. Needs the feature `status`.
//!
//! Reads are served from the node's latest snapshot. Only those that show sampled values wait for
//! the protocol task. Writes go through the node's handle.
//!
//! A request passes through `server` (connections and TLS), `router` and `middleware` to a handler
//! in `routes`, `compat` or `page`. Handlers parse it with `extract`, reach the node through
//! `state` or `agent`, and report errors with `problem`.
//!
//! All requests share the three `budgets`, and wait for changes through `caller`. A response whose
//! size or cost depends on the cluster or the request goes through `render`, which runs it with `work`.

#[cfg(feature = "daemon")]
mod access;
#[cfg(feature = "daemon")]
mod agent;
#[cfg(feature = "daemon")]
mod anonymous;
mod blocking;
mod budgets;
mod caller;
#[cfg(feature = "daemon")]
mod compat;
mod extract;
#[cfg(feature = "daemon")]
mod fuzz;
#[cfg(feature = "daemon")]
mod held;
#[cfg(feature = "locks")]
mod locks;
#[cfg(feature = "daemon")]
mod middleware;
mod openapi;
mod page;
#[cfg(feature = "daemon")]
mod pattern;
mod problem;
mod render;
mod response_cache;
#[cfg(feature = "daemon")]
mod route;
#[cfg(feature = "daemon")]
mod router;
mod routes;
#[cfg(feature = "daemon")]
mod serve;
#[cfg(feature = "daemon")]
mod server;
mod state;
pub(super) mod status;
mod table;
mod work;

#[cfg(test)]
pub(in crate::daemon) mod tests;

#[cfg(feature = "daemon")]
pub(crate) use self::agent::{Reloads, RestartReply, RestartRequests};
#[cfg(feature = "daemon")]
pub(crate) use self::anonymous::Rules;
#[cfg(feature = "daemon")]
#[doc(hidden)]
pub use self::fuzz::read_untrusted;
#[cfg(feature = "daemon")]
pub(crate) use self::serve::{Subsystems, serve_agent};
#[cfg(feature = "daemon")]
pub(crate) use self::state::{ConfigState, Findings, ProblemSource, Writes};

/// A build without locks has no routes or parsers for them.
#[cfg(all(feature = "daemon", not(feature = "locks")))]
mod locks {
    pub(super) fn routes() -> [super::route::Route; 0] {
        []
    }

    pub(super) fn read_untrusted(_: &[u8]) -> [Result<(), super::problem::Problem>; 0] {
        []
    }
}
