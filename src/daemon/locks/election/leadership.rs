//! The guard of a leader's term, and the task that renews its lease.

use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::candidate::Candidate;
use super::error::{ElectionError, Outage};
use crate::daemon::locks::lease::{Grant, Lease, RETRY_PAUSE, now};
use crate::node::Node;
use crate::util::task::spawn_boxed;

/// Timers do not count the time in which the host is suspended, so the clock is also polled.
const CLOCK_CHECK: Duration = Duration::from_millis(100);

/// A term as leader. A background task renews its lease.
///
/// Dropping it resigns in the background, so stop the protected work first.
#[derive(Debug)]
#[must_use = "dropping the leadership resigns"]
pub struct Leadership {
    token: u64,
    /// `None` once the lease is lost.
    lease: watch::Receiver<Option<Lease>>,
    /// Nothing is sent on this. Dropping it makes the task release the lock.
    keep: oneshot::Sender<()>,
    task: JoinHandle<Result<(), ElectionError>>,
}

impl Leadership {
    pub(super) fn start(node: Node, candidate: Candidate, grant: Grant) -> Self {
        let (published, lease) = watch::channel(Some(grant.lease));
        let (keep, mut dropped) = oneshot::channel();
        let task = spawn_boxed(async move {
            let is_lost = tokio::select! {
                _ = &mut dropped => false,
                () = renew(&candidate, grant, &published) => true,
                () = node.stopped() => true,
            };
            published.send_replace(None);
            if is_lost {
                // A release lets a successor start at once, but the work may still be stopping. The release therefore
                // waits until the owner drops this `Leadership`.
                let _ = dropped.await;
            }
            let released = candidate.release(grant.token).await;
            released.map_err(ElectionError::unavailable)
        });
        Leadership {
            token: grant.token,
            lease,
            keep,
            task,
        }
    }

    /// The fencing token, which is larger than that of every earlier leader.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.token
    }

    /// Whether the term lasts. This reads the clock, so it is right even if the runtime was
    /// blocked or the process was paused. Once false, it stays false.
    #[must_use]
    pub fn is_held(&self) -> bool {
        remaining(&self.lease.borrow()).is_some()
    }

    /// Returns when the work must stop: no renewal has succeeded for 80% of the TTL, the voters
    /// report that the lease has ended, or the node has stopped. In the first case, no successor
    /// starts for another 19% of the TTL (the rest, less 1% for clock drift), unless this value is dropped.
    pub async fn lost(&self) {
        let mut lease = self.lease.clone();
        loop {
            let Some(left) = remaining(&lease.borrow_and_update()) else {
                return;
            };
            // The inner error means that the renewing task has ended.
            if let Ok(Err(_)) = timeout(left.min(CLOCK_CHECK), lease.changed()).await {
                return;
            }
        }
    }

    /// Ends the term and waits for the release, so that the next candidate can start at once.
    ///
    /// # Errors
    /// The voters did not confirm the release. The lease then ends after its TTL.
    pub async fn resign(self) -> Result<(), ElectionError> {
        drop(self.keep);
        self.task.await.unwrap_or(Err(ElectionError::Stopped))
    }
}

/// The time until the work must stop, unless that has passed.
fn remaining(lease: &Option<Lease>) -> Option<Duration> {
    lease.as_ref()?.terminate_at().checked_sub(now())
}

/// Renews on schedule. Returns when the lease is lost.
async fn renew(candidate: &Candidate, grant: Grant, published: &watch::Sender<Option<Lease>>) {
    let mut due = grant.lease.renew_at();
    let mut outage = Outage::default();
    while remaining(&published.borrow()).is_some() {
        sleep(due.saturating_sub(now())).await;
        match candidate.renew(grant.token).await {
            Ok(Some(Grant { lease, .. })) => {
                // If the old lease ran out during the request, `is_held` may already have returned false. The term then
                // stays ended, although the renewal has succeeded.
                published.send_modify(|current| *current = remaining(current).map(|_| lease));
                due = lease.renew_at();
                outage.end();
            }
            // The voters report that the lease has ended.
            Ok(None) => break,
            Err(error) => {
                outage.report(candidate.election(), error);
                due = now() + RETRY_PAUSE;
            }
        }
    }
    tracing::warn!(
        election = candidate.election(),
        "the leader's lease is lost"
    );
}
