//! Convenience methods of [`Node`] for embedding programs.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::builder::Builder;
use super::handle::{Node, PublishError};
use super::subscription::Subscription;
use crate::member::ring::Ring;
use crate::member::{Delivery, EventName, NodeName, Service, Status, Tags};
use crate::node::driver::results::{DescribeError, Described, Expected};
use crate::node::error::Stopped;
use crate::node::events::store::{Accepted, Draft};
use crate::node::snapshot::selection::Selection;
use crate::node::snapshot::{Explained, MemberView, Snapshot};
use crate::protocol::{AgreementState, MetadataChange};

/// Duration of one request for faster convergence reports.
const AGREEMENT_ROUND: Duration = Duration::from_secs(60);
/// Interval between a member's convergence reports during that time.
const AGREEMENT_PAUSE: Duration = Duration::from_millis(200);

/// The members of one snapshot, sorted by name. Cheap to keep and to clone.
#[derive(Clone, Debug)]
pub struct Members(Arc<Snapshot>);

impl Deref for Members {
    type Target = [MemberView];

    fn deref(&self) -> &[MemberView] {
        &self.0.members
    }
}

impl Node {
    /// Returns a [`Builder`] with default settings.
    pub fn builder() -> Builder {
        Builder::new()
    }

    /// All members, including this node and those that are dead or have left. Never blocks.
    #[must_use]
    pub fn members(&self) -> Members {
        Members(self.snapshot())
    }

    /// The member of this name, ignoring case.
    #[must_use]
    pub fn member(&self, name: &str) -> Option<MemberView> {
        self.snapshot().member(name).cloned()
    }

    /// The alive members whose tag `key` has this `value`, sorted by name.
    #[must_use]
    pub fn alive_with_tag(&self, key: &str, value: &str) -> Vec<MemberView> {
        self.alive(&Selection::all().with_tag(key, value))
    }

    /// The alive members that match `selection`, sorted by name.
    #[must_use]
    pub fn alive(&self, selection: &Selection) -> Vec<MemberView> {
        self.snapshot().alive(selection).cloned().collect()
    }

    /// The current hash ring of the members that match `selection`; see [`Snapshot::ring`].
    /// [`follow_ring`](Node::follow_ring) reports its changes. The rings of the last 16 selections are
    /// reused while they are unchanged, so this is cheap enough to call for every request. After a change,
    /// concurrent callers wait for the one that builds the new ring.
    #[must_use]
    pub fn ring(&self, selection: &Selection) -> Ring {
        self.rings.ring(selection, &self.snapshot, &self.history)
    }

    /// Subscribes to new events, starting with the current member table.
    #[must_use]
    pub fn subscribe(&self) -> Subscription {
        // Read the cursor before the table, so that a concurrent change is repeated, not lost.
        self.subscribe_after(self.events().head())
    }

    /// Resumes a subscription after a [`Subscription::cursor`]. Pass 0 for all retained events.
    #[must_use]
    pub fn subscribe_after(&self, cursor: u64) -> Subscription {
        let events = self.events().clone();
        Subscription::new(events, Arc::clone(&self.snapshot), self.changes(), cursor)
    }

    /// Waits until the node has joined and [lists its cluster](Snapshot::is_complete). A node whose
    /// name is taken or whose seeds are down keeps trying, so limit the wait with
    /// `tokio::time::timeout`. The snapshot's [readiness](crate::Readiness) then gives the reason.
    ///
    /// A restarted node also waits for a former peer. To carry on without one, wait for
    /// [`Snapshot::is_serving`] instead.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped, or stops.
    pub async fn wait_ready(&self) -> Result<Arc<Snapshot>, Stopped> {
        self.wait_until(Snapshot::is_complete).await
    }

    /// Returns the first snapshot with at least `count` alive members, including this node. Others
    /// count once this node has joined and has their metadata. Use `tokio::time::timeout` to limit
    /// the wait.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped, or stops.
    pub async fn wait_for(&self, count: usize) -> Result<Arc<Snapshot>, Stopped> {
        self.wait_until(|snapshot| {
            let has_joined = snapshot.knows_owners();
            let counts = |it: &&MemberView| {
                it.status == Status::Alive && it.metadata.is_some() && (it.local || has_joined)
            };
            snapshot.members.iter().filter(counts).count() >= count
        })
        .await
    }

    /// Returns the first snapshot that satisfies `condition`. Any part of a snapshot can be awaited;
    /// sampled values, such as phi, are refreshed once a second.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped, or stops.
    pub async fn wait_until(
        &self,
        mut condition: impl FnMut(&Snapshot) -> bool,
    ) -> Result<Arc<Snapshot>, Stopped> {
        let mut changes = self.published.clone();
        loop {
            // Mark as seen first, so that a later change wakes this task.
            changes.borrow_and_update();
            let snapshot = self.snapshot();
            if condition(&snapshot) {
                return Ok(snapshot);
            }
            changes.changed().await.map_err(|_| Stopped)?;
        }
    }

    /// Waits until every alive member has all that this node has now, or something newer. Unless the
    /// cluster keeps changing, the returned snapshot shows that all members have the same table.
    /// Meanwhile members report their progress five times a second. Use `tokio::time::timeout` to limit
    /// the wait.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped, or stops.
    pub async fn wait_converged(&self) -> Result<Arc<Snapshot>, Stopped> {
        let index = self.snapshot().index;
        loop {
            let length = AGREEMENT_ROUND;
            let mut converged = self.await_agreement(length, AGREEMENT_PAUSE).await?;
            tokio::select! {
                biased;
                agreed = agreed(&mut converged) => agreed?,
                outcome = self.await_checkpoint(index, length) => match outcome? {
                    Ok(()) => return Ok(self.snapshot()),
                    Err(_) => continue,
                }
            }
            let snapshot = self.snapshot();
            if snapshot.agreement.converged {
                return Ok(snapshot);
            }
            // The table has changed again since.
            converged.changed().await.map_err(|_| Stopped)?;
        }
    }

    /// Waits up to `length` until the members of a changing cluster have all that the snapshot with
    /// `index` had. Otherwise names those that have not confirmed it.
    pub(crate) async fn await_checkpoint(
        &self,
        index: u64,
        length: Duration,
    ) -> Result<Result<(), Vec<NodeName>>, Stopped> {
        let (reply, mut reached) = tokio::sync::oneshot::channel();
        self.submit(move |driver| driver.await_checkpoint(index, length, reply))
            .await?;
        if let Ok(reached) = tokio::time::timeout(length, &mut reached).await {
            return reached.map(Ok).map_err(|_| Stopped);
        }
        let laggards = self
            .call(|driver| driver.core().checkpoint_laggards())
            .await?;
        Ok(reached.try_recv().map_err(|_| laggards))
    }

    /// The progress of convergence, including the members that lag.
    #[must_use]
    pub fn agreement(&self) -> AgreementState {
        self.snapshot().agreement.clone()
    }

    /// The evidence for a member's status: probes, confirmations, suspect messages and rules.
    /// `None` if no evidence is retained.
    #[must_use]
    pub fn explain(&self, name: &NodeName) -> Option<Arc<Explained>> {
        self.snapshot().explanation(name).cloned()
    }

    /// Replaces this member's tags. The change appears in the next snapshot and is gossiped.
    ///
    /// # Errors
    /// The node has stopped or a tag is invalid. Nothing is changed.
    pub async fn set_tags(&self, tags: Tags) -> Result<Described, DescribeError> {
        self.describe(MetadataChange::Tags(tags), Expected::Any)
            .await
    }

    /// Registers a service, replacing any with the same name.
    ///
    /// # Errors
    /// The node has stopped or the service is invalid. Nothing is changed.
    pub async fn register_service(&self, service: Service) -> Result<Described, DescribeError> {
        self.describe(MetadataChange::PutService(service), Expected::Any)
            .await
    }

    /// Deregisters a service. Succeeds if it was not registered.
    /// [`deregister_instance`](Node::deregister_instance) takes the name as text.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn remove_service(&self, name: NodeName) -> Result<Described, DescribeError> {
        self.describe(MetadataChange::RemoveService(name), Expected::Any)
            .await
    }

    /// Sends an event to all members, including this one, with at-least-once delivery. Absent
    /// members receive it if they return while it is retained. [`publish`](Node::publish) has more
    /// options, such as an idempotency key.
    ///
    /// # Errors
    /// The event was neither sent nor stored.
    pub async fn send_event(
        &self,
        name: &str,
        payload: impl Into<Vec<u8>>,
    ) -> Result<Accepted, PublishError> {
        self.publish(Draft {
            delivery: Delivery::AtLeastOnce,
            key: None,
            name: EventName::new(name)?,
            payload: payload.into(),
        })
        .await
    }

    /// Reports a successful application request to a member. It appears in
    /// [`explain`](Node::explain) but does not clear a suspicion, because another process may have
    /// responded at that address. Cheap enough to call for every request.
    pub fn report_ok(&self, peer: &NodeName) {
        self.traffic.answered(peer.hash());
    }

    /// Reports a failed application request to a member. This brings the member's next probe forward,
    /// and reduces its [allowance](crate::protocol::Allowance) to the minimum; the probe's result decides.
    /// Each period allows one such probe per member and four in total. Cheap enough to call for every
    /// failure.
    pub fn report_failed(&self, peer: &NodeName) {
        self.traffic.failed(peer.hash());
    }
}

/// Waits until the cluster has converged.
async fn agreed(converged: &mut watch::Receiver<bool>) -> Result<(), Stopped> {
    let outcome = converged.wait_for(|converged| *converged).await;
    outcome.map(drop).map_err(|_| Stopped)
}
