//! Joining a cluster, and forgetting its members.

use super::handle::Node;
use crate::member::NodeName;
use crate::node::error::Stopped;
use crate::node::seeds::attempt::JoinAttempt;
use crate::node::seeds::joins::JoinResult;
use crate::protocol::Forgetting;

/// # Joining, and removing members
impl Node {
    /// Joins through `addresses` and waits until each has responded or failed. Each is
    /// `host[:port]` or an SRV name, which starts with `_`. Failed addresses are retried in the
    /// background. All stay join addresses until the next [`set_join`](Self::set_join).
    ///
    /// To join at startup, use [`Builder::join`](crate::node::Builder::join).
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn join(&self, addresses: Vec<String>) -> Result<Vec<JoinResult>, Stopped> {
        self.request(|driver, reply| driver.join(addresses, reply))
            .await
    }

    /// Replaces the join addresses, written as for [`Node::join`]. The former ones are no longer
    /// dialled. Current members are unaffected.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn set_join(&self, addresses: Vec<String>) -> Result<(), Stopped> {
        self.submit(|driver| driver.set_join(addresses)).await
    }

    /// The last outcome of each address in the join list. Read it if [`wait_ready`](Self::wait_ready) takes
    /// too long. A node needs only one address to succeed.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    #[doc(hidden)]
    pub async fn join_attempts(&self) -> Result<Vec<JoinAttempt>, Stopped> {
        self.call(|driver| driver.join_attempts()).await
    }

    /// Removes the member `name` from the whole cluster and returns the progress. Repeat the call,
    /// on any node, to poll. A member listed as alive is probed first.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn forget(&self, name: NodeName) -> Result<Forgetting, Stopped> {
        self.call(move |driver| driver.forget(&name)).await
    }

    /// Like [`forget`](Self::forget), but without probing the member first, so it also works on an
    /// isolated node. A member that is still running returns with a new generation.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn force_forget(&self, name: NodeName) -> Result<Forgetting, Stopped> {
        self.call(move |driver| driver.force_forget(&name)).await
    }
}
