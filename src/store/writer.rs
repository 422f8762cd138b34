//! The writer thread, which owns the database connection.
//!
//! The writer puts all queued work, up to a limit, into one transaction and replies after the commit. The next group
//! accumulates meanwhile. A user event is logged and broadcast only after its commit. *Routine* entries
//! (`member-updated` and `service-health`) do not wake the writer: they join the next transaction, or are saved
//! periodically.
//!
//! A transaction holds up to three kinds of work:
//!
//! - Entries that the node has already added to its in-memory log, such as member events.
//! - *Arrivals*: user events received from other members, and notices that some were lost.
//! - *Tasks* from local callers, such as publishing an event or claiming an idempotency key. The watchdog holds each
//!   caller under a *ticket*, so that it can refuse the caller if the disk hangs.
//!
//! A *delivery*, or call, is an entry that is queued for a *target*, a handler or webhook. A *generation* numbers a run
//! of a node.

mod batch;
mod disk;
mod doubt;
pub(super) mod inbox;
mod journal;
mod log_mark;
mod members;
mod parking;
pub(super) mod retention;
pub(super) mod task;
mod watchdog;

use std::fs::File;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};
use std::{io, thread};

use rusqlite::{Connection, TransactionBehavior};

use self::batch::{Batch, BatchContext, Work};
use self::inbox::{Inbox, Request, Shared};
use self::journal::Journal;
use self::log_mark::LogMark;
use self::parking::Parking;
use self::retention::Pruner;
use self::task::{Task, TaskResult, Waiting};
use self::watchdog::Ticket;
use super::error::WriteError;
use super::idempotency::Outcome;
use super::sqlite::files::OpenFiles;
use super::tables::key_rows::KeyCount;
use super::tables::rows::Identity;
use super::tables::{
    call_queues, call_rows, event_rows, key_rows, rows, span_rows, stamps, winner_rows,
};
use crate::json::kind;
use crate::member::{EventRef, Generation};
use crate::node::{Arrival, Durable, Kept, Marks, Reservation};
use crate::protocol::Renumbering;
use doubt::Doubt;
use members::WrittenMembers;

/// How long to wait for more member events before a commit that no client is waiting for.
const LINGER: Duration = Duration::from_millis(5);
/// How often the member table is checked for changes.
const TICK: Duration = Duration::from_secs(1);
/// How often routine entries are saved. A tick may pass before the writer notices, so an entry waits for at most ten
/// seconds.
const FLUSH_PERIOD: Duration = Duration::from_secs(9);
/// How often expired keys and deliveries are deleted.
const SWEEP_PERIOD: Duration = Duration::from_secs(10);
/// The smallest change of the wall clock that counts as setting it back. Smaller ones are attributed to slewing.
const STEP_MIN_MS: i64 = 1000;

/// The results of a transaction's tasks, and the callers that still wait for them.
type Answers = Vec<(TaskResult, Option<Waiting>)>;

/// The location of the database.
pub(super) enum Medium {
    /// A file, which is reopened after a failure.
    File(PathBuf),
    /// Process memory.
    Memory,
}

/// The state that the database already holds.
#[derive(Default)]
struct Written {
    /// The id of the last entry written.
    event: u64,
    /// Whether the high-water marks of user events are stored. False after the database was recreated.
    marks: bool,
    members: WrittenMembers,
}

pub(super) struct Writer {
    medium: Medium,
    /// None after a failure, until it could be opened again.
    connection: Option<Connection>,
    /// Whether the connection has read a WAL that may not be on disk.
    has_unsynced_wal: bool,
    /// Whether the database has yet to record the start of this run.
    is_run_unrecorded: bool,
    open_files: OpenFiles,
    /// The file that reveals lost commits at the next start.
    log_mark: Option<LogMark>,
    /// Keeps the data directory locked, if the original lock file was deleted.
    replacement_lock: Option<File>,
    identity: Identity,
    /// The log and member table to persist. `None` until a node runs on the store.
    kept: Option<Kept>,
    written: Written,
    /// For each origin and generation, the sequence number up to which user events are stored or given up.
    marks: Marks,
    /// The number and size of the stored idempotency keys.
    count: KeyCount,
    /// Whether a write has failed since the keys were counted. It may have been committed after all.
    is_count_in_doubt: bool,
    /// Whether marks or event keys may have been added since their limits were enforced.
    has_new_marks: bool,
    /// Whether the log's search index (`span_rows`) has a further batch to catch up on.
    is_index_behind: bool,
    /// The last token issued to a request that claimed an idempotency key.
    last_token: u64,
    /// The rows of a failed commit that may have reached the disk. The next transaction deletes them.
    doubt: Option<Doubt>,
    /// Retries that wait for the original request with their idempotency key.
    parking: Parking,
    pruner: Pruner,
    shared: Arc<Shared>,
    /// Failures in a row.
    failing: u32,
    /// The end of the backoff after a failure.
    retry_at: Instant,
    flush_at: Instant,
    sweep_at: Instant,
    /// The lag of the store's clock behind the wall clock at the last sweep.
    lag_ms: i64,
    /// The earliest time for saving more notes of the agent's history. After a quiet spell, a note is saved at once.
    notes_at: Instant,
}

/// Releases the waiting callers when the writer ends, even by a panic.
struct Dismissal(Arc<Shared>);

impl Drop for Dismissal {
    fn drop(&mut self) {
        self.0.watchdog.dismiss();
    }
}

impl Writer {
    pub(super) fn new(
        medium: Medium,
        connection: Connection,
        identity: Identity,
        marks: Marks,
        shared: Arc<Shared>,
    ) -> rusqlite::Result<Self> {
        let count = key_rows::measure(&connection)?;
        shared.progress().keys = count.keys;
        let (.., seen) = rows::read_node(&connection)?;

        Ok(Writer {
            lag_ms: shared.clock.now().lag_behind(seen),
            open_files: medium.open_files(),
            log_mark: match &medium {
                Medium::File(path) => LogMark::open(path, &connection, identity.node_id),
                Medium::Memory => None,
            },
            has_unsynced_wal: false,
            is_run_unrecorded: false,
            replacement_lock: None,
            medium,
            connection: Some(connection),
            identity,
            kept: None,
            written: Written {
                marks: true,
                ..Written::default()
            },
            marks,
            count,
            is_count_in_doubt: false,
            has_new_marks: true,
            is_index_behind: false,
            last_token: 0,
            doubt: None,
            parking: Parking::default(),
            pruner: Pruner::default(),
            shared,
            failing: 0,
            notes_at: Instant::now(),
            retry_at: Instant::now(),
            flush_at: Instant::now() + FLUSH_PERIOD,
            sweep_at: Instant::now() + SWEEP_PERIOD,
        })
    }

    /// Starts the writer's thread and, for a file, that of its watchdog.
    pub(super) fn spawn(self, requests: Receiver<Request>) -> io::Result<JoinHandle<()>> {
        let (running, stop) = mpsc::channel();
        if matches!(self.medium, Medium::File(_)) {
            let shared = Arc::clone(&self.shared);
            let watchdog = thread::Builder::new().name("store-watchdog".into());
            watchdog.spawn(move || shared.watchdog.run(&stop))?;
        }
        let dismissal = Dismissal(Arc::clone(&self.shared));
        thread::Builder::new().name("store".into()).spawn(move || {
            // Dropping these stops the watchdog and releases the waiting callers. `run` has closed the queue by then,
            // so no caller can start to wait afterwards.
            let _ending = (running, dismissal);
            self.run(requests);
        })
    }

    /// Serves until the store is closed or dropped.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "dropping it closes the queue"
    )]
    fn run(mut self, requests: Receiver<Request>) {
        loop {
            let mut inbox = Inbox::default();
            // Start with the follow-ups of the last transaction, such as retries whose key it has released.
            for (task, waiting) in self.parking.ready() {
                inbox
                    .tasks
                    .push((task, self.shared.watchdog.admit(waiting)));
            }
            if inbox.is_empty() && !self.has_backlog() {
                match requests.recv_timeout(self.pause()) {
                    Ok(request) => inbox.add(request),
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return self.save_last_batch(),
                }
            }
            if inbox.is_woken_only() && !self.shared.has_arrivals() {
                thread::sleep(LINGER);
            }
            inbox.fill(&requests);
            self.serve(&mut inbox);
            if self.control(inbox.control.take()).is_break() {
                return;
            }
            if Instant::now() >= self.retry_at {
                // Failures are recorded and retried.
                let _ = self.attempt(|writer| Ok(writer.save()?));
            }
            // Retry a failed write of the keyring file, if that is due.
            let is_urgent = false;
            self.shared.settle_ring(is_urgent);
        }
    }

    /// Saves the waiting entries of a store that is dropped without being closed.
    fn save_last_batch(&mut self) {
        let mark = self.shared.progress().shutdown_mark;
        if let (Some(mark), Some(connection)) = (mark, &self.connection) {
            // No node has run, so this start has failed. Put back the record of the last clean shutdown, which opening
            // the store has cleared. If this write fails too, the next start reports a crash.
            let _ = rows::restore_shutdown_mark(connection, mark);
        }
        if let Some(kept) = self.kept.clone()
            && self.failing == 0
            && kept.events.head() > self.written.event
        {
            // A failure is logged.
            let _ = self.attempt(|writer| Ok(writer.save_events(&kept)?));
        }
    }

    /// Handles a request other than a task. Breaks once the store is closed.
    fn control(&mut self, request: Option<Request>) -> std::ops::ControlFlow<()> {
        match request {
            Some(Request::Follow { kept, written }) => {
                self.shared.progress().shutdown_mark = None;
                self.written.event = written;
                // The deliveries of these entries were queued when they were stored.
                self.shared.note_told(written);
                // Park the deliveries of removed handlers immediately.
                self.sweep_at = Instant::now();
                self.identity.generation = self.identity.generation.max(kept.generation.0);
                self.kept = Some(*kept);
            }
            Some(Request::Generation {
                generation,
                renumbering,
                done,
            }) => {
                self.identity.generation = self.identity.generation.max(generation);
                // `None` means that peers may have accepted this very generation, so later runs must exceed it.
                self.identity.bounds.accepted = None;
                let saved =
                    self.attempt(|writer| Ok(writer.save_identity(renumbering.as_deref())?));
                if saved.is_err() {
                    self.mark_generation();
                }
                // An error means that nobody waits any more.
                let _ = done.send(saved);
            }
            Some(Request::Read(read)) => self.read(read),
            Some(Request::FlushKeyring { saved }) => {
                let is_urgent = true;
                if self.shared.settle_ring(is_urgent) {
                    let _ = saved.send(());
                }
            }
            Some(Request::Close { done }) => {
                self.close();
                let _ = done.send(());
                return std::ops::ControlFlow::Break(());
            }
            Some(Request::Task(..) | Request::Wake) | None => {}
        }
        std::ops::ControlFlow::Continue(())
    }

    /// Whether received items are waiting and a write may be attempted.
    fn has_backlog(&self) -> bool {
        Instant::now() >= self.retry_at && self.shared.has_arrivals()
    }

    /// How long to wait for a request before doing periodic work.
    fn pause(&self) -> Duration {
        match self.failing {
            0 if self.is_index_behind => Duration::ZERO,
            0 if matches!(self.medium, Medium::File(_)) => TICK,
            // A database in memory saves no members.
            0 => SWEEP_PERIOD,
            _ => self.retry_at.saturating_duration_since(Instant::now()),
        }
    }

    /// Commits the queued tasks and received items, then replies.
    fn serve(&mut self, inbox: &mut Inbox) {
        let arrivals = self.shared.take_arrivals();
        let watchdog = &self.shared.watchdog;
        let is_wanted =
            |(task, ticket): &(Task, Ticket)| !task.needs_caller() || watchdog.is_waiting(*ticket);
        let (tasks, tickets): (Vec<_>, Vec<_>) = inbox.tasks.drain(..).filter(is_wanted).unzip();
        if tasks.is_empty() && arrivals.is_empty() {
            return;
        }

        let outcome = if self.kept.is_none() {
            Err("no node runs on the store yet".to_owned())
        } else if Instant::now() < self.retry_at {
            Err(self.shared.progress().failure.clone().unwrap_or_default())
        } else {
            self.attempt(|writer| writer.transact(tasks, &tickets, arrivals.clone()))
        };

        match outcome {
            Ok(answers) => {
                for (result, caller) in answers {
                    self.answer(result, caller.unwrap_or(Waiting::Nobody));
                }
            }
            Err(reason) => {
                self.shared.give_back(arrivals);
                let callers = self.shared.watchdog.release(&tickets);
                callers
                    .into_iter()
                    .flatten()
                    .for_each(|caller| caller.refuse(&reason));
            }
        }
    }

    /// Commits unsaved member events, received items and tasks in one transaction.
    fn transact(
        &mut self,
        tasks: Vec<Task>,
        tickets: &[Ticket],
        arrivals: Vec<Arrival>,
    ) -> Result<Answers, WriteError> {
        let undoable = Vec::from_iter(tasks.iter().map(Task::can_be_undone));
        let (Some(kept), Some(connection)) = (self.kept.clone(), &mut self.connection) else {
            return Err(WriteError::Detached);
        };
        // Reserve the next log ids. That fails only if they are reserved already, and no other thread reserves any.
        let Some(reservation) = kept.events.reserve() else {
            return Err(WriteError::Detached);
        };

        let began = Instant::now();
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        doubt::undo(&transaction, self.doubt.as_ref())?;
        let targets = self.shared.targets();
        let journal = Journal::new(&transaction, &targets, &kept, &self.shared);
        journal.catch_up(&kept, self.written.event)?;

        let context = BatchContext {
            journal,
            local: &kept.local,
            generation: Generation(self.identity.generation),
            marks: &self.marks,
            now: SystemTime::now(),
            first: reservation.first(),
            last_token: self.last_token,
            count: self.count,
        };
        let mut batch = Batch::new(context);
        for arrival in arrivals {
            batch.take(arrival)?;
        }
        let output = tasks.into_iter().map(|task| batch.run(task));
        let output = output.collect::<rusqlite::Result<Vec<TaskResult>>>()?;
        let work = batch.finish()?;

        let committing = Instant::now();
        // The rows are in doubt until the commit has succeeded and its callers are known to be still waiting.
        self.doubt = Some(Doubt::of(&work, reservation.first(), self.doubt.take()));
        transaction.commit()?;
        self.shared
            .committed(committing - began, committing.elapsed());

        let callers = self.shared.watchdog.release(tickets);
        let mut undoable_callers = callers
            .iter()
            .zip(undoable)
            .filter(|&(_, can_be_undone)| can_be_undone);
        if undoable_callers.any(|(caller, _)| caller.is_none()) {
            // The commit took so long that the watchdog has told a caller that it failed. `doubt` stays set, so that
            // the next write deletes the rows and makes that true.
            return Err(WriteError::Overdue);
        }

        self.doubt = None;
        self.publish(work, reservation, &kept);
        Ok(output.into_iter().zip(callers).collect())
    }

    /// Makes committed work visible in the log and confirms it to the node.
    fn publish(&mut self, work: Work, reservation: Reservation, kept: &Kept) {
        for upto in work.marks() {
            self.marks.advance(&upto);
            self.has_new_marks = true;
        }
        self.count = work.count;
        self.last_token = work.last_token;
        self.note_written(reservation.first() - 1 + work.entries.len() as u64);
        for (_, what) in &work.entries {
            self.shared.logged(kind(what));
        }
        reservation.fill(work.entries);
        let mut progress = self.shared.progress();
        progress.keys = self.count.keys;
        progress.rejected.extend(work.rejected);
        drop(progress);
        if !work.own.is_empty() {
            kept.tell(Durable::Own(work.own));
        }
        if !work.received.is_empty() {
            kept.tell(Durable::Received(work.received));
        }
    }

    fn answer(&mut self, output: TaskResult, waiting: Waiting) {
        match (output, waiting) {
            (TaskResult::Accept(result), Waiting::Accept(reply)) => {
                // An error means that the caller has gone, here and below.
                let _ = reply.send(result);
            }
            (TaskResult::Outcome(Outcome::Running), Waiting::Begin(keyed, lease, reply)) => {
                // Another request holds the key, so this retry waits for its result.
                self.parking.park(keyed, lease, reply);
            }
            (TaskResult::Outcome(Outcome::Begun(token)), Waiting::Begin(keyed, _, reply)) => {
                // Release the key if its claimant has gone.
                let heard = reply.send(Outcome::Begun(token)).is_ok();
                if !heard {
                    self.parking.abandon(keyed, token);
                }
            }
            (
                TaskResult::Outcome(outcome),
                Waiting::Outcome(reply) | Waiting::Begin(_, _, reply),
            ) => {
                let _ = reply.send(outcome);
            }
            (TaskResult::Job, Waiting::Job(tell)) => tell(),
            (TaskResult::Settled(keyed, done), waiting) => {
                self.parking.release(&keyed);
                if let Waiting::Done(reply) = waiting {
                    let _ = reply.send(done);
                }
            }
            // Nobody waits for this result.
            _ => {}
        }
    }

    /// Saves the node's new generation. A `renumbering` also moves its latest events to an unused generation, because
    /// their sequence numbers may have been used before.
    fn save_identity(&mut self, renumbering: Option<&Renumbering>) -> rusqlite::Result<()> {
        let Some(connection) = &mut self.connection else {
            return Ok(());
        };
        // `last` is the new identity of the last event that is moved. There may be none.
        let renumbered = renumbering.and_then(|renumbering| {
            let sequence = self.marks.upto(&renumbering.first);
            let last = renumbering.apply(&EventRef {
                sequence,
                ..renumbering.first
            })?;
            Some((renumbering, last))
        });

        let transaction = connection.transaction()?;
        rows::write_node(&transaction, &self.identity)?;
        if renumbering.is_some() {
            // Events are renumbered after the host was reverted to a snapshot. That has reverted its uptime too, so the
            // stamp of the first start no longer gives an age.
            stamps::write_first_start(&transaction, stamps::UNKNOWN, None)?;
        }
        if let Some(((renumbering, last), kept)) = renumbered.zip(self.kept.as_ref()) {
            event_rows::renumber(&transaction, &kept.local, renumbering, &last)?;
        }
        transaction.commit()?;

        if let Some((renumbering, last)) = renumbered {
            self.marks.rewind(&renumbering.first);
            self.marks.advance(&last);
        }
        Ok(())
    }

    /// Saves new entries and members, and deletes expired rows.
    fn save(&mut self) -> rusqlite::Result<()> {
        let Some(kept) = self.kept.clone() else {
            return Ok(());
        };

        let is_recovering =
            self.failing > 0 || !self.written.marks || self.shared.watchdog.is_failing();
        if is_recovering || Instant::now() >= self.flush_at || self.shared.must_save(&kept.events) {
            self.save_events(&kept)?;
            self.flush_at = Instant::now() + FLUSH_PERIOD;
        }

        if let (Medium::File(_), Some(connection)) = (&self.medium, &mut self.connection)
            && Instant::now() >= self.notes_at
            && super::tables::notes::save(connection, &self.shared.notes)?
        {
            self.notes_at = Instant::now() + FLUSH_PERIOD;
        }

        self.prune(&kept)?;
        self.sweep()?;
        let snapshot = kept.snapshot.load();
        self.save_members(&snapshot)
    }

    fn save_events(&mut self, kept: &Kept) -> rusqlite::Result<()> {
        // After an overdue write, only a timely commit shows that the disk has recovered.
        let is_trial = self.shared.watchdog.is_failing();
        let is_up_to_date =
            kept.events.head() == self.written.event && self.doubt.is_none() && !is_trial;
        if is_up_to_date && self.written.marks {
            return Ok(());
        }
        let Some(connection) = self.connection.as_mut() else {
            return Ok(());
        };
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        doubt::undo(&transaction, self.doubt.as_ref())?;
        let targets = self.shared.targets();
        let journal = Journal::new(&transaction, &targets, kept, &self.shared);
        let written = journal.catch_up(kept, self.written.event)?;
        drop(journal);
        if !self.written.marks {
            for mark in self.marks.iter() {
                event_rows::write_mark(&transaction, &mark.upto)?;
            }
        }
        if is_trial {
            // This makes sure that the commit has something to write.
            rows::note_time(&transaction, self.shared.clock, None)?;
        }
        transaction.commit()?;
        self.shared.watchdog.on_commit();
        self.doubt = None;
        self.written.marks = true;
        self.note_written(written);
        Ok(())
    }

    /// Records that the log and its handler deliveries are durable up to `event`.
    fn note_written(&mut self, event: u64) {
        self.written.event = event;
        self.shared.progress().written = event;
        self.shared.note_told(event);
    }

    /// Enforces the retention limits and extends the log's index, unless the rows of a failed commit
    /// have yet to be undone.
    fn prune(&mut self, kept: &Kept) -> rusqlite::Result<()> {
        let is_due =
            std::mem::take(&mut self.is_index_behind) || self.pruner.is_due(kept.events.head());
        if !is_due || self.doubt.is_some() {
            return Ok(());
        }
        let Some(connection) = self.connection.as_mut() else {
            return Ok(());
        };
        let retention = *self.shared.retention();
        self.pruner
            .prune(connection, retention, &kept.events, self.shared.clock.now())?;
        // Only with a size limit does the database hold more than the in-memory log, so that readers search it.
        if retention.bytes.is_some() {
            let oldest = event_rows::oldest_id(connection)?.unwrap_or(self.written.event + 1);
            self.shared.progress().oldest = Some(oldest);
            kept.events
                .trim(retention.routine_in_memory, self.written.event);
            self.is_index_behind = span_rows::extend(connection, oldest, self.written.event)?;
        }
        Ok(())
    }

    /// Deletes expired and excess rows, and measures the outbox. Clients that publish events wait meanwhile, so it
    /// avoids reading whole tables.
    fn sweep(&mut self) -> rusqlite::Result<()> {
        if Instant::now() < self.sweep_at {
            return Ok(());
        }
        let Some(connection) = self.connection.as_mut() else {
            return Ok(());
        };
        let now = self.shared.clock.now();
        let lag_ms = now.lag_behind(SystemTime::now());
        let set_back_ms = self.lag_ms.saturating_sub(lag_ms);
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        // Retries are due at wall-clock times, so setting the clock back would postpone them.
        if set_back_ms >= STEP_MIN_MS {
            call_rows::bring_forward(&transaction, set_back_ms)?;
            self.shared.wake_callers();
        }

        winner_rows::expire(&transaction, now)?;
        if self.has_new_marks {
            // These count all rows of their tables, so they run only if rows may have been added.
            event_rows::limit_marks(&transaction)?;
            winner_rows::limit(&transaction)?;
        }
        let freed = key_rows::expire(&transaction, now)?;
        let count = if self.is_count_in_doubt {
            key_rows::measure(&transaction)?
        } else {
            self.count.without(freed)
        };
        let calls = call_rows::sweep(&transaction, &self.shared.targets())?;
        let failing = call_queues::failing(&transaction)?;
        transaction.commit()?;

        self.has_new_marks = false;
        // The count includes any keys of a failed commit, which have yet to be deleted.
        self.is_count_in_doubt = self.doubt.is_some();
        self.shared.progress().failing_calls = failing;
        (self.count, self.lag_ms) = (count, lag_ms);
        self.shared.measured(calls);
        self.shared.progress().keys = count.keys;
        self.parking.sweep();
        self.sweep_at = Instant::now() + SWEEP_PERIOD;
        Ok(())
    }
}
