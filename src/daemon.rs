//! The agent: one node with its HTTP API, DNS server, store, handlers and telemetry.
//!
//! Embedding programs can use parts of it. Each of the features `serde`, `metrics`, `store`,
//! `status` and `daemon` includes those before it.

#[cfg(feature = "daemon")]
mod agent;
#[cfg(feature = "status")]
pub(crate) mod build;
#[cfg(feature = "status")]
mod catalog;
#[cfg(feature = "daemon")]
mod checks;
#[cfg(feature = "daemon")]
mod choice;
#[cfg(feature = "daemon")]
mod consul_format;
#[cfg(feature = "store")]
pub(crate) mod credentials;
#[cfg(feature = "daemon")]
mod descriptors;
#[cfg(feature = "store")]
mod digest;
#[cfg(feature = "daemon")]
pub(crate) mod dns;
#[cfg(feature = "locks")]
pub mod election;
#[cfg(feature = "store")]
mod embedded;
#[cfg(feature = "store")]
mod files;
#[cfg(feature = "store")]
pub(crate) mod handlers;
#[cfg(feature = "daemon")]
mod history;
#[cfg(feature = "status")]
pub(crate) mod http;
mod json;
#[cfg(feature = "store")]
pub(crate) mod keyring;
#[cfg(feature = "daemon")]
mod listen;
#[cfg(feature = "locks")]
pub(crate) mod locks;
#[cfg(feature = "status")]
pub(crate) mod moment;
#[cfg(feature = "store")]
mod mutex;
#[cfg(feature = "store")]
mod page_cache;
#[cfg(feature = "status")]
pub(crate) mod problems;
#[cfg(feature = "daemon")]
mod process;
#[cfg(feature = "daemon")]
mod registry;
#[cfg(feature = "daemon")]
mod seeds;
#[cfg(feature = "daemon")]
pub(crate) mod settings;
#[cfg(feature = "daemon")]
mod startup;
#[cfg(feature = "store")]
pub(crate) mod store;
#[cfg(feature = "daemon")]
pub(crate) mod subprocess;
#[cfg(feature = "metrics")]
pub mod telemetry;
#[cfg(feature = "daemon")]
mod throttle;
#[cfg(feature = "store")]
mod wal;

#[cfg(feature = "store")]
pub use self::embedded::{EmbeddedAgent, OpenError};
#[cfg(feature = "daemon")]
pub(crate) use self::{
    agent::{Ending, run},
    process::admin_socket,
    process::ready,
    process::signals::{Hangups, Restarts, StdinRole},
    process::socket,
    process::supervisor::is_supervised,
    startup::RunError,
    startup::check::problems as start_problems,
    startup::require_key,
    subprocess::reap_orphans,
    telemetry::logging::stderr_is_journal,
};

/// The lock service of a build without locks.
#[cfg(all(feature = "daemon", not(feature = "locks")))]
mod locks {
    use std::sync::Arc;

    use super::settings::AgentConfig;
    use super::telemetry::Metrics;
    use crate::node::Node;

    pub(crate) enum Gateway {}

    pub(super) struct Service;

    impl Service {
        pub(super) async fn start(_: &Node, _: &AgentConfig, _: &Metrics) -> Self {
            Service
        }

        pub(super) fn gateway(&self) -> Option<Arc<Gateway>> {
            None
        }

        pub(super) async fn stop(self) {}
    }
}
