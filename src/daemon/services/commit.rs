//! Publishes and saves changes of the registry.
//!
//! Edits that arrive during a write are saved together by the next one. The state is not locked
//! while the disk works, so a check result never waits for it to be published.

use std::pin::Pin;
use std::sync::PoisonError;
use std::time::Duration;

use tokio::sync::{Mutex, oneshot};
use tokio::time::Instant;

use super::error::RegistryError;
use super::files::Files;
use super::saved::Saved;
use super::state::State;
use crate::member::ServiceChange;
use crate::node::{Described, Expected, RegisterError};

const SAVE_RETRY_DELAY: Duration = Duration::from_secs(10);

pub(super) type Publication =
    Pin<Box<dyn Future<Output = Result<Described, RegisterError>> + Send>>;
/// Applies changes to the node's metadata.
type Publish = Box<dyn Fn(Vec<ServiceChange>, Expected) -> Publication + Send + Sync>;
type Apply = Box<dyn Fn(&mut State) -> Result<(), RegistryError> + Send + Sync>;
type EditResult = Result<Described, RegistryError>;

/// A change that takes effect only if it can be applied, published and saved.
pub(super) struct Edit {
    /// The ID of the instance that the request is about, with its precondition.
    pub(super) subject: Option<(String, Expected)>,
    pub(super) apply: Apply,
    pub(super) reply: oneshot::Sender<EditResult>,
}

pub(super) struct Committer {
    /// `None` without a data directory. Lock this before `live`.
    files: Mutex<Option<Files>>,
    pub(super) live: Mutex<Live>,
    queue: std::sync::Mutex<Vec<Edit>>,
}

/// The state that the node gossips.
pub(super) struct Live {
    pub(super) state: State,
    publish: Publish,
    /// The time at which unsaved state is written.
    pub(super) save_at: Option<Instant>,
}

impl Committer {
    /// The node must have started with the services of `state`.
    pub(super) fn new(mut state: State, files: Option<Files>, publish: Publish) -> Self {
        state.mark_published();
        Committer {
            files: Mutex::new(files),
            live: Mutex::new(Live {
                state,
                publish,
                save_at: Some(Instant::now()),
            }),
            queue: std::sync::Mutex::default(),
        }
    }

    /// Commits `edit` along with any others that are waiting. This is not cancel safe.
    pub(super) async fn commit(&self, edit: Edit) {
        let queue = || self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        queue().push(edit);
        let mut files = self.files.lock().await;
        let edits = std::mem::take(&mut *queue());
        if edits.is_empty() {
            return;
        }
        let results = match self.attempt(&edits, &mut files).await {
            Ok(results) => results,
            Err(error) if edits.len() == 1 => vec![Err(error)],
            Err(_) => {
                // Some of the edits may not need the disk.
                let mut results = Vec::new();
                for edit in edits.chunks(1) {
                    let result = self.attempt(edit, &mut files).await;
                    results.extend(result.unwrap_or_else(|error| vec![Err(error)]));
                }
                results
            }
        };
        for (edit, result) in edits.into_iter().zip(results) {
            // The caller may have stopped waiting.
            let _ = edit.reply.send(result);
        }
    }

    /// Returns the result of each edit, or reverts them all if they cannot be saved.
    async fn attempt(
        &self,
        edits: &[Edit],
        files: &mut Option<Files>,
    ) -> Result<Vec<EditResult>, RegistryError> {
        let mut live = self.live.lock().await;
        let (mut original, mut results) = (None, Vec::new());
        for edit in edits {
            let before = live.state.clone();
            let result = live.apply(edit).await;
            match result {
                Ok(_) => original = original.or(Some(before)),
                Err(_) => live.state = before,
            }
            results.push(result);
        }
        let (Some(files), Some(original)) = (files, original) else {
            return Ok(results);
        };
        let saved = Saved::of(&live.state);
        drop(live);
        if !files.has_registrations_of(&saved)
            && let Err(error) = files.save(saved).await
        {
            let mut live = self.live.lock().await;
            live.state.revert_to(original);
            live.publish(None).await?;
            return Err(error);
        }
        Ok(results)
    }

    /// Saves the current state, and schedules a retry if that fails.
    pub(super) async fn save(&self) {
        let mut files = self.files.lock().await;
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
        }
    }

    /// Like [`save`](Self::save), but leaves everything in `services.json`.
    pub(super) async fn save_whole(&self) {
        if let Some(files) = &mut *self.files.lock().await {
            files.stop_amending();
        }
        self.save().await;
    }
}

impl Live {
    async fn apply(&mut self, edit: &Edit) -> EditResult {
        (edit.apply)(&mut self.state)?;
        Ok(self.publish(edit.subject.clone()).await?)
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
