//! Graceful shutdown, and forced shutdown on a second signal.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::{RunError, Server};
use crate::daemon::process::signals::{Request, Requests};
use crate::daemon::process::supervisor::Supervisor;
use crate::daemon::services::Registry;
use crate::daemon::store::SqliteStore;
use crate::node::{Node, Readiness};

/// Extra time allowed beyond the node's own leave timeout.
const LEAVE_MARGIN: Duration = Duration::from_secs(1);
/// How long a forced shutdown waits for the node's tasks to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The services that stop with the node.
pub(super) struct Serving {
    pub(super) server: Option<Server>,
    /// The DNS server.
    pub(super) names: Option<JoinSet<()>>,
    pub(super) registry: Registry,
    pub(super) store: Arc<SqliteStore>,
    pub(super) supervisor: Arc<Supervisor>,
    /// How long leaving may take.
    pub(super) leave_timeout: Duration,
}

impl Serving {
    /// Waits for a shutdown request, or for a leave over HTTP, and then shuts down.
    pub(super) async fn until_shutdown(
        self,
        node: &Node,
        requests: &mut Requests,
    ) -> Result<(), RunError> {
        let asked = tokio::select! {
            () = node.stopped() => None,
            request = requests.next() => Some(request),
        };
        self.supervisor.stopping();
        let store = Arc::clone(&self.store);
        tokio::select! {
            outcome = self.end(node, asked) => outcome,
            second = requests.forced() => {
                store.give_up();
                // Tasks that are still running when the runtime shuts down would report their
                // cancellation as errors.
                let _ = tokio::time::timeout(STOP_TIMEOUT, node.stop()).await;
                Err(RunError::Cut { cause: second.as_str(), code: second.exit_code() })
            }
        }
    }

    /// Leaves the cluster, stops the servers and flushes the registry and the store.
    async fn end(self, node: &Node, asked: Option<Request>) -> Result<(), RunError> {
        let outcome = match asked {
            Some(request) => {
                tracing::info!(cause = request.as_str(), "leaving");
                leave(node, self.leave_timeout + LEAVE_MARGIN).await;
                Ok(())
            }
            None => has_left(node),
        };
        if let Some(server) = self.server {
            server.stop().await;
        }
        drop(self.names);
        self.registry.flush().await;
        let store = self.store;
        // Closing blocks on the disk. A panic has already been printed by its thread.
        let _ = tokio::task::spawn_blocking(move || store.close()).await;
        outcome
    }
}

fn has_left(node: &Node) -> Result<(), RunError> {
    match node.snapshot().node.readiness {
        Readiness::Leaving => Ok(()),
        _ => Err(RunError::NodeStopped),
    }
}

async fn leave(node: &Node, limit: Duration) {
    match tokio::time::timeout(limit, node.leave()).await {
        Ok(Ok(report)) if report.acknowledged < report.expected => tracing::warn!(
            acknowledged = report.acknowledged,
            expected = report.expected,
            "not all members acknowledged the leave"
        ),
        Ok(_) => {}
        Err(_) => tracing::warn!("the leave timed out; other members may declare this node dead"),
    }
}
