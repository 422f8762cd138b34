//! What a program asks of the node inside it, in the program's words.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::builder::Builder;
use super::handle::{Node, PublishError};
use super::subscription::Subscription;
use crate::member::ring::Ring;
use crate::member::{Delivery, EventName, NodeName, Service, Status, Tags};
use crate::node::driver::command::{DescribeError, Described, Expected};
use crate::node::error::Stopped;
use crate::node::events::store::{Accepted, Draft};
use crate::node::snapshot::selection::Selection;
use crate::node::snapshot::{Explained, MemberView, Snapshot};
use crate::protocol::{AgreementState, MetadataChange};

/// How long members are asked to say more often whether they agree, before they are asked again.
const AGREEMENT_ROUND: Duration = Duration::from_secs(60);
/// The pause between two messages of a member while somebody waits.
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
    /// Begins a node: see [`Builder`].
    pub fn builder() -> Builder {
        Builder::new()
    }

    /// All listed members, this node included, those that are dead or have left too. Never waits.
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

    /// The alive members that `selection` means, sorted by name.
    #[must_use]
    pub fn alive(&self, selection: &Selection) -> Vec<MemberView> {
        self.snapshot().alive(selection).cloned().collect()
    }

    /// Who owns which key among the members that `selection` means, now: see [`Snapshot::ring`]. To
    /// be made anew when [`changes`](Node::changes) wakes.
    #[must_use]
    pub fn ring(&self, selection: &Selection) -> Ring {
        self.snapshot().ring(selection)
    }

    /// What happens from now on, beginning with the table as it is.
    #[must_use]
    pub fn subscribe(&self) -> Subscription {
        // The head first: what comes between the two is seen twice, not never.
        self.subscribe_after(self.events().head())
    }

    /// The same from an earlier [`Subscription::cursor`] on; 0 for all that the log still holds.
    #[must_use]
    pub fn subscribe_after(&self, cursor: u64) -> Subscription {
        let events = self.events().clone();
        Subscription::new(events, Arc::clone(&self.snapshot), self.changes(), cursor)
    }

    /// Waits until at least `count` members are alive, this node included, and gives the snapshot
    /// that shows it. It waits for ever: bound it with `tokio::time::timeout`.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped, or stops.
    pub async fn wait_for(&self, count: usize) -> Result<Arc<Snapshot>, Stopped> {
        self.wait_until(|snapshot| snapshot.count(Status::Alive) >= count)
            .await
    }

    /// Waits for a snapshot that fulfils `condition`, and gives it. Samples such as phi are looked
    /// at only when something else changes too.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped, or stops.
    pub async fn wait_until(
        &self,
        mut condition: impl FnMut(&Snapshot) -> bool,
    ) -> Result<Arc<Snapshot>, Stopped> {
        let mut changes = self.changes();
        loop {
            // Before the look: what comes after it wakes.
            changes.borrow_and_update();
            let snapshot = self.snapshot();
            if condition(&snapshot) {
                return Ok(snapshot);
            }
            changes.changed().await.map_err(|_| Stopped)?;
        }
    }

    /// Waits until all members are known to hold the same table as this node, and gives the
    /// snapshot that shows it. Meanwhile members tell what they know five times a second. It waits
    /// for ever: bound it with `tokio::time::timeout`.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped, or stops.
    pub async fn wait_converged(&self) -> Result<Arc<Snapshot>, Stopped> {
        loop {
            let length = AGREEMENT_ROUND;
            let mut converged = self.await_agreement(length, AGREEMENT_PAUSE).await?;
            match tokio::time::timeout(length, agreed(&mut converged)).await {
                Ok(agreed) => agreed?,
                Err(_) => continue,
            }
            let snapshot = self.snapshot();
            if snapshot.agreement.converged {
                return Ok(snapshot);
            }
            // A later snapshot shows a change already.
            converged.changed().await.map_err(|_| Stopped)?;
        }
    }

    /// How far the members are known to agree, and who is not known to.
    #[must_use]
    pub fn agreement(&self) -> AgreementState {
        self.snapshot().agreement.clone()
    }

    /// Why a member has its status: the probes, witnesses, accusations and rules; `None` where
    /// nothing is kept of it.
    #[must_use]
    pub fn explain(&self, name: &NodeName) -> Option<Arc<Explained>> {
        self.snapshot().explanation(name).cloned()
    }

    /// Replaces all tags of this member. The change shows in the next snapshot and is told to all.
    ///
    /// # Errors
    /// Nothing was changed: the node has stopped, or a tag breaks a rule.
    pub async fn set_tags(&self, tags: Tags) -> Result<Described, DescribeError> {
        self.describe(MetadataChange::Tags(tags), Expected::Any)
            .await
    }

    /// Offers a service; it replaces one of the same name.
    ///
    /// # Errors
    /// Nothing was changed: the node has stopped, or the service breaks a rule.
    pub async fn register_service(&self, service: Service) -> Result<Described, DescribeError> {
        self.describe(MetadataChange::PutService(service), Expected::Any)
            .await
    }

    /// Stops offering a service; that it is not offered is no error.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn remove_service(&self, name: NodeName) -> Result<Described, DescribeError> {
        self.describe(MetadataChange::RemoveService(name), Expected::Any)
            .await
    }

    /// Sends an event to all members, this one included. Each gets it at least once, also those
    /// that are away for less than a day. More choices, such as a key that makes a repeat harmless,
    /// has [`publish`](Node::publish).
    ///
    /// # Errors
    /// Nothing was sent, and nothing is kept; the error says whose fault it is.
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

    /// Says that a member has answered this program, over a connection of the program's own. It is
    /// noted for [`explain`](Node::explain) and clears nobody: what answered may be another process
    /// at that address. Never waits, and may be called for every request.
    pub fn report_ok(&self, peer: &NodeName) {
        self.traffic.answered(peer.hash());
    }

    /// Says that a member did not answer this program. It accuses nobody: the next probe of that
    /// member comes at once instead of in its turn, and is judged like any other. At most one
    /// probe a period for each member and four in all are brought forward, however much is
    /// reported. Never waits, and may be called for every failure.
    pub fn report_failed(&self, peer: &NodeName) {
        self.traffic.failed(peer.hash());
    }
}

/// Waits until the receiver says that all agree.
async fn agreed(converged: &mut watch::Receiver<bool>) -> Result<(), Stopped> {
    let outcome = converged.wait_for(|converged| *converged).await;
    outcome.map(drop).map_err(|_| Stopped)
}
