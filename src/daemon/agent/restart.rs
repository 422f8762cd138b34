//! Accepts requests for an announced restart, and prepares the next start.

use std::time::SystemTime;

use tokio::sync::mpsc;

use super::program;
use crate::daemon::http::{RestartReply, RestartRequests};
use crate::daemon::registry::{Handover, Registry, Window};
use crate::daemon::startup::check::Running;
use crate::member::Generation;
use crate::node::{Node, Readiness};

const NO_DATA_DIR: &str =
    "an announced restart needs a data directory; start the agent with --data-dir";

/// The agent's side of `POST /v1/restart`.
pub(super) struct Restarter {
    requests: mpsc::Receiver<RestartReply>,
    running: Running,
    registry: Registry,
    /// `None` without a data directory.
    handover: Option<Handover>,
}

impl Restarter {
    /// Must be called once the node has started, since it discards the previous handover.
    pub(super) async fn new(running: Running, registry: Registry) -> (Self, RestartRequests) {
        let handover = running.data_dir.as_deref().map(Handover::in_dir);
        if let Some(handover) = &handover {
            handover.discard().await;
        }
        let (sender, requests) = mpsc::channel(1);
        let restarter = Restarter {
            requests,
            running,
            registry,
            handover,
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
        std::future::pending().await
    }

    /// Checks that the agent would return with its services.
    async fn check(&self, node: &Node) -> Result<(), String> {
        let handover = self.handover.as_ref().ok_or(NO_DATA_DIR)?;
        let checked = async {
            let next = self.running.next_start().await?;
            program::check().await.map(|()| next)
        };
        let next = checked
            .await
            .map_err(|error| format!("the agent would not start again: {error}"))?;
        next.data_dir.ok_or(NO_DATA_DIR)?;
        let written = handover.write(&self.registry, generation(node), None).await;
        handover.discard().await;
        written.map_err(|error| {
            format!("cannot write to the data directory ({error}); check the disk and try again")
        })?;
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

    /// Saves the registry for the next start. Call this once nothing can change it any more.
    pub(super) async fn hand_over(&self, node: &Node) {
        let Some(handover) = &self.handover else {
            tracing::warn!(
                "the restart loses check states, registrations and maintenance; start the agent \
                 with --data-dir to keep them"
            );
            return;
        };
        if let Err(error) = handover
            .write(&self.registry, generation(node), window(node))
            .await
        {
            tracing::warn!(%error, "cannot save the health of services for the restart");
        }
    }
}

fn generation(node: &Node) -> Generation {
    let snapshot = node.snapshot();
    let own = snapshot.member(snapshot.local.as_str());
    own.map(|it| it.generation).unwrap_or_default()
}

/// The rest of the node's maintenance window, if it is in one.
fn window(node: &Node) -> Option<Window> {
    let snapshot = node.snapshot();
    let own = snapshot.members.iter().find(|member| member.local)?;
    let lease = own.metadata.as_ref()?.maintenance.as_ref()?;
    let until = own.maintenance_until?;
    let remaining = until.duration_since(SystemTime::now()).ok()?;
    Some(Window {
        reason: lease.reason.clone(),
        remaining: remaining.min(lease.length),
    })
}
