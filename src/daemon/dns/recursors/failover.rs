//! Tries the recursors, the upstream name servers, in the configured order.
//!
//! The order never changes, because the first recursor may know private names that the others deny. For the same
//! reason, it gets the whole timeout even if it has just failed: it may have been slow for only that one domain name.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use domain::base::iana::OptRcode;
use tokio::time::timeout;

use crate::daemon::dns::upstream::{Query, Response};
use crate::daemon::logging::throttle::Throttle;
use crate::node::dns::{Client, Failure, Reply, random_id};
use crate::telemetry::Metrics;
use crate::telemetry::counters::RecursorOutcome;

/// The time for all attempts, which is below the 5 s timeout of stub resolvers.
pub(super) const DEADLINE: Duration = Duration::from_millis(4500);
/// The time that a recursor gets for each transport, as in Consul.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
const CLIENT: Client = Client {
    timeout: TIMEOUT,
    // Queries advertise a limit of 1,232 bytes, but some servers send more.
    datagram_bytes: 4096,
};

pub(super) struct Failover {
    recursors: Vec<Recursor>,
    metrics: Arc<Metrics>,
}

struct Recursor {
    address: SocketAddr,
    warnings: Throttle,
}

impl Failover {
    pub(super) fn new(addresses: &[SocketAddr], metrics: Arc<Metrics>) -> Self {
        let recursor = |&address| Recursor {
            address,
            warnings: Throttle::default(),
        };
        let recursors = addresses.iter().map(recursor).collect();
        Failover { recursors, metrics }
    }

    /// The first NOERROR or NXDOMAIN response. Uses one socket at a time.
    pub(super) async fn ask(&self, query: &Query) -> Option<Response> {
        let attempts = async {
            for recursor in &self.recursors {
                if let Ok(response) = self.attempt(recursor, query).await {
                    return Some(response);
                }
            }
            None
        };
        timeout(DEADLINE, attempts).await.ok()?
    }

    async fn attempt(&self, recursor: &Recursor, query: &Query) -> Result<Response, Failure> {
        let result = recursor.ask(query).await;
        let outcome = match &result {
            Ok(_) => RecursorOutcome::Answered,
            Err(Failure::Timeout) => RecursorOutcome::Timeout,
            Err(_) => RecursorOutcome::Failed,
        };
        self.metrics.counter(outcome).increment(1);
        result.inspect_err(|error| recursor.log(error))
    }
}

impl Recursor {
    async fn ask(&self, query: &Query) -> Result<Response, Failure> {
        let id = random_id()?;
        let bytes = query.encode(id);
        let bytes = bytes.ok_or_else(|| io::Error::other("the query cannot be encoded"))?;
        let accept = |reply: &[u8]| query.accept(id, reply);
        match CLIENT.exchange(self.address, &bytes, accept).await? {
            Reply::Whole(response) => Ok(response),
            // The UDP response was truncated, and the retry over TCP ended in `failure`. Some networks block TCP to
            // their name servers, so a part with answers is used. The next recursor might deny a private name that this
            // one knows.
            Reply::Truncated(part, _) if part.has_answers() => Ok(part),
            Reply::Truncated(_, failure) => Err(failure),
        }
    }

    fn log(&self, error: &Failure) {
        let recursor = self.address;
        // SERVFAIL usually means that the queried domain is broken, not the recursor.
        if !matches!(error, Failure::Code(OptRcode::SERVFAIL)) && self.warnings.is_due() {
            tracing::warn!(%recursor, %error, "a DNS recursor failed (logged at most once a minute)");
        } else {
            tracing::debug!(%recursor, %error, "a DNS recursor failed");
        }
    }
}
