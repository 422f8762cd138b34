//! Waiting until all members have the same table.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::handle::Node;
use crate::member::NodeName;
use crate::node::error::Stopped;
use crate::node::snapshot::Snapshot;
use crate::protocol::{AgreementState, Command};

/// The time for which one request makes the members report their progress more often. A longer wait repeats the
/// request, so the extra traffic ends by itself once the caller has gone.
const AGREEMENT_ROUND: Duration = Duration::from_secs(60);
/// Interval between a member's convergence reports during that time.
const AGREEMENT_PAUSE: Duration = Duration::from_millis(200);

/// # Convergence
///
/// Most programs need only [`wait_converged`](Self::wait_converged). "Agreement" is another word
/// for convergence.
impl Node {
    /// Waits until every alive member has all that this node has now, or something newer. Unless the
    /// cluster keeps changing, the returned snapshot shows that all members have the same table.
    /// Meanwhile members report their progress five times a second. Use `tokio::time::timeout` to limit
    /// the wait.
    ///
    /// Dead members are not awaited, so this succeeds on each side of a partition, and on a node that is still
    /// alone. Call [`wait_for`](Self::wait_for) first to require a number of members.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped, or stops.
    pub async fn wait_converged(&self) -> Result<Arc<Snapshot>, Stopped> {
        let index = self.snapshot().index;
        loop {
            let length = AGREEMENT_ROUND;
            let mut converged = self.await_agreement(length, AGREEMENT_PAUSE).await?;
            // The tables of a busy cluster may never all be equal at once. So the wait also ends at a *checkpoint*:
            // when every member has confirmed that it has caught up with the snapshot at `index`.
            tokio::select! {
                biased;
                agreed = agreed(&mut converged) => agreed?,
                outcome = self.await_checkpoint(index, length) => match outcome? {
                    Ok(()) => return Ok(self.snapshot()),
                    Err(_laggards) => continue,
                }
            }

            let snapshot = self.snapshot();
            if snapshot.agreement.converged {
                return Ok(snapshot);
            }

            // The table has changed again since `converged` was set. Wait for that flag to follow, or the loop would
            // spin on its outdated value.
            converged.changed().await.map_err(|_| Stopped)?;
        }
    }

    /// The progress of convergence, including the members that lag.
    ///
    /// To wait for convergence, use [`wait_converged`](Self::wait_converged).
    #[must_use]
    #[doc(hidden)]
    pub fn agreement(&self) -> AgreementState {
        self.snapshot().agreement.clone()
    }

    /// Watches whether all members are known to have the same table. `changed` returns `Err` once
    /// the node has stopped.
    ///
    /// To wait once, use [`wait_converged`](Self::wait_converged), which also speeds up detection.
    #[must_use]
    pub fn converged(&self) -> watch::Receiver<bool> {
        self.converged.clone()
    }

    /// Like [`converged`](Node::converged), but speeds up detection for `length`: every member that
    /// has not yet seen convergence reports to a random peer every `pause`.
    ///
    /// This returns before the members agree. To wait until they do, use
    /// [`wait_converged`](Self::wait_converged).
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    #[doc(hidden)]
    pub async fn await_agreement(
        &self,
        length: Duration,
        pause: Duration,
    ) -> Result<watch::Receiver<bool>, Stopped> {
        self.submit(move |driver| driver.execute(Command::AwaitAgreement { length, pause }))
            .await?;
        Ok(self.converged.clone())
    }

    /// Waits up to `length` until the members of a changing cluster have all that the snapshot with `index` had.
    /// Otherwise names those that have not confirmed it. The outer error means that the node has stopped.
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
        // The last confirmation may have arrived while the laggards were being read.
        Ok(reached.try_recv().map_err(|_| laggards))
    }
}

/// Waits until the cluster has converged.
async fn agreed(converged: &mut watch::Receiver<bool>) -> Result<(), Stopped> {
    let outcome = converged.wait_for(|converged| *converged).await;
    outcome.map(drop).map_err(|_| Stopped)
}
