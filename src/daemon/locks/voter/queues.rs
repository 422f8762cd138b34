//! The waiters for each lock, in order of arrival.
//!
//! Only the leader's memory holds them, so waiting replicates nothing. A queue decides who is told
//! to send a claim; the table alone decides who gets the lock. A waiter that has gone away
//! therefore never becomes a holder.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::daemon::locks::error::LockError;
use crate::daemon::mutex::locked;

/// Maximum waiters for all locks together.
const PLACES_MAX: usize = 4096;

struct Place {
    holder: String,
    expires: Instant,
}

#[derive(Default)]
pub(super) struct Queues(Mutex<BTreeMap<String, Vec<Place>>>);

impl Queues {
    /// Appends `holder` unless it has a place, and keeps the place for `length`.
    pub(super) fn join(&self, name: &str, holder: &str, length: Duration) -> Result<(), LockError> {
        if self.keep(name, holder, length) {
            return Ok(());
        }
        let mut queues = locked(&self.0);
        if queues.values().map(Vec::len).sum::<usize>() >= PLACES_MAX {
            return Err(LockError::Busy);
        }
        queues.entry(name.into()).or_default().push(Place {
            holder: holder.into(),
            expires: Instant::now() + length,
        });
        Ok(())
    }

    /// Keeps the place of `holder` for `length` from now. Returns whether it has one.
    pub(super) fn keep(&self, name: &str, holder: &str, length: Duration) -> bool {
        let mut queues = locked(&self.0);
        let mut places = queues.get_mut(name).into_iter().flatten();
        let Some(place) = places.find(|place| place.holder == holder) else {
            return false;
        };
        place.expires = Instant::now() + length;
        true
    }

    /// Whether nobody waits ahead of `holder`.
    pub(super) fn is_next(&self, name: &str, holder: &str) -> bool {
        let queues = locked(&self.0);
        let first = queues.get(name).and_then(|queue| queue.first());
        first.is_none_or(|place| place.holder == holder)
    }

    pub(super) fn leave(&self, name: &str, holder: &str) {
        if let Some(queue) = locked(&self.0).get_mut(name) {
            queue.retain(|place| place.holder != holder);
        }
    }

    /// Removes the expired places, and returns whether there was any queue.
    pub(super) fn prune(&self) -> bool {
        let (mut queues, now) = (locked(&self.0), Instant::now());
        let had_queues = !queues.is_empty();
        queues.retain(|_, queue| {
            queue.retain(|place| place.expires > now);
            !queue.is_empty()
        });
        had_queues
    }
}
