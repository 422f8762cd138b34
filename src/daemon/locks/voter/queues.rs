//! The waiters for each lock, in order of arrival.
//!
//! Only the memory of the Raft leader holds them, so waiting replicates nothing. A queue decides who is told
//! to send a claim; the replicated lock table alone decides who gets the lock. A waiter that has gone away
//! therefore never becomes a holder.
//!
//! A waiter repeats its request while it waits, and keeps its place for at least a second between two requests. After
//! that it is *overdue*, and others may pass it. It still gets its place back if it returns within ten seconds.
//!
//! Waiters that have disconnected delay the next one until they are overdue. Their times run concurrently, so all of
//! them together cost up to 2 s, or 3.5 s with the `wan` profile. If their agent's host or link has failed, the leader
//! sees no hang-up, and their last requests first block for up to 5 s more.
//!
//! A client that does not want to wait, or to wait any longer, still lets a queued waiter claim a free lock first. Its
//! answer can therefore take a second.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use crate::daemon::locks::error::LockError;
use crate::util::mutex::locked;

/// Maximum waiters for all locks together.
const PLACES_MAX: usize = 4096;
/// How long an overdue waiter can return to its place. It delays nobody meanwhile.
const OVERDUE_RETENTION: Duration = Duration::from_secs(10);

/// One waiter's *place* in a queue.
struct QueueEntry {
    /// The id under which the waiter wants to hold the lock.
    holder: String,
    /// Counts the waiter's requests in progress, each of which holds a clone.
    requests: Arc<()>,
    /// When the waiter's next request is due, if none is in progress.
    due: Instant,
}

impl QueueEntry {
    /// Whether the waiter has a request in progress, or is overdue by less than `tolerance`.
    fn is_kept(&self, now: Instant, tolerance: Duration) -> bool {
        Arc::strong_count(&self.requests) > 1 || now < self.due + tolerance
    }
}

/// Keeps a place during a request, and for `grace` after it ends or is cancelled.
pub(super) struct Presence<'a> {
    queues: &'a Queues,
    name: &'a str,
    holder: &'a str,
    pub(super) grace: Duration,
    _request: Arc<()>,
}

impl Drop for Presence<'_> {
    fn drop(&mut self) {
        self.queues.keep(self.name, self.holder, self.grace);
    }
}

/// The queue of each lock, by the lock's name.
#[derive(Default)]
pub(super) struct Queues(Mutex<BTreeMap<String, Vec<QueueEntry>>>);

impl Queues {
    /// Appends `holder` unless it has a place.
    pub(super) fn join<'a>(
        &'a self,
        name: &'a str,
        holder: &'a str,
        grace: Duration,
    ) -> Result<Presence<'a>, LockError> {
        let presence = |requests: &Arc<()>| Presence {
            queues: self,
            name,
            holder,
            grace,
            _request: Arc::clone(requests),
        };

        let mut queues = locked(&self.0);
        let mut places = queues.get(name).into_iter().flatten();
        if let Some(place) = places.find(|place| place.holder == holder) {
            return Ok(presence(&place.requests));
        }

        let is_full = |queues: &BTreeMap<String, Vec<QueueEntry>>| {
            queues.values().map(Vec::len).sum::<usize>() >= PLACES_MAX
        };
        if is_full(&queues) {
            // When places are short, overdue waiters lose theirs at once.
            remove_overdue(&mut queues, Duration::ZERO);
            if is_full(&queues) {
                return Err(LockError::Busy);
            }
        }

        let requests = Arc::default();
        queues.entry(name.into()).or_default().push(QueueEntry {
            holder: holder.into(),
            requests: Arc::clone(&requests),
            due: Instant::now(),
        });
        Ok(presence(&requests))
    }

    /// Keeps the place of `holder`, if it has one, for `length` from now.
    pub(super) fn keep(&self, name: &str, holder: &str, length: Duration) {
        let mut queues = locked(&self.0);
        let mut places = queues.get_mut(name).into_iter().flatten();
        if let Some(place) = places.find(|place| place.holder == holder) {
            place.due = Instant::now() + length;
        }
    }

    /// Whether only overdue waiters are ahead of `holder`. Without a place, it counts as the last in the queue.
    pub(super) fn is_next(&self, name: &str, holder: &str) -> bool {
        let queues = locked(&self.0);
        let now = Instant::now();
        let places = queues.get(name).into_iter().flatten();
        !places
            .take_while(|place| place.holder != holder)
            .any(|place| place.is_kept(now, Duration::ZERO))
    }

    pub(super) fn leave(&self, name: &str, holder: &str) {
        if let Some(queue) = locked(&self.0).get_mut(name) {
            queue.retain(|place| place.holder != holder);
        }
    }

    /// Removes the expired places, and calls `visit` with the name of each lock that has waiters.
    pub(super) fn prune(&self, visit: impl Fn(&str)) {
        let mut queues = locked(&self.0);
        remove_overdue(&mut queues, OVERDUE_RETENTION);
        queues.keys().for_each(|name| visit(name));
    }
}

fn remove_overdue(queues: &mut BTreeMap<String, Vec<QueueEntry>>, tolerance: Duration) {
    let now = Instant::now();
    queues.retain(|_, queue| {
        queue.retain(|place| place.is_kept(now, tolerance));
        !queue.is_empty()
    });
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const GRACE: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn an_overdue_waiter_delays_nobody_and_can_return_to_its_place() {
        let queues = Queues::default();
        drop(queues.join("a", "early", GRACE));
        let _late = queues.join("a", "late", GRACE);
        for (absence, keeps_place) in [(5 * GRACE, true), (GRACE + OVERDUE_RETENTION, false)] {
            assert!(!queues.is_next("a", "late"));
            advance(absence).await;
            queues.prune(|_| {});
            assert!(queues.is_next("a", "late"));
            drop(queues.join("a", "early", GRACE));
            assert_eq!(queues.is_next("a", "early"), keeps_place);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_request_does_not_shorten_its_repetition() {
        let queues = Queues::default();
        let cancelled = queues.join("a", "first", GRACE);
        let _repeated = queues.join("a", "first", GRACE);
        drop(cancelled);
        advance(2 * GRACE).await;
        assert!(!queues.is_next("a", "second"));
    }
}
