//! Accepts requests for an announced restart.
//!
//! The agent tells the other members that it will return, so they keep its services in discovery meanwhile.

use tokio::sync::mpsc;

use super::program;
use super::startup::check::Running;
use crate::daemon::http::{RestartReply, RestartRequests};
use crate::daemon::services::local_registry::Registry;
use crate::node::{Node, Readiness};

const NO_DATA_DIR: &str =
    "an announced restart needs a data directory; start the agent with --data-dir";

/// The agent's side of `POST /v1/restart`.
pub(super) struct Restarter {
    requests: mpsc::Receiver<RestartReply>,
    /// Checks whether the next start would succeed.
    running: Running,
    /// This node's services and checks, which must be saved to survive the restart.
    registry: Registry,
}

impl Restarter {
    pub(super) fn new(running: Running, registry: Registry) -> (Self, RestartRequests) {
        let (sender, requests) = mpsc::channel(1);
        let restarter = Restarter {
            requests,
            running,
            registry,
        };
        (restarter, sender)
    }

    /// Waits for a request that can be carried out, and refuses the others.
    pub(super) async fn accept(&mut self, node: &Node) -> RestartReply {
        while let Some(reply) = self.requests.recv().await {
            match self.check(node).await {
                Ok(()) => return reply,
                // The client may have stopped waiting.
                Err(reason) => drop(reply.send(Err(reason))),
            }
        }
        // No further request can arrive, which is no reason to stop the agent.
        std::future::pending().await
    }

    /// Checks that the agent would return with its services.
    async fn check(&self, node: &Node) -> Result<(), String> {
        if self.running.data_dir.is_none() {
            return Err(NO_DATA_DIR.into());
        }

        let checked = async {
            let next = self.running.next_start().await?;
            program::check().await.map(|()| next)
        };
        let next = checked
            .await
            .map_err(|error| format!("the agent would not start again: {error}"))?;
        // The edited settings may have turned the data directory off.
        next.data_dir.ok_or(NO_DATA_DIR)?;
        self.registry
            .check_disk()
            .await
            .map_err(|error| format!("cannot write to the data directory: {error}"))?;
        match node.snapshot().node.readiness {
            Readiness::Leaving => Err("the agent is leaving; start it once it has stopped".into()),
            _ => Ok(()),
        }
    }

    /// Refuses the requests that are still waiting, and all later ones.
    pub(super) fn close(&mut self) {
        self.requests.close();
        while self.requests.try_recv().is_ok() {}
    }
}
