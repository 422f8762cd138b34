//! The agent: one node with its HTTP API, DNS server, health checks, handlers and locks.

mod agent;
mod alerts;
pub(crate) mod build;
mod consul;
pub(crate) mod credentials;
pub(crate) mod diagnostics;
pub(crate) mod dns;
mod handlers;
pub(crate) mod http;
pub(crate) mod loader;
#[cfg(feature = "locks")]
pub(crate) mod locks;
mod logging;
pub(crate) mod os;
pub(crate) mod router;
mod services;
pub(crate) mod settings;

pub(crate) use self::agent::process::signals::{Hangups, Restarts, StdinRole};
pub(crate) use self::agent::process::supervisor::is_supervised;
pub(crate) use self::agent::process::{admin_socket, ready, socket};
pub(crate) use self::agent::startup::check::problems as start_problems;
pub(crate) use self::agent::startup::{RunError, require_key};
pub(crate) use self::agent::{Ending, run};
#[cfg(feature = "locks")]
pub use self::locks::election;
pub(crate) use self::logging::stderr_is_journal;
pub(crate) use self::os::subprocess::reap_orphans;
pub use crate::embedded::{EmbeddedAgent, OpenError};

/// The lock service of a build without locks.
#[cfg(not(feature = "locks"))]
mod locks {
    use std::sync::Arc;

    use super::settings::AgentConfig;
    use crate::node::Node;
    use crate::telemetry::Metrics;

    pub(crate) enum Gateway {}

    pub(crate) struct Service;

    impl Service {
        pub(crate) async fn start(_: &Node, _: &AgentConfig, _: &Metrics) -> Self {
            Service
        }

        pub(super) fn gateway(&self) -> Option<Arc<Gateway>> {
            None
        }

        pub(crate) async fn stop(self) {}
    }
}
