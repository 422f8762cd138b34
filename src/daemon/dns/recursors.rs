//! Asks the recursors, the configured upstream name servers, about names outside the zone. Nothing is cached.
//!
//! There are two kinds of lookup: a client's query that is forwarded, and a host name that a service instance has as
//! its address. They have separate budgets, so neither can starve the other. A response waits for them as a `Draft`.
//!
//! A query that waits for a recursor does not delay other queries.
//!
//! Some recursors answer A queries, but refuse or ignore AAAA. If the AAAA lookup fails and the
//! host name has IPv4 addresses, the response is the bare CNAME instead of SERVFAIL, and `rumord doctor`
//! lists no problem. An ignored query still takes the whole timeout.
//!
//! | Query | Answered for | If no recursor answers |
//! |---|---|---|
//! | A or AAAA that ends in an outside CNAME | Every client, with the addresses | SERVFAIL, or the bare CNAME if the query does not ask for recursion |
//! | SRV with outside targets | Every client, with the addresses that arrive within 500 ms | No additional addresses |
//! | Another zone, or PTR for an unknown address | Loopback and `dns_forward_from`; others get REFUSED | SERVFAIL |

mod failover;
mod lookups;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};

use self::failover::{DEADLINE, Failover};
use self::lookups::{Lookups, Ticket};
use super::answer::{Draft, Need};
use super::upstream::{Query, Response};
use crate::daemon::logging::throttle::Throttle;
use crate::daemon::os::descriptors;
use crate::telemetry::Metrics;
use crate::telemetry::counters::RecursorOutcome;

/// Maximum running lookups in each budget. Each holds a socket.
const LOOKUPS_MAX: usize = 256;
/// Maximum waiting queries in each budget, which bounds the memory of their drafted responses.
const WAITING_MAX: usize = 1024;
/// A large draft takes more memory, so a waiting query counts once more for every this many records.
const RECORDS_PER_QUERY: usize = 16;
/// How long an SRV response waits for the addresses of its targets, which are optional.
const TARGETS_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the AAAA lookup of an alias may take before its A records are looked up too. It is well below the deadline,
/// so that the second lookup can still finish.
const HEAD_START: Duration = Duration::from_secs(1);

pub(super) struct Recursors {
    forwarded: Budget,
    host_names: Budget,
    metrics: Arc<Metrics>,
    warnings: Throttle,
}

struct Budget {
    lookups: Arc<Lookups>,
    waiting: Arc<Semaphore>,
}

/// The lookups that one response waits for.
pub(super) struct Waiting {
    tickets: Vec<Ticket>,
    /// The A query to try if the AAAA lookup of an alias fails. See [`Draft::ipv4_query`].
    ipv4_query: Option<Query>,
    lookups: Arc<Lookups>,
    deadline: Instant,
    permit: OwnedSemaphorePermit,
}

/// The responses that arrived in time. They count against the budget until they are dropped.
pub(super) struct Responses {
    pub(super) received: Vec<Arc<Response>>,
    /// Whether an alias without a response has IPv4 addresses.
    pub(super) has_ipv4: bool,
    _permit: OwnedSemaphorePermit,
}

impl Recursors {
    pub(super) fn new(addresses: &[SocketAddr], metrics: &Arc<Metrics>) -> Self {
        let failover = Arc::new(Failover::new(addresses, Arc::clone(metrics)));
        // The two budgets divide the file descriptors that are set aside for recursors.
        let capacity = (descriptors::shares().recursors / 2).min(LOOKUPS_MAX);
        let budget = || Budget {
            lookups: Arc::new(Lookups::new(Arc::clone(&failover), capacity)),
            waiting: Arc::new(Semaphore::new(WAITING_MAX)),
        };
        Recursors {
            forwarded: budget(),
            host_names: budget(),
            metrics: Arc::clone(metrics),
            warnings: Throttle::default(),
        }
    }

    /// Starts the lookups that `draft` needs. Returns `None` if it needs none, or if the budget has no room for any.
    pub(super) fn start(&self, draft: &Draft) -> Option<Waiting> {
        let (need, queries) = draft.need()?;
        let (budget, timeout) = match need {
            Need::Forwarding => (&self.forwarded, DEADLINE),
            Need::Alias => (&self.host_names, DEADLINE),
            Need::Targets => (&self.host_names, TARGETS_TIMEOUT),
        };
        // The cap lets even the largest draft find room, and keeps it from taking the whole budget.
        let cost = (1 + draft.records() / RECORDS_PER_QUERY).min(WAITING_MAX / 4);
        let Ok(permit) = Arc::clone(&budget.waiting).try_acquire_many_owned(cost as u32) else {
            self.note_overload();
            return None;
        };
        let tickets = queries
            .iter()
            .filter_map(|query| budget.lookups.join(query));
        let tickets: Vec<_> = tickets.collect();
        if tickets.len() < queries.len() {
            self.note_overload();
        }
        (!tickets.is_empty()).then(|| Waiting {
            tickets,
            ipv4_query: draft.ipv4_query(),
            lookups: Arc::clone(&budget.lookups),
            deadline: Instant::now() + timeout,
            permit,
        })
    }

    fn note_overload(&self) {
        self.metrics.counter(RecursorOutcome::Busy).increment(1);
        if self.warnings.is_due() {
            tracing::warn!(
                "too many DNS queries are waiting for the recursors; check that those answer \
                 promptly (logged at most once a minute)"
            );
        }
    }
}

impl Waiting {
    pub(super) async fn responses(self) -> Responses {
        let ipv4_ticket = self.start_ipv4_query().await;

        let mut received = Vec::new();
        for ticket in self.tickets {
            if let Ok(response) = timeout_at(self.deadline, ticket.response()).await {
                received.extend(response);
            }
        }

        let mut has_ipv4 = false;
        if let Some(ticket) = ipv4_ticket
            && received.is_empty()
            && let Ok(Some(response)) = timeout_at(self.deadline, ticket.response()).await
        {
            has_ipv4 = response
                .addresses()
                .is_some_and(|found| !found.ips.is_empty());
        }

        Responses {
            received,
            has_ipv4,
            _permit: self.permit,
        }
    }

    /// Starts the A lookup of an alias if its AAAA lookup fails or is slow. Waiting for that one to time out could
    /// leave no time for the second.
    async fn start_ipv4_query(&self) -> Option<Ticket> {
        let query = self.ipv4_query.as_ref()?;
        match timeout(HEAD_START, self.tickets.first()?.response()).await {
            Ok(Some(_)) => None,
            _ => self.lookups.join(query),
        }
    }
}
