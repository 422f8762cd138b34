//! Holds retries until the original request with their idempotency key has finished.
//!
//! A retry then runs again. It gets the stored response, or claims the key if the original has abandoned it. A *lease*
//! is the time for which a request wants to hold the key.

use std::collections::BTreeMap;
use std::time::Duration;

use super::task::{Task, Waiting};
use crate::store::idempotency::{Keyed, Outcome, PARKED_MAX, Reply, Token};

/// A waiting request, its requested lease and its reply channel.
type Parked = (Keyed, Duration, Reply);

/// Waiting retries, and tasks that are ready for the next transaction.
#[derive(Default)]
pub(super) struct Parking {
    /// The retries by scope (the client's identity) and key.
    parked: BTreeMap<(String, String), Vec<Parked>>,
    /// The number of retries in `parked`.
    count: usize,
    ready: Vec<(Task, Waiting)>,
}

impl Parking {
    /// Holds a request until its key is completed or abandoned. The caller may time out first.
    pub(super) fn park(&mut self, keyed: Keyed, lease: Duration, reply: Reply) {
        if self.count >= PARKED_MAX {
            self.sweep();
        }
        if self.count >= PARKED_MAX {
            // There is no room to wait, so report that the original still runs. An error means that the caller is gone.
            let _ = reply.send(Outcome::Running);
            return;
        }
        self.count += 1;
        let place = (keyed.scope.clone(), keyed.key.clone());
        let waiting = self.parked.entry(place).or_default();
        waiting.push((keyed, lease, reply));
    }

    /// Resubmits the requests that were waiting for this key.
    pub(crate) fn release(&mut self, keyed: &Keyed) {
        let place = (keyed.scope.clone(), keyed.key.clone());
        for (keyed, lease, reply) in self.parked.remove(&place).unwrap_or_default() {
            self.count -= 1;
            if !reply.is_closed() {
                self.ready.push(again(keyed, lease, reply));
            }
        }
    }

    /// Releases a key that was claimed for a caller that has disconnected.
    pub(crate) fn abandon(&mut self, keyed: Keyed, token: Token) {
        self.ready
            .push((Task::Abandon { keyed, token }, Waiting::Nobody));
    }

    /// Takes the tasks for the next transaction.
    pub(super) fn ready(&mut self) -> Vec<(Task, Waiting)> {
        std::mem::take(&mut self.ready)
    }

    /// Drops requests whose callers have stopped waiting.
    pub(crate) fn sweep(&mut self) {
        self.parked.retain(|_, waiting| {
            waiting.retain(|(_, _, reply)| !reply.is_closed());
            !waiting.is_empty()
        });
        self.count = self.parked.values().map(Vec::len).sum();
    }
}

/// Builds the task that resubmits a request.
fn again(keyed: Keyed, lease: Duration, reply: Reply) -> (Task, Waiting) {
    let task = Task::Begin {
        keyed: keyed.clone(),
        lease,
    };
    (task, Waiting::Begin(keyed, lease, reply))
}
