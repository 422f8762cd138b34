//! Publishes and saves changes of the registry.
//!
//! The state is not locked while the disk works, so nothing waits for the disk to be published
//! except the edits that are [committed](Committer::commit). Those that arrive during a write are
//! saved together by the next one.

use std::pin::{Pin, pin};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use tokio::sync::{Mutex, Notify, OwnedMutexGuard, oneshot};
use tokio::time::{Instant, timeout};

use super::error::RegistryError;
use super::files::Files;
use super::saved::Saved;
use super::state::State;
use crate::member::ServiceChange;
use crate::node::{Described, Expected, RegisterError};
use crate::protocol::MetadataOutcome;

/// The delay before a minor change such as a TTL renewal is saved, which batches the writes.
const SAVE_DELAY: Duration = Duration::from_secs(1);
const SAVE_RETRY_DELAY: Duration = Duration::from_secs(10);
/// How long a committed edit waits for earlier writes, and then for its own.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the reply to any other change waits for the disk.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) type Publication =
    Pin<Box<dyn Future<Output = Result<Described, RegisterError>> + Send>>;
/// Applies changes to the node's metadata.
type Publish = Box<dyn Fn(Vec<ServiceChange>, Expected) -> Publication + Send + Sync>;
type Apply = Box<dyn Fn(&mut State) -> Result<(), RegistryError> + Send + Sync>;
type EditResult = Result<Described, RegistryError>;
type Reply = oneshot::Sender<EditResult>;

/// A change that takes effect only if it can be applied and published.
pub(super) struct Edit {
    /// The ID of the instance that the request is about, with its precondition.
    pub(super) subject: Option<(String, Expected)>,
    pub(super) apply: Apply,
}

pub(super) struct Committer {
    /// `None` without a data directory. Lock this before `live`, and hold it until a write ends.
    files: Arc<Mutex<Option<Files>>>,
    pub(super) live: Mutex<Live>,
    queue: std::sync::Mutex<Vec<(Edit, Reply)>>,
    /// Tells the scheduler that checks or deadlines have changed.
    pub(super) changed: Notify,
}

/// The state that the node gossips.
pub(super) struct Live {
    pub(super) state: State,
    /// The state without the committed edits that are being written.
    rollback: Option<State>,
    publish: Publish,
    /// The time at which unsaved state is written.
    pub(super) save_at: Option<Instant>,
}

impl Edit {
    pub(super) fn new(
        apply: impl Fn(&mut State) -> Result<(), RegistryError> + Send + Sync + 'static,
    ) -> Self {
        Edit {
            subject: None,
            apply: Box::new(apply),
        }
    }
}

impl Committer {
    /// The node must have started with the services of `state`.
    pub(super) fn new(mut state: State, files: Option<Files>, publish: Publish) -> Self {
        state.mark_published();
        Committer {
            files: Arc::new(Mutex::new(files)),
            live: Mutex::new(Live {
                state,
                rollback: None,
                publish,
                save_at: Some(Instant::now()),
            }),
            queue: std::sync::Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// Applies `edit` at once, and keeps it even if it cannot be saved yet. This is not cancel safe.
    pub(super) async fn force(self: Arc<Self>, edit: Edit) -> EditResult {
        let mut live = self.live.lock().await;
        let (described, before) = live.apply(&edit).await?;
        if let Some(rollback) = &mut live.rollback {
            let mut edited = rollback.clone();
            // This fails if the edit depends on one that is being written.
            if (edit.apply)(&mut edited).is_ok() {
                *rollback = edited;
            }
        }
        live.publish_withheld().await;
        let needs_disk = !Saved::of(&live.state).has_same_registrations(&Saved::of(&before));
        drop((live, before));
        self.changed.notify_one();
        if needs_disk {
            self.save_before_reply().await;
        }
        Ok(described)
    }

    /// Applies and saves `edit` along with any others that are waiting, and reverts them all if
    /// that fails. This is not cancel safe.
    pub(super) async fn commit(&self, edit: Edit, reply: Reply) {
        let queue = || self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        queue().push((edit, reply));
        let files = timeout(COMMIT_TIMEOUT, self.files.lock()).await;
        let edits = std::mem::take(&mut *queue());
        let Ok(mut files) = files else {
            let replies = edits.into_iter().map(|(_, reply)| reply);
            return refuse(replies, RegistryError::DiskTimeout);
        };
        let (applied, unsaved) = self.stage(edits).await;
        let write = async {
            match (&mut *files, unsaved) {
                (Some(files), Some(saved)) if !files.has_registrations_of(&saved) => {
                    files.save(saved).await
                }
                _ => Ok(()),
            }
        };
        let mut write = pin!(write);
        let written = timeout(COMMIT_TIMEOUT, &mut write).await;
        let is_hanging = written.is_err();
        let result = written.unwrap_or(Err(RegistryError::DiskTimeout));
        self.live.lock().await.settle(result.is_ok()).await;
        self.changed.notify_one();
        match result {
            Ok(()) => {
                for (reply, described) in applied {
                    // The caller may have stopped waiting.
                    let _ = reply.send(Ok(described));
                }
            }
            Err(error) => refuse(applied.into_iter().map(|(reply, _)| reply), error),
        }
        if is_hanging {
            // A write cannot be cancelled. The save that is now due will replace its result.
            let _ = write.await;
        }
    }

    /// Applies `edits` and answers those that are refused. Returns the others, and the contents to
    /// write if they changed any registration.
    async fn stage(&self, edits: Vec<(Edit, Reply)>) -> (Vec<(Reply, Described)>, Option<Saved>) {
        let mut live = self.live.lock().await;
        let mut applied = Vec::new();
        for (edit, reply) in edits {
            match live.apply(&edit).await {
                Ok((described, before)) => {
                    live.rollback.get_or_insert(before);
                    applied.push((reply, described));
                }
                Err(error) => drop(reply.send(Err(error))),
            }
        }
        let unsaved = live.rollback.as_ref().and_then(|before| {
            let saved = Saved::of(&live.state);
            (!saved.has_same_registrations(&Saved::of(before))).then_some(saved)
        });
        (applied, unsaved)
    }

    /// Saves the current state, and schedules a retry if that fails.
    pub(super) async fn save(self: Arc<Self>) {
        let files = Arc::clone(&self.files).lock_owned().await;
        self.write(files).await;
    }

    /// Like [`save`](Self::save), but leaves everything in `services.json`.
    pub(super) async fn save_whole(self: Arc<Self>) {
        let mut files = Arc::clone(&self.files).lock_owned().await;
        if let Some(files) = &mut *files {
            files.stop_amending();
        }
        self.write(files).await;
    }

    /// Like [`save`](Self::save), but does not wait long. The caller must have scheduled a save.
    pub(super) async fn save_before_reply(self: Arc<Self>) {
        let save = async {
            let files = Arc::clone(&self.files).lock_owned().await;
            tokio::spawn(self.write(files)).await
        };
        if timeout(REPLY_TIMEOUT, save).await.is_err() {
            tracing::warn!("the disk is not responding; the state of services will be saved later");
        }
    }

    async fn write(self: Arc<Self>, mut files: OwnedMutexGuard<Option<Files>>) {
        let mut live = self.live.lock().await;
        live.save_at = None;
        let Some(files) = &mut *files else {
            return;
        };
        let saved = Saved::of(&live.state);
        drop(live);
        if let Err(error) = files.save(saved).await {
            tracing::warn!(%error, "cannot save the state of services; will retry");
            self.live.lock().await.save_at = Some(Instant::now() + SAVE_RETRY_DELAY);
            self.changed.notify_one();
        }
    }
}

fn refuse(replies: impl Iterator<Item = Reply>, error: RegistryError) {
    let error = Arc::new(error);
    for reply in replies {
        let _ = reply.send(Err(RegistryError::Unsaved(Arc::clone(&error))));
    }
}

impl Live {
    pub(super) fn schedule_save(&mut self) {
        self.save_at.get_or_insert(Instant::now() + SAVE_DELAY);
    }

    /// Applies and publishes `edit`, or changes nothing. Also returns the previous state.
    async fn apply(&mut self, edit: &Edit) -> Result<(Described, State), RegistryError> {
        let before = self.state.clone();
        match self.try_apply(edit, &before).await {
            Ok(described) => {
                self.schedule_save();
                Ok((described, before))
            }
            Err(error) => {
                self.state = before;
                Err(error)
            }
        }
    }

    async fn try_apply(&mut self, edit: &Edit, before: &State) -> EditResult {
        (edit.apply)(&mut self.state)?;
        self.state.check_budget(before)?;
        let mut described = self.publish(edit.subject.clone()).await?;
        if let Some((id, _)) = &edit.subject
            && before.withheld.contains(&id.to_ascii_lowercase())
        {
            // The instance existed, although the node did not know it.
            described.outcome = MetadataOutcome::Changed;
        }
        Ok(described)
    }

    /// Keeps or reverts the committed edits that were being written.
    async fn settle(&mut self, keep: bool) {
        let Some(rollback) = self.rollback.take().filter(|_| !keep) else {
            return;
        };
        self.state.revert_to(rollback);
        self.schedule_save();
        if let Err(error) = self.publish(None).await {
            tracing::warn!(%error, "cannot withdraw a registration that was not saved");
        }
    }

    /// Publishes withheld instances for as long as they fit.
    async fn publish_withheld(&mut self) {
        while let Some(key) = self.state.withheld.first().cloned() {
            let before = self.state.clone();
            self.state.stop_withholding(&key);
            if self.publish(None).await.is_err() {
                self.state = before;
                return;
            }
            tracing::info!(instance = key, "a saved service instance fits again");
        }
    }

    /// Sends only what has changed, which preserves instances that an embedding program registered
    /// on the node directly.
    pub(super) async fn publish(
        &mut self,
        subject: Option<(String, Expected)>,
    ) -> Result<Described, RegisterError> {
        let mut changes = self.state.unpublished_changes();
        let (subject, expected) = subject.unzip();
        if let Some(subject) = subject {
            // The precondition applies to the first change.
            changes.sort_by_key(|change| {
                change
                    .id()
                    .is_none_or(|id| !id.eq_ignore_ascii_case(&subject))
            });
        }
        let described = (self.publish)(changes, expected.unwrap_or(Expected::Any)).await?;
        self.state.mark_published();
        Ok(described)
    }
}
