//! The end of an agent: in order, or cut short by a second signal.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::signals::{Request, Requests};
use super::supervisor::Supervisor;
use crate::daemon::store::SqliteStore;
use crate::daemon::{RunError, Server};
use crate::node::{Node, Readiness};

/// How much longer than its own bound a leave is waited for.
const LEAVE_MARGIN: Duration = Duration::from_secs(1);

/// What is to be ended with the node.
pub(in crate::daemon) struct Serving {
    pub(in crate::daemon) server: Option<Server>,
    /// DNS.
    pub(in crate::daemon) names: Option<JoinSet<()>>,
    pub(in crate::daemon) store: Arc<SqliteStore>,
    pub(in crate::daemon) supervisor: Arc<Supervisor>,
    /// How long leaving may take.
    pub(in crate::daemon) leave_timeout: Duration,
}

impl Serving {
    /// Waits until the agent is asked to end, or its node was left over HTTP, and ends it.
    pub(in crate::daemon) async fn until_the_end(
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
            second = requests.cut() => {
                store.give_up();
                Err(RunError::Cut { cause: second.as_str(), code: second.exit_code() })
            }
        }
    }

    /// Leaves, ends what is served, and writes what is to be kept.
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
        let store = self.store;
        // A disk may hang. An error means that it has panicked, which its thread has told.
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
            "left before all members knew"
        ),
        Ok(_) => {}
        Err(_) => tracing::warn!("leaving took too long; members will take this node for dead"),
    }
}
