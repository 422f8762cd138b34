//! Buffers the application's reports of successful and failed requests.
//!
//! A program may report every request. Reports are summed per member under a brief lock, so no
//! queue can fill up.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::member::NameHash;
use crate::protocol::TrafficTally;
use crate::util::sorted::SortedMap;

/// Maximum members with buffered reports. Reports about further members are dropped. The driver empties the buffer at
/// every wake-up, so this is a generous bound.
const WAITING_MAX: usize = 1024;

/// The buffered reports, shared between clones.
#[derive(Clone, Debug, Default)]
pub(in crate::node) struct Traffic(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    waiting: Mutex<SortedMap<NameHash, TrafficTally>>,
    failed: Notify,
}

impl Traffic {
    pub(in crate::node) fn answered(&self, member: NameHash) {
        self.count(member, |tally| {
            tally.answered = tally.answered.saturating_add(1)
        });
    }

    pub(in crate::node) fn failed(&self, member: NameHash) {
        self.count(member, |tally| {
            tally.failed = tally.failed.saturating_add(1)
        });
        self.0.failed.notify_one();
    }

    /// Resolves when a failure is reported. Successes wait for the driver's next wake-up.
    pub(in crate::node) async fn has_failure(&self) {
        self.0.failed.notified().await;
    }

    /// Drains the buffer.
    pub(in crate::node) fn take(&self) -> SortedMap<NameHash, TrafficTally> {
        std::mem::take(&mut *self.waiting())
    }

    fn count(&self, member: NameHash, count: impl FnOnce(&mut TrafficTally)) {
        let mut waiting = self.waiting();
        if waiting.len() < WAITING_MAX || waiting.contains_key(&member) {
            count(waiting.get_or_insert_with(member, Default::default));
        }
    }

    fn waiting(&self) -> MutexGuard<'_, SortedMap<NameHash, TrafficTally>> {
        self.0
            .waiting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reports_are_summed_up_and_bounded() {
        let traffic = Traffic::default();
        let member = |n: u64| NameHash::from_wire(n.to_be_bytes());
        for n in 0..2000 {
            traffic.answered(member(n));
        }
        traffic.failed(member(7));
        traffic.failed(member(7));
        traffic.has_failure().await;
        let taken = traffic.take();
        assert_eq!(taken.len(), WAITING_MAX);
        let tally = TrafficTally {
            answered: 1,
            failed: 2,
        };
        assert_eq!(taken.get(&member(7)), Some(&tally));
        assert!(traffic.take().is_empty());
    }
}
