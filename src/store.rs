//! The agent's SQLite store, in the data directory or, without one, in memory.
//! Needs the feature `store`.
//!
//! The *generation* numbers the runs of a node. It must exceed any that peers have accepted, or they would discard the
//! new process's messages as stale. It is therefore committed before the first packet is sent. A lock on the directory
//! keeps two processes from sharing one identity.
//!
//! A dedicated thread writes members and events with group commit. The protocol waits for the disk only when it raises
//! its generation. While writes fail, membership continues in memory and is saved once the disk recovers. A write that
//! takes ten seconds counts as failed. A crash loses the last few milliseconds of member events, and up to ten seconds
//! of *routine* entries (`member-updated` and `service-health`) that no handler takes. Log ids are never reused: each
//! generation has its own range of them, and after a crash they continue in the new generation's.
//!
//! A user event, its log entry and the response stored under its idempotency key are committed in
//! one transaction before the client gets that response.

mod calls;
mod database;
pub(crate) mod digest;
mod error;
mod idempotency;
pub(crate) mod keyring_file;
mod log;
mod opening;
pub(crate) mod outbox;
pub(crate) mod sqlite;
mod standalone;
mod tables;
mod writer;

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rusqlite::Connection;
use tokio::sync::oneshot;

use self::keyring_file::RingFile;
use self::tables::{
    clock, event_rows, handover_row, key_rows, last_run_row, notes, stamps, winner_rows,
};
use self::writer::retention;
use crate::member::{EventRange, EventRef, Generation, Keyring, NodeId, NodeName, UserEvent};
use crate::node::{
    AcceptError, Arrival, EventLog, FirstSecond, Kept, Marks, Offer, Restored, Store,
    StoreCondition,
};
use crate::protocol::{LastRun, Renumbering};
use crate::telemetry::Metrics;
use crate::util::mutex::locked;

pub(crate) use self::error::WRITE_TIMEOUT;
pub(crate) use self::tables::call_queues::FailingCalls;
pub(crate) use self::tables::span_rows::{Search, Term};
pub use error::StoreError;
pub use idempotency::{Answer, KEY_BYTES_MAX, KEYS_MAX, Keyed, Outcome, Post, Token, Verdict};
pub(crate) use log::pages::Unreadable;
pub(crate) use standalone::FailureReport;

use self::tables::generation_row::Bounds;
use self::writer::task::{Job, Task, Waiting};
use database::lock::lock;
use error::WriteError;
use keyring_file::writer::KeyringWriter;
use tables::rows::Identity;
use tables::stamps::Stamps;
use writer::inbox::{Request, Shared};
use writer::{Medium, Writer};

/// Capacity of the writer's queue. When it is full, requests are refused and wake-ups are dropped.
const REQUESTS_MAX: usize = 4096;
/// Timeout for a read, for saving a raised generation and for the final write at shutdown. Unit tests use a much longer
/// one, which only a hang reaches.
const TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 60 } else { 5 });
/// The pause before the request to close is offered to a full queue again.
const QUEUE_PAUSE: Duration = Duration::from_millis(10);
/// The stored next event id of a database on which no node has run.
const NO_EVENT_ID: u64 = 0;

/// An open store. The data directory stays locked until it is dropped.
pub struct SqliteStore {
    /// The generation of the previous run.
    pub(super) previous_generation: Option<Generation>,
    /// Whether the previous run ended without a shutdown.
    pub(super) has_crashed: bool,
    node_id: NodeId,
    generation: Generation,
    /// An in-memory store takes its generation from the clock, so two runs that start in the same second share one.
    /// Peers would drop the second run's user events as duplicates, so events wait until that second has ended.
    first_second: FirstSecond,
    /// The state of the previous run, until the node loads it.
    restored: Mutex<Restored>,
    /// The time at which each restored user event was stored.
    stored_at: Vec<clock::Reading>,
    /// The times from which the node learns the ages of stored events and members.
    stamps: Mutex<Stamps>,
    /// The id of the newest *call*, a delivery to a handler or webhook, that an earlier run has queued.
    last_earlier_call: u64,
    /// The members that published the user events of earlier runs, and when the last event of each was stored.
    origins: Vec<(NodeName, clock::Reading)>,
    /// The writer's queue. It is `None` only while the store is dropped.
    requests: Option<SyncSender<Request>>,
    writer: Option<JoinHandle<()>>,
    /// Whether dropping the store skips waiting for the writer thread.
    stuck: AtomicBool,
    shared: Arc<Shared>,
    /// The event log being persisted, set when the node starts.
    events: OnceLock<EventLog>,
    _lock: Option<File>,
}

impl SqliteStore {
    /// Creates and locks `dir`, then commits a new generation that is at least `now_unix_seconds`, and
    /// greater than any that a member has accepted. `random` supplies the node id for a new database.
    ///
    /// A damaged database is moved aside and replaced by an empty one, and an error is logged. On a full
    /// disk, an existing store opens as a failing one, and writes once there is room.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub fn open(
        dir: &Path,
        cluster: &str,
        now_unix_seconds: u64,
        random: impl FnOnce() -> u64,
    ) -> Result<Self, StoreError> {
        Self::open_as(None, dir, cluster, now_unix_seconds, random)
    }

    /// Like [`open`](Self::open). If the previous run had a fast clock, the events of the node `local` are moved to a
    /// lower generation, so that this run can take one that members accept.
    pub(super) fn open_as(
        local: Option<&NodeName>,
        dir: &Path,
        cluster: &str,
        now_unix_seconds: u64,
        random: impl FnOnce() -> u64,
    ) -> Result<Self, StoreError> {
        let lock = lock(dir)?;
        let path = dir.join(database::FILE);
        let opened = opening::open(local, dir, cluster, now_unix_seconds, random)?;

        let started = Self::start(
            Medium::File(path.clone()),
            opened.connection,
            opened.identity,
            opened.restored,
            opened.disk_full,
        );
        let mut store = started.map_err(|error| error.at(&path))?;
        store.shared.progress().shutdown_mark = opened.next_id_to_put_back;
        store.previous_generation = opened.previous_generation;
        store.stored_at = opened.stored_at;
        store.has_crashed = opened.has_crashed;
        store._lock = Some(lock);
        Ok(store)
    }

    /// Creates an in-memory store, for an agent without a data directory.
    ///
    /// # Errors
    /// Fails if memory or a thread cannot be allocated.
    pub fn in_memory(
        cluster: &str,
        generation: Generation,
        node_id: NodeId,
    ) -> Result<Self, StoreError> {
        let identity = Identity {
            cluster: cluster.into(),
            node_id: node_id.0,
            generation: generation.0,
            bounds: Bounds::default(),
        };
        let start = || {
            let connection = database::create_in_memory(&identity)?;
            let restored = Restored::default();
            Self::start(Medium::Memory, connection, identity.clone(), restored, None)
        };
        start().map_err(|error: WriteError| StoreError::Memory(error.to_string()))
    }

    fn start(
        medium: Medium,
        connection: Connection,
        identity: Identity,
        mut restored: Restored,
        disk_full: Option<io::Error>,
    ) -> Result<Self, WriteError> {
        let shared = Arc::new(Shared::new(clock::Clock::resume(&connection)?));
        let node_id = identity.node_id;
        let generation = identity.generation;
        let first_second = match &medium {
            Medium::Memory => FirstSecond::of(Generation(generation)),
            Medium::File(_) => FirstSecond::passed(),
        };
        if matches!(medium, Medium::File(_)) {
            shared.retention().bytes = Some(retention::DISK_BYTES_DEFAULT);
        }

        shared.progress().oldest = event_rows::oldest_id(&connection)?;
        {
            // Damaged notes must not prevent a start.
            *locked(&shared.notes) = notes::Notes::read(&connection).unwrap_or_default();
        }
        *locked(&shared.last_run) = last_run_row::read(&connection)?;
        // The node reports the events that it has rejected or lost to the members that published them.
        restored.gaps = [
            winner_rows::read_rejected(&connection)?,
            event_rows::read_gaps(&connection)?,
        ]
        .concat();
        let origins = event_rows::read_origins(&connection)?;
        restored.handed_over = handover_row::read(&connection)?;
        let stamps = Mutex::new(Stamps::read(&connection, &restored.events)?);
        let last_earlier_call = tables::call_rows::last_id(&connection)?;

        let (requests, received) = sync_channel(REQUESTS_MAX);
        let marks = Marks::of(&restored.marks);
        let mut writer = Writer::new(medium, connection, identity, marks, Arc::clone(&shared))?;
        if let Some(error) = disk_full {
            writer.await_room(error);
        }
        let thread = writer.spawn(received)?;

        Ok(SqliteStore {
            previous_generation: None,
            has_crashed: false,
            node_id: NodeId(node_id),
            generation: Generation(generation),
            first_second,
            restored: Mutex::new(restored),
            stored_at: Vec::new(),
            stamps,
            last_earlier_call,
            origins,
            requests: Some(requests),
            writer: Some(thread),
            stuck: AtomicBool::new(false),
            shared,
            events: OnceLock::new(),
            _lock: None,
        })
    }

    /// The node's record of its cluster and its join list, as it was last saved.
    pub fn last_run(&self) -> LastRun {
        locked(&self.shared.last_run).clone()
    }

    /// Saves future keyring changes to `file`. Only the first call has an effect.
    pub fn keep_keyring(&self, file: RingFile) {
        let _ = self.shared.ring.set(KeyringWriter::new(file));
    }

    /// Records commits and user events in `metrics`. Only the first call has an effect.
    pub fn count_in(&self, metrics: &Arc<Metrics>) {
        let _ = self.shared.metrics.set(Arc::clone(metrics));
    }

    /// Stores a user event, with or without an idempotency key.
    pub async fn post(&self, post: Post) -> Outcome {
        self.first_second.over().await;
        let (reply, answer) = oneshot::channel();
        let task = Task::Post(post);
        if self.submit(task, Waiting::Outcome(reply)).is_err() {
            return Outcome::Full;
        }
        answer.await.unwrap_or_else(|_| ended())
    }

    /// Claims an idempotency key, or returns the result already stored under it. Waits up to
    /// `patience` while another request holds the key.
    pub async fn begin(&self, keyed: Keyed, patience: Duration) -> Outcome {
        self.begin_for(keyed, key_rows::LEASE, patience).await
    }

    async fn begin_for(&self, keyed: Keyed, lease: Duration, patience: Duration) -> Outcome {
        let task = Task::Begin {
            keyed: keyed.clone(),
            lease,
        };
        let (reply, mut answer) = oneshot::channel();
        if self
            .submit(task, Waiting::Begin(keyed, lease, reply))
            .is_err()
        {
            return Outcome::Full;
        }
        match tokio::time::timeout(patience, &mut answer).await {
            Ok(answered) => answered.unwrap_or_else(|_| ended()),
            Err(_) => {
                // Use a reply that arrived just as the timeout expired.
                answer.close();
                answer.try_recv().unwrap_or(Outcome::Running)
            }
        }
    }

    /// Stores the response to a request. Returns false if `token` no longer holds the key or the
    /// write fails.
    pub async fn complete(&self, keyed: Keyed, token: Token, answer: Answer) -> bool {
        self.settle(Task::Complete {
            keyed,
            token,
            answer,
        })
        .await
    }

    /// Releases the key of a request that had no effect, so that a retry is processed. Returns
    /// false in the same cases as [`Self::complete`].
    pub async fn abandon(&self, keyed: Keyed, token: Token) -> bool {
        self.settle(Task::Abandon { keyed, token }).await
    }

    async fn settle(&self, task: Task) -> bool {
        let (reply, answer) = oneshot::channel();
        self.submit(task, Waiting::Done(reply)).is_ok() && answer.await.unwrap_or(false)
    }

    /// Queues a task for the writer. `waiting` is the caller's reply channel, which is returned if the queue is full.
    ///
    /// The watchdog holds that channel under a ticket, so that it can refuse the caller if the writer hangs in a write.
    /// `Ok` therefore only means that the outcome will show on the channel.
    fn submit(&self, task: Task, waiting: Waiting) -> Result<(), Waiting> {
        let watchdog = &self.shared.watchdog;
        let ticket = watchdog.admit(waiting);
        // While the disk hangs, the watchdog refuses the caller at once, and its task is dropped. A task that records
        // something that has already happened does not need its caller, and is queued anyway.
        if task.needs_caller() && !watchdog.is_waiting(ticket) {
            return Ok(());
        }
        let request = Request::Task(Box::new(task), ticket);
        let Some(Err(error)) = self
            .requests
            .as_ref()
            .map(|sender| sender.try_send(request))
        else {
            return Ok(());
        };

        // The task was not queued. Take the channel back, unless the watchdog has refused the caller already.
        let unanswered = watchdog.release(&[ticket]).pop().flatten();
        match (error, unanswered) {
            (TrySendError::Full(_), Some(waiting)) => Err(waiting),
            // If the writer has stopped, the caller sees its reply channel close.
            _ => Ok(()),
        }
    }

    /// Returns the node id, which distinguishes a restart from another host with the same name.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        self.node_id
    }

    /// The generation that this run started with.
    #[must_use]
    pub fn generation(&self) -> Generation {
        self.generation
    }

    /// Flushes pending writes and records a clean shutdown, so that log ids continue without a gap.
    /// Waits up to five seconds for the disk.
    pub fn close(&self) {
        let (done, wait) = sync_channel(1);
        let deadline = Instant::now() + TIMEOUT;
        let mut request = Request::Close { done };
        let left = || deadline.saturating_duration_since(Instant::now());
        // A hanging disk leaves the queue full.
        let is_sent = loop {
            match self
                .requests
                .as_ref()
                .map(|sender| sender.try_send(request))
            {
                Some(Err(TrySendError::Full(_))) if left().is_zero() => break false,
                Some(Err(TrySendError::Full(refused))) => request = refused,
                // The request is queued, or the writer has stopped and the wait below ends at once.
                _ => break true,
            }
            std::thread::sleep(QUEUE_PAUSE);
        };
        if !is_sent || wait.recv_timeout(left()) == Err(RecvTimeoutError::Timeout) {
            self.give_up();
            tracing::warn!("timed out flushing the store at shutdown");
        }
    }

    /// Makes drop return without waiting for the writer thread. Uncommitted changes are lost.
    pub fn give_up(&self) {
        self.stuck.store(true, Ordering::Relaxed);
    }

    /// Commits a higher `generation` and waits for that. A `renumbering` also gives new numbers to local events whose
    /// numbers an earlier run may have used.
    fn raise_generation(
        &self,
        generation: Generation,
        renumbering: Option<Renumbering>,
    ) -> io::Result<()> {
        let (done, wait) = sync_channel(1);
        let request = Request::Generation {
            generation: generation.0,
            renumbering: renumbering.map(Box::new),
            done,
        };
        let ended = || io::Error::other("the store's writer thread has stopped");
        // The protocol must not block on a queue that clients have filled. If the generation stays unsaved, the next
        // run raises it again.
        let queued = self.requests.as_ref().ok_or_else(ended)?.try_send(request);
        if let Err(TrySendError::Full(_)) = queued {
            return Err(io::Error::other("the store is overloaded"));
        }
        match wait.recv_timeout(TIMEOUT) {
            Ok(result) => result.map_err(io::Error::other),
            Err(RecvTimeoutError::Timeout) => Err(io::ErrorKind::TimedOut.into()),
            Err(RecvTimeoutError::Disconnected) => Err(ended()),
        }
    }

    /// Queues a write that nobody waits for. It is dropped if the store is overloaded or failing.
    fn write_later(
        &self,
        write: impl FnOnce(&rusqlite::Transaction) -> rusqlite::Result<()> + Send + 'static,
    ) {
        let job: Job = Box::new(move |transaction, _| write(transaction));
        let _ = self.submit(Task::Record(job), Waiting::Nobody);
    }

    fn wake_writer(&self) {
        if let Some(requests) = &self.requests {
            // With a full queue the writer is already awake.
            let _ = requests.try_send(Request::Wake);
        }
    }

    /// Sends a request to the writer. Returns false if it has stopped.
    fn request(&self, request: Request) -> bool {
        let requests = self.requests.as_ref();
        requests.is_some_and(|requests| requests.send(request).is_ok())
    }
}

impl Store for SqliteStore {
    fn assigns_generation(&self) -> bool {
        true
    }

    fn load(&self) -> Restored {
        let mut restored = std::mem::take(&mut *locked(&self.restored));
        self.drop_expired(&mut restored);

        let cutoff = self.retention_cutoff();
        let retained = self.origins.iter().filter(|(_, stored)| *stored >= cutoff);
        Restored {
            origins: retained.map(|(origin, _)| origin.clone()).collect(),
            ages: std::mem::take(&mut *locked(&self.stamps)).into_ages(),
            last_run: self.last_run(),
            ..restored
        }
    }

    fn record_first_start(&self) {
        let stamp = stamps::now();
        let time = Some(std::time::SystemTime::now());
        // The queue has room at startup.
        self.write_later(move |transaction| stamps::write_first_start(transaction, stamp, time));
    }

    fn record_acceptance(&self) -> bool {
        // A member has accepted this run's generation, so no later run may take a lower one. The writer marks every
        // generation that it saves as accepted, even on a failing disk, so this saves the current one again. Nobody
        // waits for the result, and `false` makes the node call again.
        let request = Request::Generation {
            generation: self.generation.0,
            renumbering: None,
            done: sync_channel(1).0,
        };
        let requests = self.requests.as_ref();
        let queued = requests.map(|requests| requests.try_send(request));
        !matches!(queued, Some(Err(TrySendError::Full(_))))
    }

    fn record_handover(&self, upto: EventRef) {
        self.write_later(move |transaction| handover_row::write(transaction, &upto));
    }

    fn record_last_run(&self, run: &LastRun) {
        *locked(&self.shared.last_run) = run.clone();
        self.wake_writer();
    }

    fn read_events(&self, ranges: Vec<EventRange>, reply: oneshot::Sender<Vec<Arc<UserEvent>>>) {
        self.read_ranges(ranges, reply);
    }

    fn follow(&self, kept: Kept) {
        let written = kept.events.head();
        self.shared.progress().written = written;
        // A store serves one node, so the log is set only once.
        let _ = self.events.set(kept.events.clone());
        let _ = self.request(Request::Follow {
            kept: Box::new(kept),
            written,
        });
    }

    fn wake(&self) {
        if self
            .events
            .get()
            .is_some_and(|log| self.shared.must_save(log))
        {
            self.wake_writer();
        }
    }

    fn accept(&self, offer: Offer) {
        let Offer {
            draft,
            place,
            reply,
        } = offer;
        let task = Task::Accept { draft, place };
        if let Err(Waiting::Accept(reply)) = self.submit(task, Waiting::Accept(reply)) {
            // An error means that the caller has gone.
            let _ = reply.send(Err(AcceptError::Busy));
        }
    }

    fn receive(&self, arrivals: Vec<Arrival>) {
        self.shared.queue_arrivals(arrivals);
        self.wake_writer();
    }

    fn take_rejected(&self) -> Vec<EventRef> {
        std::mem::take(&mut self.shared.progress().rejected)
    }

    /// Never lowers the stored generation.
    fn persist_generation(&self, generation: Generation) -> io::Result<()> {
        self.raise_generation(generation, None)
    }

    fn persist_renumbering(&self, renumbering: &Renumbering) -> io::Result<()> {
        self.raise_generation(renumbering.next_generation(), Some(*renumbering))
    }

    fn persist_keyring(&self, ring: &Keyring) -> io::Result<()> {
        self.shared.write_ring(ring)
    }

    fn flush_keyring(&self, saved: oneshot::Sender<()>) {
        let writer = self.shared.ring.get();
        if !writer.is_some_and(|writer| writer.is_pending()) {
            let _ = saved.send(());
            return;
        }

        // A hanging or overloaded store must not hold up a rotation. The request is then dropped, and the writer saves
        // the keyring later.
        if let Some(requests) = &self.requests
            && !self.shared.watchdog.is_overdue()
        {
            let _ = requests.try_send(Request::FlushKeyring { saved });
        }
    }

    fn condition(&self) -> StoreCondition {
        let watchdog = &self.shared.watchdog;
        let overdue = watchdog
            .is_failing()
            .then(|| WriteError::Overdue.to_string());
        let progress = self.shared.progress();
        let head = self.events.get().map_or(0, EventLog::head);
        StoreCondition {
            failure: overdue.or_else(|| progress.failure().cloned()),
            failures: progress.failures + watchdog.overdue_writes(),
            unsaved_events: head.saturating_sub(progress.written),
            unsaved_arrivals: self.shared.count_arrivals(),
            keys: progress.keys,
        }
    }
}

impl Drop for SqliteStore {
    /// Waits for the writer before releasing the lock, unless [`Self::give_up`] was called or a write
    /// is overdue.
    fn drop(&mut self) {
        // Closing the queue ends the writer thread.
        self.requests = None;
        let stuck = self.stuck.load(Ordering::Relaxed) || self.shared.watchdog.is_overdue();
        if let Some(writer) = self.writer.take()
            && !stuck
        {
            // The thread has already printed any panic.
            let _ = writer.join();
        }
    }
}

fn ended() -> Outcome {
    Outcome::Failed("the writer thread has stopped".into())
}

/// Checks that the state belongs to `cluster`. The cluster name may change only if no members or user
/// events would be lost.
fn check_cluster(
    stored: &str,
    cluster: &str,
    path: &Path,
    has_members_or_events: impl FnOnce() -> bool,
) -> Result<(), StoreError> {
    if stored != cluster && has_members_or_events() {
        return Err(StoreError::Cluster {
            path: path.into(),
            stored: stored.into(),
            cluster: cluster.into(),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
