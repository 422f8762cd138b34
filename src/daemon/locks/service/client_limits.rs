//! Divides an agent's connections to the voters among the kinds of its clients' requests.
//!
//! The leader has a limit of its own: it holds up to 2,048 blocking requests, for 5 s each, and tells them of a change
//! at once. Any others poll, and learn of a change within a second.

use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::daemon::locks::error::LockError;
use crate::daemon::locks::message::Request;

/// How long a request waits for a connection before it is refused.
const WAIT: Duration = Duration::from_secs(1);

pub(super) struct ClientLimits {
    /// Half of the connections, for requests that block. They must not crowd out the others.
    blocking: Semaphore,
    /// The other half, for requests that are answered at once.
    immediate: Semaphore,
    /// Reads may take only half of `immediate`, so that they cannot crowd out renewals.
    reads: Semaphore,
}

impl ClientLimits {
    pub(super) fn new(connections: usize) -> Self {
        ClientLimits {
            blocking: Semaphore::new(connections / 2),
            immediate: Semaphore::new(connections / 2),
            reads: Semaphore::new(connections / 4),
        }
    }

    /// The permits to hold during `request`. There are none unless it is a client's.
    pub(super) async fn admit(
        &self,
        request: &Request,
    ) -> Result<Vec<SemaphorePermit<'_>>, LockError> {
        let limits: &[&Semaphore] = match request {
            Request::Read { wait, .. } if !wait.is_zero() => &[&self.blocking],
            Request::Read { .. } | Request::List => &[&self.reads, &self.immediate],
            Request::Write(_) => &[&self.immediate],
            _ => &[],
        };

        let mut permits = Vec::new();
        for limit in limits {
            let Ok(Ok(permit)) = timeout(WAIT, limit.acquire()).await else {
                return Err(LockError::Busy);
            };
            permits.push(permit);
        }
        Ok(permits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::locks::table::Command;

    #[tokio::test(start_paused = true)]
    async fn reads_and_waiters_leave_connections_for_writes() {
        let limits = ClientLimits::new(8);
        let read = |wait| Request::Read {
            name: "a".into(),
            token: 0,
            wait,
            waiter: None,
        };
        let write = Request::Write(Command::Open { base: 0 });

        let mut held = Vec::new();
        for (request, admitted) in [(read(WAIT), 4), (read(Duration::ZERO), 2), (write, 2)] {
            for _ in 0..admitted {
                held.push(limits.admit(&request).await.unwrap());
            }
            std::assert_matches!(limits.admit(&request).await, Err(LockError::Busy));
        }
        assert!(limits.admit(&Request::Status).await.unwrap().is_empty());
    }
}
