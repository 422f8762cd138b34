//! Records which services are awaited, so that changes of the others wake no thread.
//!
//! A *reader* is a task that waits for a change, such as a blocking HTTP query. The *driver* publishes the snapshots.
//!
//! A reader registers its interest and then loads the snapshot. The driver stores a snapshot and then looks for
//! interests. So either the reader sees the new snapshot or the driver sees the interest, and no change is missed.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;

use crate::member::keyed_hash;

/// Domain separator for the keyed hash.
const SERVICE_HASH_DOMAIN: u64 = 0x7376_6373;

/// Identifies a service. It ignores case and trailing slashes, as the HTTP routes do.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct ServiceKey(u64);

impl ServiceKey {
    pub(crate) fn of(name: &str) -> Self {
        let name = name.trim_end_matches('/').to_ascii_lowercase();
        ServiceKey(keyed_hash(SERVICE_HASH_DOMAIN, name.as_bytes()))
    }
}

/// The part of the table that a reader waits for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Interest {
    Everything,
    /// The instances of one service, and every change that is not about instances, such as a member's status.
    Service(ServiceKey),
}

/// The interests of a node's readers.
#[derive(Clone)]
pub(crate) struct Interests {
    /// The number of waiting readers for each interest.
    readers: Arc<Mutex<BTreeMap<Interest, usize>>>,
    changes: watch::Receiver<u64>,
}

/// Withdraws an interest on drop.
pub(crate) struct InterestGuard<'a>(&'a Interests, Interest);

impl Interests {
    pub(in crate::node) fn new(changes: watch::Receiver<u64>) -> Self {
        Interests {
            readers: Arc::default(),
            changes,
        }
    }

    /// Watches the snapshot's index. Changes in which no reader is interested are reported late, in batches.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.clone()
    }

    pub(crate) fn register(&self, interest: Interest) -> InterestGuard<'_> {
        *self.lock().entry(interest).or_default() += 1;
        InterestGuard(self, interest)
    }

    pub(in crate::node) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    /// Whether a reader waits for the instances of `service`.
    pub(in crate::node) fn include(&self, service: &str) -> bool {
        let interests = [
            Interest::Everything,
            Interest::Service(ServiceKey::of(service)),
        ];
        let readers = self.lock();
        interests
            .iter()
            .any(|interest| readers.contains_key(interest))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Interest, usize>> {
        self.readers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for InterestGuard<'_> {
    fn drop(&mut self) {
        if let Entry::Occupied(mut readers) = self.0.lock().entry(self.1) {
            *readers.get_mut() -= 1;
            if *readers.get() == 0 {
                readers.remove();
            }
        }
    }
}
