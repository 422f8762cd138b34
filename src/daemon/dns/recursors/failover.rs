//! Tries the recursors in the configured order.
//!
//! The order never changes, because the first may know private names that the others deny. A
//! recursor that has timed out is still asked first, but the next one is asked much sooner.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use domain::base::iana::OptRcode;
use tokio::time::{Instant, timeout_at};

use super::exchange::{Failure, TIMEOUT, exchange};
use super::throttle::Throttle;
use crate::daemon::dns::upstream::{Query, Response};
use crate::daemon::mutex::locked;
use crate::daemon::telemetry::Metrics;
use crate::daemon::telemetry::counters::RecursorOutcome;

/// The time for all attempts, which is below the 5 s timeout of stub resolvers.
pub(super) const DEADLINE: Duration = Duration::from_millis(4500);
/// The time that a silent recursor gets before the next is tried.
const SHORT_TIMEOUT: Duration = Duration::from_millis(200);
/// How often a silent recursor gets the full timeout, in case it is only slow.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Failover {
    recursors: Vec<Recursor>,
    metrics: Arc<Metrics>,
}

struct Recursor {
    address: SocketAddr,
    /// Set from a timeout until the next response: when it gets the full timeout again.
    retry_at: Mutex<Option<Instant>>,
    warnings: Throttle,
}

impl Failover {
    pub(super) fn new(addresses: &[SocketAddr], metrics: Arc<Metrics>) -> Self {
        let recursor = |&address| Recursor {
            address,
            retry_at: Mutex::new(None),
            warnings: Throttle::default(),
        };
        let recursors = addresses.iter().map(recursor).collect();
        Failover { recursors, metrics }
    }

    /// The first NOERROR or NXDOMAIN response. Uses one socket at a time.
    pub(super) async fn ask(&self, query: &Query) -> Option<Response> {
        let attempts = async {
            let mut interrupted = Vec::new();
            for (position, recursor) in self.recursors.iter().enumerate() {
                let patience = match position + 1 == self.recursors.len() {
                    true => TIMEOUT,
                    false => recursor.patience(),
                };
                match self.attempt(recursor, query, patience).await {
                    Ok(response) => return Some(response),
                    Err(Failure::Timeout) if patience < TIMEOUT => interrupted.push(recursor),
                    Err(_) => {}
                }
            }
            for recursor in interrupted {
                if let Ok(response) = self.attempt(recursor, query, TIMEOUT).await {
                    return Some(response);
                }
            }
            None
        };
        timeout_at(Instant::now() + DEADLINE, attempts).await.ok()?
    }

    async fn attempt(
        &self,
        recursor: &Recursor,
        query: &Query,
        patience: Duration,
    ) -> Result<Response, Failure> {
        let result = exchange(recursor.address, query, patience).await;
        let outcome = match &result {
            Ok(_) => RecursorOutcome::Answered,
            Err(Failure::Timeout) => RecursorOutcome::Timeout,
            Err(_) => RecursorOutcome::Failed,
        };
        self.metrics.counter(outcome).increment(1);
        recursor.record(result.as_ref().err());
        result
    }
}

impl Recursor {
    fn patience(&self) -> Duration {
        let now = Instant::now();
        match &mut *locked(&self.retry_at) {
            Some(retry_at) if now < *retry_at => return SHORT_TIMEOUT,
            Some(retry_at) => *retry_at = now + RETRY_INTERVAL,
            None => {}
        }
        TIMEOUT
    }

    fn record(&self, failure: Option<&Failure>) {
        let mut retry_at = locked(&self.retry_at);
        *retry_at = match failure {
            Some(Failure::Timeout) => retry_at.or(Some(Instant::now() + RETRY_INTERVAL)),
            _ => None,
        };
        drop(retry_at);
        let (recursor, Some(error)) = (self.address, failure) else {
            return;
        };
        // SERVFAIL usually means that the queried domain is broken, not the recursor.
        if !matches!(error, Failure::Code(OptRcode::SERVFAIL)) && self.warnings.is_due() {
            tracing::warn!(%recursor, %error, "a DNS recursor failed (logged at most once a minute)");
        } else {
            tracing::debug!(%recursor, %error, "a DNS recursor failed");
        }
    }
}
