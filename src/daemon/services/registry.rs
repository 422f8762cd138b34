//! The registry of this node's service instances and checks.
//!
//! A registration is applied to a copy of the state, published and saved, and takes effect only if
//! all three succeed. A check result cannot be refused, so it is published even if the disk is full.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, Notify};
use tokio::time::Instant;

use super::definition::{Definition, Definitions, standalone_id};
use super::error::RegistryError;
use super::saved::{self, Saved};
use super::state::{Origin, Output, State};
use crate::daemon::checks::{Check, Outcome};
use crate::member::{self, Attribute, Metadata, ServiceChange, ServiceSet, Tags};
use crate::node::{Described, Expected, RegisterError, Stopped};

/// The delay before a TTL renewal is saved, which batches the writes.
const RENEWAL_SAVE_DELAY: Duration = Duration::from_secs(1);
const SAVE_RETRY_DELAY: Duration = Duration::from_secs(10);

type Publication = Pin<Box<dyn Future<Output = Result<Described, RegisterError>> + Send>>;

/// A handle to the registry. Checks run while [`run_checks`](Self::run_checks) is polled.
#[derive(Clone)]
pub(crate) struct Registry {
    pub(super) inner: Arc<Mutex<Inner>>,
    /// Tells the scheduler that checks or deadlines have changed.
    pub(super) changed: Arc<Notify>,
}

pub(super) struct Inner {
    pub(super) state: State,
    /// Applies changes to the node's metadata.
    publish: Box<dyn Fn(Vec<ServiceChange>, Expected) -> Publication + Send + Sync>,
    published: ServiceSet,
    path: Option<PathBuf>,
    saved: Saved,
    /// The time at which unsaved state is written.
    pub(super) save_at: Option<Instant>,
}

/// The options of [`Registry::register`].
pub(crate) struct Registration {
    pub(crate) origin: Origin,
    /// Keeps the instance's existing checks that the definition omits.
    pub(crate) keep_checks: bool,
    pub(crate) expected: Expected,
}

/// The registry's contents before the node starts.
#[derive(Default)]
pub(crate) struct Restored {
    state: State,
    path: Option<PathBuf>,
    saved: Saved,
}

impl Restored {
    /// Combines the settings with the contents of `data_dir`. The returned metadata has the tags
    /// and services that the node must start with.
    pub(crate) fn load(
        tags: &Tags,
        definitions: &Definitions,
        data_dir: Option<&Path>,
    ) -> io::Result<(Self, Metadata)> {
        let mut state = State {
            configured_tags: tags.clone(),
            ..State::default()
        };
        state
            .configure(&Definitions::default(), definitions)
            .map_err(io::Error::other)?;
        let path = data_dir.map(|dir| dir.join(saved::FILE_NAME));
        let saved = path
            .as_deref()
            .map(Saved::read)
            .transpose()?
            .unwrap_or_default();
        saved.clone().restore(&mut state);
        let metadata =
            member::initial_metadata(&state.tags(), &state.service_set(Output::Gossiped));
        Ok((
            Restored { state, path, saved },
            metadata.map_err(io::Error::other)?,
        ))
    }
}

impl Registry {
    pub(crate) fn new(
        Restored { state, path, saved }: Restored,
        publish: impl Fn(Vec<ServiceChange>, Expected) -> Publication + Send + Sync + 'static,
    ) -> Self {
        let inner = Inner {
            published: state.service_set(Output::Gossiped),
            publish: Box::new(publish),
            state,
            path,
            saved,
            save_at: Some(Instant::now()),
        };
        Registry {
            inner: Arc::new(Mutex::new(inner)),
            changed: Arc::default(),
        }
    }

    /// Whether there is a data directory to save registrations in.
    pub(crate) async fn is_persistent(&self) -> bool {
        self.inner.lock().await.path.is_some()
    }

    /// The local instances and checks, with the full output of each check's latest run.
    pub(crate) async fn local(&self) -> ServiceSet {
        self.inner.lock().await.state.service_set(Output::Latest)
    }

    /// Adds or replaces an instance. Checks that exist already keep their state.
    pub(crate) async fn register(
        &self,
        definition: Definition,
        options: Registration,
    ) -> Result<Described, RegistryError> {
        let subject = Some((definition.instance.id.clone(), options.expected));
        self.transact(subject, move |state| {
            state.register(&definition, options.origin, options.keep_checks)
        })
        .await
    }

    /// Removes an instance and its checks. The outcome is `Absent` if there was none.
    pub(crate) async fn deregister(
        &self,
        id: &str,
        expected: Expected,
    ) -> Result<Described, RegistryError> {
        let id = id.to_owned();
        self.transact(Some((id.clone(), expected)), move |state| {
            state.deregister(&id);
            Ok(())
        })
        .await
    }

    /// Adds or replaces a check of the instance `service`, or of the node. Its ID defaults to its name.
    pub(crate) async fn put_check(
        &self,
        service: Option<String>,
        check: Check,
        origin: Origin,
    ) -> Result<(), RegistryError> {
        self.edit(move |state| {
            state.put_check(standalone_id(&check), service.as_deref(), &check, origin)
        })
        .await
    }

    /// Removes a check, if it exists.
    pub(crate) async fn remove_check(&self, id: &str) -> Result<(), RegistryError> {
        let id = id.to_owned();
        self.edit(move |state| {
            state.remove_check(&id);
            Ok(())
        })
        .await
    }

    /// Puts the instance `service`, or the node, into maintenance. No `reason` ends it.
    pub(crate) async fn set_maintenance(
        &self,
        service: Option<String>,
        reason: Option<String>,
    ) -> Result<(), RegistryError> {
        self.edit(move |state| {
            match service {
                Some(id) => state.instance_mut(&id)?.maintenance = reason,
                None => state.maintenance = reason,
            }
            Ok(())
        })
        .await
    }

    /// Sets the state of a TTL check and restarts its TTL.
    pub(crate) async fn report(&self, id: &str, outcome: Outcome) -> Result<(), RegistryError> {
        let (inner, id) = (Arc::clone(&self.inner), id.to_owned());
        self.complete(async move {
            let mut inner = inner.lock().await;
            let changed = match inner.state.checks.get_mut(&id) {
                Some(check) if check.is_ttl() => check.record(&id, outcome),
                Some(_) => return Err(RegistryError::NotTtl(id)),
                None => return Err(RegistryError::UnknownCheck(id)),
            };
            if changed {
                inner.publish_state().await?;
                inner.save_or_retry().await;
            } else {
                inner
                    .save_at
                    .get_or_insert(Instant::now() + RENEWAL_SAVE_DELAY);
            }
            Ok(())
        })
        .await
    }

    /// Applies the differences between the `old` and `new` settings.
    pub(crate) async fn reload(
        &self,
        old: Definitions,
        new: Definitions,
    ) -> Result<(), RegistryError> {
        self.edit(move |state| state.configure(&old, &new)).await
    }

    /// Saves the differences between `tags` and the configured tags for the next start.
    pub(crate) async fn save_tags(&self, tags: Tags) -> Result<(), RegistryError> {
        self.edit(move |state| {
            let configured = &state.configured_tags;
            state.tag_overrides = (tags.keys().chain(configured.keys()))
                .filter(|key| {
                    tags.get(*key) != configured.get(*key) && !Attribute::is_reserved(key)
                })
                .map(|key| (key.clone(), tags.get(key).cloned()))
                .collect();
            Ok(())
        })
        .await
    }

    /// Records the reloaded tags. A tag that has changed in the settings loses its saved value.
    pub(crate) async fn reload_tags(&self, tags: Tags) -> Result<(), RegistryError> {
        self.edit(move |state| {
            state
                .tag_overrides
                .retain(|key, _| state.configured_tags.get(key) == tags.get(key));
            state.configured_tags = tags;
            Ok(())
        })
        .await
    }

    async fn edit(
        &self,
        edit: impl FnOnce(&mut State) -> Result<(), RegistryError> + Send + 'static,
    ) -> Result<(), RegistryError> {
        self.transact(None, edit).await.map(drop)
    }

    /// `subject` is the ID of the instance that the request is about, with its precondition.
    async fn transact(
        &self,
        subject: Option<(String, Expected)>,
        edit: impl FnOnce(&mut State) -> Result<(), RegistryError> + Send + 'static,
    ) -> Result<Described, RegistryError> {
        let inner = Arc::clone(&self.inner);
        self.complete(async move {
            let mut inner = inner.lock().await;
            let mut next = inner.state.clone();
            edit(&mut next)?;
            let described = inner
                .publish(next.service_set(Output::Gossiped), subject)
                .await?;
            let saved = Saved::of(&next);
            if !saved.has_same_registrations(&inner.saved)
                && let Err(error) = inner.save(saved).await
            {
                inner.publish_state().await?;
                return Err(error);
            }
            inner.state = next;
            Ok(described)
        })
        .await
    }

    /// Runs `work` in its own task, so that a client that disconnects cannot leave it half done.
    async fn complete<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, RegistryError>> + Send + 'static,
    ) -> Result<T, RegistryError> {
        let changed = Arc::clone(&self.changed);
        let task = tokio::spawn(async move {
            let result = work.await;
            changed.notify_one();
            result
        });
        task.await.map_err(|_| RegisterError::from(Stopped))?
    }
}

impl Inner {
    pub(super) async fn publish_state(&mut self) -> Result<Described, RegisterError> {
        self.publish(self.state.service_set(Output::Gossiped), None)
            .await
    }

    /// Sends only the differences, which preserves instances that an embedding program registered
    /// on the node directly.
    async fn publish(
        &mut self,
        set: ServiceSet,
        subject: Option<(String, Expected)>,
    ) -> Result<Described, RegisterError> {
        let (subject, expected) = subject.unzip();
        let old = &self.published;
        let removed = old
            .instances()
            .iter()
            .filter(|one| set.instance(&one.id).is_none());
        let changed = set
            .instances()
            .iter()
            .filter(|one| old.instance(&one.id) != Some(one));
        let others = removed.chain(changed).map(|one| &one.id);
        let others = others.filter(|id| {
            subject
                .as_ref()
                .is_none_or(|subject| !subject.eq_ignore_ascii_case(id))
        });
        let change = |id: &String| match set.instance(id) {
            Some(instance) => ServiceChange::Put(instance.clone()),
            None => ServiceChange::Remove(id.clone()),
        };
        let mut changes: Vec<_> = subject.iter().chain(others).map(change).collect();
        if old.node_checks() != set.node_checks() {
            changes.push(ServiceChange::NodeChecks(set.node_checks().to_vec()));
        }
        let described = (self.publish)(changes, expected.unwrap_or(Expected::Any)).await?;
        self.published = set;
        Ok(described)
    }

    async fn save(&mut self, saved: Saved) -> Result<(), RegistryError> {
        if let Some(path) = self.path.clone()
            && saved != self.saved
        {
            let written = saved.write(&path).await;
            written.map_err(|source| RegistryError::Save { path, source })?;
            self.saved = saved;
        }
        self.save_at = None;
        Ok(())
    }

    pub(super) async fn save_or_retry(&mut self) {
        if let Err(error) = self.save(Saved::of(&self.state)).await {
            tracing::warn!(%error, "cannot save the state of services; will retry");
            self.save_at = Some(Instant::now() + SAVE_RETRY_DELAY);
        }
    }
}
