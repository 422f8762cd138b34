//! The request queue of the *writer*, the thread that owns the database, and the state that it shares with others.
//!
//! A *delivery*, or call, is a log entry that is queued for a *target*, a handler or webhook. The *ring* is the keyring
//! of gossip keys, which has a file of its own.

use std::collections::VecDeque;
use std::io;
use std::sync::mpsc::{Receiver, SyncSender};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::{oneshot, watch};

use super::retention::Retention;
use super::task::Task;
use super::watchdog::{Ticket, Watchdog};
use crate::member::{Delivery, EventRef, Keyring};
use crate::node::{Arrival, EventLog, Kept, Logged};
use crate::protocol::Renumbering;
use crate::store::keyring_file::writer::KeyringWriter;
use crate::store::outbox::{Subject, Target};
use crate::store::tables::call_queues::FailingCalls;
use crate::store::tables::clock::Clock;
use crate::telemetry::Metrics;

/// Maximum tasks per transaction. Larger groups share one disk sync, but keep their first caller waiting longer.
const TASKS_MAX: usize = 512;
/// Maximum *arrivals* per transaction: events and gaps received from other members.
const ARRIVALS_BATCH_MAX: usize = 1024;
/// Queue length at which at-most-once events are dropped. Nothing else is ever dropped: the protocol
/// stops handing over at-least-once events while too many await the store's confirmation.
const ARRIVALS_MAX: usize = 16_384;
/// The number of unsaved routine entries (`member-updated` and `service-health`) that is worth a commit.
const ROUTINE_BATCH: u64 = 512;

/// A query that sends its own result.
type Read = Box<dyn FnOnce(&rusqlite::Connection) -> rusqlite::Result<()> + Send>;

/// A request to the writer. Large variants are boxed, because the queue is allocated in full.
pub(crate) enum Request {
    /// Start persisting a node's state.
    Follow {
        /// The node's in-memory log and member table.
        kept: Box<Kept>,
        /// The last event that the database already has.
        written: u64,
    },
    /// There are new events.
    Wake,
    /// Run a task and send its result to the caller, whom the watchdog holds under the ticket.
    Task(Box<Task>, Ticket),
    /// Run a query between transactions.
    Read(Read),
    /// Save a generation (the number of a run), which later runs must then exceed. Any `renumbering` of local events is
    /// saved with it.
    Generation {
        generation: u64,
        renumbering: Option<Box<Renumbering>>,
        done: SyncSender<Result<(), String>>,
    },
    /// Write any unsaved keyring, and confirm success.
    FlushKeyring { saved: oneshot::Sender<()> },
    /// Shut down cleanly.
    Close { done: SyncSender<()> },
}

/// The requests for one iteration of the writer.
#[derive(Default)]
pub(super) struct Inbox {
    pub(super) tasks: Vec<(Task, Ticket)>,
    /// A request to handle after the tasks have committed.
    pub(super) control: Option<Request>,
    woken: bool,
}

impl Inbox {
    pub(super) fn add(&mut self, request: Request) {
        match request {
            Request::Task(task, ticket) => self.tasks.push((*task, ticket)),
            Request::Wake => self.woken = true,
            control => self.control = Some(control),
        }
    }

    /// Dequeues as many tasks as fit into one transaction. It stops at a control request, which later tasks must not
    /// overtake.
    pub(crate) fn fill(&mut self, requests: &Receiver<Request>) {
        while self.control.is_none() && self.tasks.len() < TASKS_MAX {
            match requests.try_recv() {
                Ok(request) => self.add(request),
                Err(_) => return,
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tasks.is_empty() && self.control.is_none() && !self.woken
    }

    /// Whether the only work is to save new member events.
    pub(super) fn is_woken_only(&self) -> bool {
        self.woken && self.tasks.is_empty() && self.control.is_none()
    }
}

/// The writer's status.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The current database error.
    pub(crate) failure: Option<String>,
    /// The current keyring file error.
    pub(super) ring_failure: Option<String>,
    /// The current error in saving the files of registered services.
    pub(crate) services_failure: Option<String>,
    /// The next event id that the last run stored as the mark of its clean shutdown. It is held until a node runs on
    /// the store, so that a start that fails earlier can put it back.
    pub(crate) shutdown_mark: Option<u64>,
    /// Whether the saved members are obsolete, even if this run finds no others.
    pub(crate) has_forgotten_cluster: bool,
    /// Failures since the start.
    pub(crate) failures: u64,
    /// The last event written.
    pub(crate) written: u64,
    /// The id up to which [`Shared::must_save`] has examined the unsaved entries, and found that they can wait.
    deferred: u64,
    /// The id up to which no deliveries remain to be queued. A rebuilt database receives the log
    /// again, and must not repeat them.
    pub(crate) told: u64,
    /// A lower bound of the stored ids, if the store may hold more than the in-memory log.
    pub(crate) oldest: Option<u64>,
    /// Idempotency keys that are remembered.
    pub(crate) keys: u64,
    /// The received events that lost their idempotency key to a different event, until the node takes them.
    pub(crate) rejected: Vec<EventRef>,
    pub(crate) failing_calls: Vec<FailingCalls>,
}

impl Progress {
    /// The current error, if any.
    pub(crate) fn failure(&self) -> Option<&String> {
        let all = [&self.failure, &self.ring_failure, &self.services_failure];
        all.into_iter().flatten().next()
    }
}

/// State shared between the writer and its callers.
#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) clock: Clock,
    pub(crate) watchdog: Watchdog,
    progress: Mutex<Progress>,
    arrivals: Mutex<VecDeque<Arrival>>,
    retention: Mutex<Retention>,
    pub(crate) notes: Mutex<crate::store::tables::notes::Notes>,
    pub(crate) last_run: Mutex<crate::protocol::LastRun>,
    pub(crate) metrics: OnceLock<Arc<Metrics>>,
    /// The keyring file, if any.
    pub(crate) ring: OnceLock<Arc<KeyringWriter>>,
    /// The configured handlers and webhooks.
    pub(crate) targets: ArcSwap<Vec<Target>>,
    /// Incremented when deliveries may have been queued.
    pub(crate) calls: watch::Sender<u64>,
}

impl Shared {
    pub(crate) fn new(clock: Clock) -> Self {
        Shared {
            clock,
            ..Shared::default()
        }
    }

    pub(crate) fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the unsaved entries of `log` must be committed now instead of in the next batch.
    pub(crate) fn must_save(&self, log: &EventLog) -> bool {
        let Progress {
            written, deferred, ..
        } = *self.progress();
        let head = log.head();
        let targets = self.targets.load();
        let is_urgent = |what: &Logged| {
            // A routine entry is urgent if a target may want it. The filter's tags are ignored, because the member's
            // tags could change while the entry waits.
            let takes = |target: &Target| target.filter.takes_kind_and_name(&Subject::of(what));
            !what.is_routine() || targets.iter().any(takes)
        };
        if head >= written + ROUTINE_BATCH || log.any_after(written.max(deferred), is_urgent) {
            return true;
        }
        self.progress().deferred = head;
        false
    }

    /// Records that no deliveries remain to be queued up to the entry `id`.
    pub(crate) fn note_told(&self, id: u64) {
        let mut progress = self.progress();
        progress.told = progress.told.max(id);
    }

    /// Writes the keyring. A failed write is retried later.
    pub(crate) fn write_ring(&self, ring: &Keyring) -> io::Result<()> {
        let Some(file) = self.ring.get() else {
            return Ok(());
        };
        let outcome = file.write(ring);
        self.note_ring(&outcome);
        outcome
    }

    /// Retries a failed keyring write if it is due or urgent, and records the result. Returns whether
    /// the keyring is saved.
    pub(super) fn settle_ring(&self, is_urgent: bool) -> bool {
        let Some(file) = self.ring.get() else {
            return true;
        };

        // The running write and the retry are watched separately, so that each gets the watchdog's full timeout.
        let watched = self.watchdog.watch();
        file.wait_for_running_write();
        drop(watched);

        let _watched = self.watchdog.watch();
        let Some(outcome) = file.settle(is_urgent) else {
            return false;
        };
        if outcome.is_ok() && self.progress().ring_failure.is_some() {
            tracing::warn!("the keyring file is writable again");
        }
        self.note_ring(&outcome);
        outcome.is_ok()
    }

    fn note_ring(&self, outcome: &io::Result<()>) {
        let mut progress = self.progress();
        progress.failures += u64::from(outcome.is_err());
        let failure = outcome.as_ref().err();
        progress.ring_failure = failure.map(|error| format!("cannot save the keyring: {error}"));
    }

    fn arrivals(&self) -> MutexGuard<'_, VecDeque<Arrival>> {
        self.arrivals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn retention(&self) -> MutexGuard<'_, Retention> {
        self.retention
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues received items for the writer.
    pub(crate) fn queue_arrivals(&self, arrivals: impl IntoIterator<Item = Arrival>) {
        let mut queue = self.arrivals();
        for arrival in arrivals {
            let may_be_dropped = matches!(&arrival, Arrival::Event(event)
                if event.delivery == Delivery::AtMostOnce);
            if !may_be_dropped || queue.len() < ARRIVALS_MAX {
                queue.push_back(arrival);
            }
        }
    }

    pub(super) fn has_arrivals(&self) -> bool {
        !self.arrivals().is_empty()
    }

    pub(crate) fn count_arrivals(&self) -> u64 {
        self.arrivals().len() as u64
    }

    /// Dequeues as many received items as fit into one transaction.
    pub(super) fn take_arrivals(&self) -> Vec<Arrival> {
        let waiting = &mut self.arrivals();
        let count = waiting.len().min(ARRIVALS_BATCH_MAX);
        waiting.drain(..count).collect()
    }

    /// Requeues items after a failed write.
    pub(super) fn give_back(&self, arrivals: Vec<Arrival>) {
        let waiting = &mut self.arrivals();
        arrivals
            .into_iter()
            .rev()
            .for_each(|arrival| waiting.push_front(arrival));
    }

    /// Records the duration of a transaction's statements and of its commit.
    pub(super) fn committed(&self, work: Duration, commit: Duration) {
        if let Some(metrics) = self.metrics.get() {
            metrics.committed(work, commit);
        }
    }

    /// The configured handlers and webhooks.
    pub(crate) fn targets(&self) -> Arc<Vec<Target>> {
        self.targets.load_full()
    }

    /// Wakes the tasks that perform the deliveries.
    pub(crate) fn wake_callers(&self) {
        self.calls.send_modify(|changes| *changes += 1);
    }

    /// Records the number of pending and parked deliveries.
    pub(super) fn measured(&self, calls: (u64, u64)) {
        if let Some(metrics) = self.metrics.get() {
            metrics.measured_calls(calls);
        }
    }

    /// Counts a new log entry.
    pub(crate) fn logged(&self, kind: &'static str) {
        if let Some(metrics) = self.metrics.get() {
            metrics.logged(kind);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{EventName, Generation, UserEvent};

    fn arrival(delivery: Delivery, sequence: u64) -> Arrival {
        Arrival::Event(Arc::new(UserEvent {
            origin: "n1".parse().expect("valid"),
            generation: Generation(1),
            delivery,
            sequence,
            key: None,
            unix_ms: 0,
            name: EventName::new("e").expect("valid"),
            payload: Vec::new(),
        }))
    }

    #[test]
    fn a_full_queue_drops_only_at_most_once_events() {
        let shared = Shared::default();
        let limit = ARRIVALS_MAX as u64;
        shared.queue_arrivals((1..=limit + 9).map(|n| arrival(Delivery::AtMostOnce, n)));
        assert_eq!(shared.count_arrivals(), limit);
        shared.queue_arrivals([arrival(Delivery::AtLeastOnce, 1)]);
        assert_eq!(shared.count_arrivals(), limit + 1);
        let taken = shared.take_arrivals();
        assert_eq!(taken.len(), ARRIVALS_BATCH_MAX);
        shared.give_back(taken.clone());
        assert_eq!(shared.take_arrivals(), taken, "order is preserved");
    }
}
