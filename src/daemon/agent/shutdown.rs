//! Graceful shutdown for a leave or a restart, and forced shutdown on a second signal.
//!
//! The agent first notifies the cluster, then lets its clients read the result, and then closes its servers and files.
//!
//! It answers lookups until it exits, although `/readyz` fails. Meanwhile the Consul API refuses requests for this
//! node. Consul's `health/checks` and the target list for Prometheus are refused too if the leave would remove a
//! service from them. Their clients then keep the last result, which is better because the service may still run.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::task::JoinSet;

use super::process::signals::{Request, Requests};
use super::process::supervisor::Supervisor;
use super::restart::Restarter;
use super::{RunError, Server};
use crate::daemon::http::RestartReply;
use crate::daemon::services::cluster_catalog::Views;
use crate::daemon::services::local_registry::{Departure, Registry};
use crate::daemon::settings::AgentConfig;
use crate::member::Status;
use crate::node::{LeaveReport, Node, StopCause, Stopped};
use crate::store::SqliteStore;

/// Extra time allowed beyond the node's own leave timeout.
const LEAVE_MARGIN: Duration = Duration::from_secs(1);
/// How long a forced shutdown waits for the node's tasks to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The services that stop with the node.
pub(super) struct Serving {
    pub(super) server: Option<Server>,
    /// The DNS server.
    pub(super) names: Option<JoinSet<()>>,
    /// The cluster's services as clients read and watch them.
    pub(super) views: Arc<Views>,
    /// This node's own services and checks.
    pub(super) registry: Registry,
    pub(super) restarter: Restarter,
    pub(super) store: Arc<SqliteStore>,
    pub(super) supervisor: Arc<Supervisor>,
    /// How long leaving may take.
    pub(super) leave_timeout: Duration,
    pub(super) on_sigterm: Announcement,
}

/// The announcement that a stopping agent makes to the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Announcement {
    Leave,
    Restart,
    /// The agent announces nothing, and only waits until other members have the events that it has published.
    Nothing,
}

impl Announcement {
    pub(super) fn on_sigterm(settings: &AgentConfig) -> Self {
        if settings.restart_on_sigterm {
            Announcement::Restart
        } else if settings.leave_on_sigterm {
            Announcement::Leave
        } else {
            Announcement::Nothing
        }
    }
}

/// The process's next step after the agent has stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ending {
    Exit,
    /// The process executes its own program again.
    Restart,
}

/// The reason for a shutdown.
enum Cause {
    /// The node has stopped, normally after a leave over HTTP.
    Stopped,
    Signal(Request),
    /// A restart was requested over HTTP.
    Restart(RestartReply),
}

impl Serving {
    /// Waits for a shutdown request, or for a leave or restart over HTTP, and then shuts down.
    pub(super) async fn until_shutdown(
        mut self,
        node: &Node,
        requests: &mut Requests,
    ) -> Result<Ending, RunError> {
        let cause = tokio::select! {
            () = node.stopped() => Cause::Stopped,
            request = requests.next() => Cause::Signal(request),
            reply = self.restarter.accept(node) => Cause::Restart(reply),
        };

        self.restarter.close();
        match cause {
            // The process keeps its id, so to the service manager this is a reload.
            Cause::Restart(_) => self.supervisor.reloading(),
            Cause::Stopped | Cause::Signal(_) => self.supervisor.stopping(),
        }

        let store = Arc::clone(&self.store);
        let is_restart = match cause {
            Cause::Stopped => false,
            Cause::Signal(request) => self.announcement_for(request) == Announcement::Restart,
            Cause::Restart(_) => true,
        };

        // Even after a failed departure the files are flushed, so its error waits until the end.
        let departure = self.depart(node, cause);
        let outcome = unless_forced(departure, node, &store, requests).await?;
        // The leave has ended the blocking queries of clients, which now get time to read the services again. The
        // departure is complete, so a second signal ends only this wait.
        tokio::select! {
            biased;
            () = self.views.await_rereads(node) => {}
            _ = requests.forced() => {}
        }
        unless_forced(self.close(node, is_restart), node, &store, requests).await?;
        let ending = outcome?;

        // A signal turns a restart into an exit, because its sender waits for the process to end.
        Ok(if requests.has_asked() {
            Ending::Exit
        } else {
            ending
        })
    }

    fn announcement_for(&self, request: Request) -> Announcement {
        match request {
            Request::Terminate => self.on_sigterm,
            Request::Restart => Announcement::Restart,
            Request::Interrupt | Request::StdinEnded => Announcement::Leave,
        }
    }

    /// Notifies the cluster.
    async fn depart(&self, node: &Node, cause: Cause) -> Result<Ending, RunError> {
        let limit = self.leave_timeout + LEAVE_MARGIN;

        // An instance that is tied to a lock must not be listed after that lock's lease has ended. Members may keep a
        // departing agent's instances for longer than that, so such instances are withdrawn first.
        self.registry.end_leases(node).await;

        match cause {
            Cause::Stopped => has_stopped_gracefully(node)?,
            Cause::Signal(request) => self.depart_on_signal(node, request, limit).await,
            Cause::Restart(reply) => {
                tracing::info!(cause = "HTTP", "announcing a restart");
                let report = announce("restart", node.announce_restart(), limit).await;
                // A leave that arrives during the announcement overrides it.
                if let Some(report) = report
                    && !has_left(node)
                {
                    let _ = reply.send(Ok(report));
                    return Ok(Ending::Restart);
                }
            }
        }
        Ok(Ending::Exit)
    }

    async fn depart_on_signal(&self, node: &Node, request: Request, limit: Duration) {
        // The local services may have got the same signal, as at a reboot. The signal is recorded, so that the next
        // start drops the non-persistent instances that have no check to show whether they still run.
        if request != Request::Restart {
            self.registry.note_termination().await;
        }

        let cause = request.as_str();
        match self.announcement_for(request) {
            Announcement::Leave => {
                tracing::info!(cause, "leaving");
                announce("leave", node.leave(), limit).await;
            }
            Announcement::Restart => {
                tracing::info!(cause, "announcing a restart");
                announce("restart", node.announce_restart(), limit).await;
            }
            Announcement::Nothing => {
                tracing::info!(cause, "stopping without a leave");
                announce("handover", node.hand_over_and_stop(), limit).await;
            }
        }
    }

    /// Stops the servers, and flushes the registry and the store.
    async fn close(self, node: &Node, is_restart: bool) {
        if let Some(server) = self.server {
            server.stop().await;
        }
        drop(self.names);

        // A leave overrides a restart. The next start reads this to decide what it restores.
        let departure = if is_restart && !has_left(node) {
            Departure::Restart(SystemTime::now())
        } else {
            Departure::Stop
        };
        if matches!(departure, Departure::Restart(_)) && !self.registry.is_persistent() {
            tracing::warn!(
                "the restart loses check states, registrations and maintenance; start the agent \
                 with --data-dir to keep them"
            );
        }
        self.registry.flush(departure).await;

        let store = self.store;
        // Closing blocks on the disk. A panic has already been printed by its thread.
        let _ = tokio::task::spawn_blocking(move || store.close()).await;
    }
}

/// Runs a `step` of the shutdown, or abandons the shutdown at a second signal.
async fn unless_forced<T>(
    step: impl Future<Output = T>,
    node: &Node,
    store: &SqliteStore,
    requests: &mut Requests,
) -> Result<T, RunError> {
    let second = tokio::select! {
        outcome = step => return Ok(outcome),
        second = requests.forced() => second,
    };

    // The exit must not wait for the disk.
    store.give_up();
    // Tasks that are still running when the runtime shuts down would report their cancellation as errors.
    let _ = tokio::time::timeout(STOP_TIMEOUT, node.stop()).await;
    Err(RunError::Forced {
        cause: second.as_str(),
        code: second.exit_code(),
    })
}

fn has_stopped_gracefully(node: &Node) -> Result<(), RunError> {
    match node.stop_cause() {
        Some(StopCause::Departed) => Ok(()),
        _ => Err(RunError::NodeStopped),
    }
}

fn has_left(node: &Node) -> bool {
    let snapshot = node.snapshot();
    let mut members = snapshot.members.iter();
    members.any(|member| member.local && member.status == Status::Left)
}

/// Waits for a departure, and warns if members have missed its announcement.
async fn announce(
    what: &str,
    announcement: impl Future<Output = Result<LeaveReport, Stopped>>,
    limit: Duration,
) -> Option<LeaveReport> {
    let Ok(report) = tokio::time::timeout(limit, announcement).await else {
        tracing::warn!("the {what} timed out; other members may declare this node dead");
        return None;
    };
    let report = report.ok()?;
    if report.acknowledged < report.expected {
        tracing::warn!(
            acknowledged = report.acknowledged,
            expected = report.expected,
            "not all members acknowledged the {what}"
        );
    }
    Some(report)
}
