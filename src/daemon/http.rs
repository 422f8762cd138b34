//! The HTTP API and the web page.
//!
//! Reads are served from the node's latest snapshot. Only those that show sampled values wait for
//! the protocol task. Writes go through the node's handle.
//!
//! A request passes through `server` (connections and TLS), `router` and `middleware` to a handler
//! in `routes`, `consul` or `page`. Handlers parse it with `extract`, reach the node through
//! `state` or `agent`, and report errors with `error`.
//!
//! All requests share the three `budgets`, and wait for changes through `caller`. A response whose
//! size or cost depends on the cluster or the request goes through `render`, which runs it with `work`.

pub(super) mod access;
pub(super) mod agent;
pub(super) mod budgets;
pub(super) mod caller;
pub(super) mod error;
pub(super) mod extract;
pub(super) mod middleware;
pub(super) mod openapi;
mod page;
pub(super) mod render;
pub(super) mod route;
pub(super) mod routes;
pub(super) mod server;
pub(super) mod state;
pub(super) mod status;

#[cfg(test)]
pub(crate) mod tests;

pub(crate) use self::access::anonymous::Rules;
pub(crate) use self::agent::{Reloads, RestartReply, RestartRequests};
pub(crate) use self::state::{ConfigState, PendingProblems, ProblemSource, Writes};
