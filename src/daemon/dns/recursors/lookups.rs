//! A bounded set of running lookups at the recursors, the upstream name servers. Equal queries share one lookup.
//!
//! Sharing also ends forwarding loops. A query that a recursor sends back to this agent joins the
//! lookup that caused it, and both time out.
//!
//! Up to 256 lookups run for forwarded queries, and 256 for instances' host names. Up to 1,024 queries wait for each
//! kind, and 256 for any one lookup. Further ones are answered as if the recursors had failed.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::failover::{Failover, TIMEOUT};
use crate::daemon::dns::upstream::{Query, Response};
use crate::util::mutex::locked;
use crate::util::task::spawn_boxed;

/// Maximum clients that wait for one lookup, so that one silent name leaves room for others.
const WAITERS_MAX: usize = 256;
/// When the set is full, a new lookup evicts the oldest one if that is at least this old. The query of a younger one
/// may still be on its way around a forwarding loop. On its return, it would find nothing to join, and go around again.
const EVICTION_AGE: Duration = Duration::from_millis(500);
/// How long a timeout is remembered (RFC 9520), so that a loop's late queries do not restart it.
const TIMEOUT_MEMORY: Duration = Duration::from_secs(1);

pub(super) struct Lookups {
    failover: Arc<Failover>,
    capacity: usize,
    /// Oldest first.
    running: Mutex<VecDeque<Lookup>>,
}

struct Lookup {
    query: Query,
    started: Instant,
    ticket: Ticket,
    task: AbortHandle,
}

struct Finished {
    response: Option<Arc<Response>>,
    /// When equal queries stop sharing this result.
    expires: Instant,
}

/// A claim on the result of a lookup.
#[derive(Clone)]
pub(super) struct Ticket(Arc<watch::Receiver<Option<Finished>>>);

impl Lookups {
    /// At most `capacity` lookups run at once.
    pub(super) fn new(failover: Arc<Failover>, capacity: usize) -> Self {
        Lookups {
            failover,
            capacity,
            running: Mutex::default(),
        }
    }

    /// Starts or joins the lookup for `query`. Returns `None` at a limit.
    pub(super) fn join(&self, query: &Query) -> Option<Ticket> {
        let mut running = locked(&self.running);
        let now = Instant::now();
        running.retain(|lookup| !lookup.ticket.has_expired(now));
        if let Some(Lookup { ticket, .. }) = running.iter().find(|lookup| lookup.query == *query) {
            // Each waiting client holds a clone of the ticket.
            return (Arc::strong_count(&ticket.0) <= WAITERS_MAX).then(|| ticket.clone());
        }
        if running.len() >= self.capacity {
            if now < running.front()?.started + EVICTION_AGE {
                return None;
            }
            running.pop_front();
        }
        let lookup = self.start(query.clone(), now);
        let ticket = lookup.ticket.clone();
        running.push_back(lookup);
        Some(ticket)
    }

    fn start(&self, query: Query, started: Instant) -> Lookup {
        let (sender, receiver) = watch::channel(None);
        let failover = Arc::clone(&self.failover);
        let asked = query.clone();
        let task = spawn_boxed(async move {
            let response = failover.ask(&asked).await.map(Arc::new);
            let mut expires = Instant::now();
            // A result expires at once, except for a timeout. A failure counts as one if it took at least half of a
            // recursor's time limit, which a refusal normally does not.
            if response.is_none() && expires >= started + TIMEOUT / 2 {
                expires += TIMEOUT_MEMORY;
            }
            sender.send_replace(Some(Finished { response, expires }));
        });
        Lookup {
            query,
            started,
            ticket: Ticket(Arc::new(receiver)),
            task: task.abort_handle(),
        }
    }
}

impl Drop for Lookup {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Ticket {
    /// Waits for the response. Returns `None` if the lookup fails or is evicted.
    pub(super) async fn response(&self) -> Option<Arc<Response>> {
        let mut results = watch::Receiver::clone(&self.0);
        let finished = results.wait_for(Option::is_some).await.ok()?;
        finished.as_ref()?.response.clone()
    }

    fn has_expired(&self, now: Instant) -> bool {
        let finished = self.0.borrow();
        finished
            .as_ref()
            .is_some_and(|result| result.expires <= now)
    }
}
