//! The HTTP API and the web page.
//!
//! Reads are served from the node's latest snapshot. Only those that show sampled values wait for
//! the protocol task. Writes go through the node's handle.
//!
//! A request passes through `server` (connections and TLS), `router` and `middleware` to a handler
//! in `routes`, `compat` or `page`. Handlers parse it with `extract`, reach the node through
//! `state` and report errors with `problem`.

mod access;
#[cfg(feature = "daemon")]
mod compat;
mod extract;
#[cfg(feature = "daemon")]
mod fuzz;
mod middleware;
mod openapi;
mod page;
mod permits;
mod problem;
#[cfg(feature = "daemon")]
mod response_cache;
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

#[cfg(test)]
pub(in crate::daemon) mod tests;

pub use self::access::Writes;
#[cfg(feature = "daemon")]
#[doc(hidden)]
pub use self::fuzz::read_untrusted;
#[cfg(feature = "daemon")]
pub use self::serve::serve;
#[cfg(feature = "daemon")]
pub(crate) use self::serve::{Subsystems, follow_catalog, serve_agent};
#[cfg(feature = "daemon")]
pub use self::state::State;
pub use self::state::{Membership, Pending};
