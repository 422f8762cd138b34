//! The evidence behind verdicts, and checks of the network and of this node.

mod samples;

use std::sync::Arc;

use super::handle::Node;
use crate::member::NodeName;
use crate::node::driver::Driver;
use crate::node::error::Stopped;
use crate::node::snapshot::Explained;
use crate::protocol::{Decision, PathsReport, SharedSettings};

/// # Diagnosis
impl Node {
    /// The evidence for a member's status: probes, confirmations, suspect messages and rules.
    /// `None` if no evidence is retained.
    #[must_use]
    #[doc(hidden)]
    pub fn explain(&self, name: &NodeName) -> Option<Arc<Explained>> {
        self.snapshot().explanation(name).cloned()
    }

    /// Which node declared `name` suspect or dead, and on what evidence; see
    /// [`protocol::Node::decision`](crate::protocol::Node::decision).
    ///
    /// # Errors
    /// The node has stopped.
    #[doc(hidden)]
    pub async fn decision(&self, name: NodeName) -> Result<Option<Decision>, Stopped> {
        self.call(move |driver| driver.core().decision(&name)).await
    }

    /// Tests the paths to the active members: small and maximum-size UDP, TCP, and the reverse
    /// direction. In a large cluster each call covers a different subset. Takes one round trip, or
    /// up to five seconds if a member does not respond.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    #[doc(hidden)]
    pub async fn examine(&self) -> Result<PathsReport, Stopped> {
        self.request(Driver::examine).await
    }

    /// The members with which small TCP messages passed in the last [diagnosis](Self::examine), but
    /// full segments did not.
    ///
    /// # Errors
    /// [`Stopped`] if the node has stopped.
    #[doc(hidden)]
    pub async fn lost_segments(&self) -> Result<Vec<NodeName>, Stopped> {
        self.call(|driver| driver.core().lost_segments().to_vec())
            .await
    }

    /// The cluster-wide settings of this node, and of the members that stated theirs in the last
    /// [`examine`](Self::examine).
    ///
    /// # Errors
    /// [`Stopped`] if the node has stopped.
    #[doc(hidden)]
    pub async fn shared_settings(&self) -> Result<Vec<(NodeName, SharedSettings)>, Stopped> {
        self.call(|driver| driver.core().shared_settings().to_vec())
            .await
    }

    /// Waits for one iteration of the node's event loop. Use it with a timeout as a liveness check.
    ///
    /// This does not drive the node, which runs by itself. To learn whether it has joined, use
    /// [`wait_ready`](Self::wait_ready).
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn turn(&self) -> Result<(), Stopped> {
        self.call(|_| ()).await
    }

    /// The longest round-trip time that counts as normal. A longer one is attributed to congestion.
    pub(crate) async fn round_trip_max(&self) -> Result<std::time::Duration, Stopped> {
        self.call(|driver| driver.core().round_trip_max()).await
    }

    /// The silence that this node allows `name` before it suspects that member. `None` unless the member is alive or
    /// suspect.
    pub(crate) async fn allowance(
        &self,
        name: NodeName,
    ) -> Result<Option<crate::protocol::Allowance>, Stopped> {
        self.call(move |driver| driver.core().allowance(&name))
            .await
    }

    /// The share of recent probes that were lost, if this node's own host is the likely cause.
    pub(crate) async fn host_loss(&self) -> Result<Option<f64>, Stopped> {
        self.call(|driver| driver.core().host_loss()).await
    }

    /// The members whose verdict says that their process has exited.
    pub(crate) async fn exited_members(&self) -> Result<Vec<NodeName>, Stopped> {
        self.call(|driver| driver.core().exited_members().collect())
            .await
    }
}
