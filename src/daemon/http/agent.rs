//! The state that the handlers of the agent's HTTP server share.
//!
//! `App` is the part that also serves a node embedded in another program. `Agent` adds what only the daemon has.

use std::ops::Deref;
use std::sync::Arc;

use axum::extract::FromRef;
use tokio::sync::{RwLock, mpsc, oneshot, watch};

use super::access::anonymous::Rules;
use super::state::{App, ConfigState, Writes};
use crate::api;
use crate::daemon::credentials::Credentials;
use crate::daemon::diagnostics::history::History;
use crate::daemon::locks::Gateway;
use crate::daemon::services::local_registry::Registry;
use crate::node::LeaveReport;

/// The client of the agents that grant locks, if this server offers locks.
pub(crate) type Locks = Option<Arc<Gateway>>;

/// Asks the agent's process to restart.
pub(crate) type RestartRequests = mpsc::Sender<RestartReply>;
/// Receives the result of announcing the restart to the other members, or the reason for a refusal.
pub(crate) type RestartReply = oneshot::Sender<Result<LeaveReport, String>>;

/// Asks the agent to reload its configuration.
#[derive(Clone)]
pub(crate) struct Reloads {
    pub(crate) requests: mpsc::Sender<oneshot::Sender<api::Reload>>,
    pub(crate) state: watch::Receiver<ConfigState>,
}

impl Reloads {
    /// Waits for a reload that starts after this call. Returns `None` if the agent is stopping.
    pub(crate) async fn request(&self) -> Option<api::Reload> {
        let (reply, result) = oneshot::channel();
        self.requests.send(reply).await.ok()?;
        result.await.ok()
    }
}

/// An [`App`] with the parts that an embedded node lacks. A handler extracts either.
#[derive(Clone)]
pub(crate) struct Agent(Arc<AgentParts>);

/// The shared contents of an [`Agent`].
#[derive(Clone)]
pub(crate) struct AgentParts {
    pub(crate) app: App,
    pub(crate) writes: Writes,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) access: Arc<Rules>,
    /// This node's service instances and checks.
    pub(crate) registry: Registry,
    pub(crate) history: History,
    pub(crate) locks: Locks,
    pub(crate) restarts: RestartRequests,
    pub(crate) reloads: Reloads,
    /// Read-locked by the requests with an `Idempotency-Key` that are in progress, so that shutdown can wait for them.
    pub(crate) working: Arc<RwLock<()>>,
}

impl Agent {
    pub(crate) fn new(parts: AgentParts) -> Self {
        Agent(Arc::new(parts))
    }
}

impl Deref for Agent {
    type Target = AgentParts;

    fn deref(&self) -> &AgentParts {
        &self.0
    }
}

impl Deref for AgentParts {
    type Target = App;

    fn deref(&self) -> &App {
        &self.app
    }
}

impl FromRef<Agent> for App {
    fn from_ref(agent: &Agent) -> Self {
        agent.app.clone()
    }
}

impl FromRef<Agent> for Locks {
    fn from_ref(agent: &Agent) -> Self {
        agent.locks.clone()
    }
}
