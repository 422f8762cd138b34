//! Writes the registry in the background. A persistent registration (an *addition*) waits here, and takes effect only
//! once it has been written.
//!
//! A persistent registration fails with 503 if it is not saved within 10 s. All other changes take effect at once.
//! Their response waits for the write, but reports success even if that fails or takes over 3 s. This includes a
//! program's registration through the library, even if it replaces a persistent instance.
//!
//! On a full disk, persistent registrations are refused as soon as the
//! [files](crate::daemon::services::local_registry::saved::files) need a rewrite. Other changes go to space that was
//! reserved in advance. If that fails too, a change that takes instances out of traffic (a *drain*) or a maintenance
//! window takes effect, but gets an error response.
//!
//! A change that depends on a waiting registration waits too, and can get the same 503: the first
//! report for its check, a conditional request, or a reload that defines the same ID. A drain does not wait. It is
//! repeated after the registration, so that the registration cannot undo it.

use std::mem::take;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::mailbox::{Reply, Saving, Written};
use crate::daemon::services::local_registry::edit::{Edit, Edited, Share};
use crate::daemon::services::local_registry::error::RegistryError;
use crate::daemon::services::local_registry::keys::Keys;
use crate::daemon::services::local_registry::saved::files::Files;
use crate::daemon::services::local_registry::state::State;
use crate::node::{RegisterError, Stopped};
use crate::store::{FailureReport, WRITE_TIMEOUT};
use crate::util::mutex::locked;

/// The delay before a minor change such as a TTL renewal is saved, which batches the writes.
pub(super) const SAVE_DELAY: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(10);

type Additions = Vec<(Edit, Reply<Edited>)>;

pub(super) struct Saver {
    files: Arc<Mutex<Files>>,
    /// Tells the rest of the agent whether saving fails, and why.
    failures: FailureReport,
    /// The time of the next write, if one is needed.
    due: Option<Instant>,
    /// Whether the last write has failed.
    pub(super) has_failed: bool,
    next: Batch,
    running: Option<Write>,
}

/// The requests that wait for one write.
struct Batch {
    additions: Additions,
    must_rewrite: bool,
    /// Gets the error if the write fails. After a success it is just dropped, and the receivers read the initial `Ok`.
    ended: watch::Sender<Written>,
}

impl Default for Batch {
    fn default() -> Self {
        Batch {
            additions: Vec::new(),
            must_rewrite: false,
            ended: watch::Sender::new(Ok(())),
        }
    }
}

struct Write {
    batch: Batch,
    task: JoinHandle<Result<(), RegistryError>>,
    deadline: Instant,
}

impl Saver {
    pub(crate) fn new(files: Files, failures: FailureReport) -> Self {
        Saver {
            failures,
            files: Arc::new(Mutex::new(files)),
            due: Some(Instant::now()),
            has_failed: false,
            next: Batch::default(),
            running: None,
        }
    }

    /// Saves the state after at most `delay`, or when the running write ends.
    pub(super) fn schedule(&mut self, delay: Duration) -> Saving {
        self.due = self.due.into_iter().chain([Instant::now() + delay]).min();
        self.next.ended.subscribe()
    }

    /// Saves the state at once, even if it has not changed.
    pub(crate) fn rewrite(&mut self) -> Saving {
        self.next.must_rewrite = true;
        self.schedule(Duration::ZERO)
    }

    pub(super) fn add(&mut self, edit: Edit, reply: Reply<Edited>) {
        self.next.additions.push((edit, reply));
        self.schedule(Duration::ZERO);
    }

    /// Whether an edit that concerns any of the instances and checks in `keys` waits for a write.
    pub(super) fn holds(&mut self, keys: &Keys) -> bool {
        self.held(keys).next().is_some()
    }

    /// Appends `drain`, which has already taken effect, to the waiting edits of its keys, so that they do not undo it.
    pub(super) fn note_overtaker(&mut self, drain: &Edit, share: &Share) {
        for edit in self.held(&drain.keys) {
            edit.end_with(drain, share.clone());
        }
    }

    fn held(&mut self, keys: &Keys) -> impl Iterator<Item = &mut Edit> {
        let batches = self.running.iter_mut().map(|running| &mut running.batch);
        let additions = batches
            .chain([&mut self.next])
            .flat_map(|batch| &mut batch.additions);
        let edits = additions.map(|(edit, _)| edit);
        edits.filter(|edit| !edit.keys.is_disjoint(keys))
    }

    /// Makes the next write, and returns the additions that it has made durable. Returns `None` at once if no write is
    /// scheduled. Cancel-safe.
    pub(crate) async fn write(&mut self, state: &State) -> Option<Additions> {
        if self.running.is_none() {
            if self.due? > Instant::now() {
                sleep_until(self.due?).await;
            }
            self.start(state);
        }
        let write = self.running.as_mut()?;
        let result = loop {
            if let Ok(result) = timeout_at(write.deadline, &mut write.task).await {
                break result.unwrap_or_else(|_| Err(RegisterError::from(Stopped).into()));
            }
            // The disk hangs, so the waiting additions are refused. The write cannot be cancelled and may still save
            // them, so another write becomes due, to take them off the disk again. The loop then waits for another
            // timeout, and refuses the additions that have arrived by then.
            (self.due, write.deadline) = (Some(write.deadline), Instant::now() + WRITE_TIMEOUT);
            tracing::warn!("cannot save the state of services; the disk is not responding");
            self.failures.set(Some("the disk is not responding".into()));
            for batch in [&mut write.batch, &mut self.next] {
                refuse(&mut batch.additions, &Arc::new(RegistryError::DiskTimeout));
            }
        };

        let mut batch = self.running.take()?.batch;
        self.has_failed = result.is_err();
        self.failures
            .set(result.as_ref().err().map(ToString::to_string));
        if let Err(error) = result {
            tracing::warn!(%error, "cannot save the state of services; will retry");
            let error = Arc::new(error);
            refuse(&mut batch.additions, &error);
            batch.ended.send_modify(|written| *written = Err(error));
            self.schedule(RETRY_DELAY);
        }
        Some(batch.additions)
    }

    /// Starts a write of `state` as it will be after the waiting additions. Those that cannot apply are refused.
    fn start(&mut self, state: &State) {
        let mut batch = take(&mut self.next);
        let mut planned = None;
        for (edit, reply) in take(&mut batch.additions) {
            match edit.preview(planned.as_ref().unwrap_or(state)) {
                Ok((next, _)) => {
                    planned = Some(next);
                    batch.additions.push((edit, reply));
                }
                Err(error) => reply.send(Err(error), None),
            }
        }

        // If `planned` cannot be saved, its additions are refused, and the files try to save this state instead.
        let in_effect = state.clone();
        let files = Arc::clone(&self.files);
        let must_rewrite = batch.must_rewrite;
        let save = move || {
            let mut files = locked(&files);
            files.must_rewrite |= must_rewrite;
            files.save(&in_effect, planned.as_ref())
        };

        self.due = None;
        self.running = Some(Write {
            batch,
            task: tokio::task::spawn_blocking(save),
            deadline: Instant::now() + WRITE_TIMEOUT,
        });
    }
}

fn refuse(additions: &mut Additions, error: &Arc<RegistryError>) {
    for (_, reply) in additions.drain(..) {
        reply.send(Err(RegistryError::Unsaved(Arc::clone(error))), None);
    }
}
