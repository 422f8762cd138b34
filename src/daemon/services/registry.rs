//! The registry of this node's service instances and checks.
//!
//! A persistent registration is applied, published and saved, and is reverted unless all three
//! succeed. Any other change takes effect at once, even if the disk is full or hangs, so that an
//! instance can always be drained.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::backlog::{Backlog, Place};
use super::commit::{Committer, Edit, Publication};
use super::definition::{Definition, Definitions, standalone_id};
use super::error::RegistryError;
use super::files::Files;
use super::handover::{Handover, Window};
use super::overflow;
use super::state::{Origin, Output, State};
use crate::daemon::checks::{Check, Outcome};
use crate::daemon::credentials::scope::Scopes;
use crate::member::{self, Attribute, Metadata, ServiceChange, ServiceSet, Tags};
use crate::node::{Described, Expected, RegisterError, Stopped};

/// Timeout for the final write at shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);
/// The capacities of the two backlogs.
const ADDITIONS_BYTES_MAX: u32 = 4 << 20;
const UPDATES_BYTES_MAX: u32 = 6 << 20;
/// The memory that a tag takes besides its text.
const TAG_BYTES: usize = 64;

/// A handle to the registry. Checks run while [`run_checks`](Self::run_checks) is polled.
#[derive(Clone)]
pub(crate) struct Registry {
    pub(super) committer: Arc<Committer>,
    is_persistent: bool,
    /// Registrations and saved tags.
    additions: Backlog,
    /// Removals, maintenance and TTL reports, which registrations must not crowd out.
    updates: Backlog,
    /// Limits the instances and checks that this handle may change.
    scopes: Scopes,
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
    files: Option<Files>,
    /// The maintenance window that an announced restart interrupted.
    pub(crate) window: Option<Window>,
}

impl Restored {
    /// Combines the settings with the contents of `data_dir`. The returned metadata has the tags
    /// and services that the node must start with.
    pub(crate) fn load(
        tags: &Tags,
        definitions: &Definitions,
        data_dir: Option<&Path>,
    ) -> io::Result<(Self, Metadata)> {
        let mut state = State::new(tags.clone());
        state
            .configure(&Definitions::default(), definitions)
            .map_err(io::Error::other)?;
        let files = data_dir.map(Files::open).transpose()?;
        let mut window = None;
        if let Some((files, data_dir)) = files.as_ref().zip(data_dir) {
            let configured = state.clone();
            files.contents().restore(&mut state);
            state = overflow::fit(state, configured, data_dir)?;
            window = Handover::in_dir(data_dir).resume(&mut state);
        }
        let metadata =
            member::initial_metadata(&state.tags(), &state.service_set(Output::Gossiped));
        Ok((
            Restored {
                state,
                files,
                window,
            },
            metadata.map_err(io::Error::other)?,
        ))
    }
}

impl Registry {
    pub(crate) fn new(
        Restored { state, files, .. }: Restored,
        publish: impl Fn(Vec<ServiceChange>, Expected) -> Publication + Send + Sync + 'static,
    ) -> Self {
        Registry {
            is_persistent: files.is_some(),
            committer: Arc::new(Committer::new(state, files, Box::new(publish))),
            additions: Backlog::new(ADDITIONS_BYTES_MAX),
            updates: Backlog::new(UPDATES_BYTES_MAX),
            scopes: Scopes::all(),
        }
    }

    /// A handle for a client with these scopes.
    pub(crate) fn limited_to(&self, scopes: Scopes) -> Self {
        Registry {
            scopes,
            ..self.clone()
        }
    }

    /// Whether there is a data directory to save registrations in.
    pub(crate) async fn is_persistent(&self) -> bool {
        self.is_persistent
    }

    /// The local instances and checks, with the full output of each check's latest run.
    pub(crate) async fn local(&self) -> ServiceSet {
        let live = self.committer.live.lock().await;
        live.state.service_set(Output::Latest)
    }

    /// Adds or replaces an instance. Checks that exist already keep their state, and restart.
    pub(crate) async fn register(
        &self,
        definition: Definition,
        options: Registration,
    ) -> Result<Described, RegistryError> {
        let place = self.additions.admit(definition_bytes(&definition))?;
        let subject = Some((definition.instance.id.clone(), options.expected));
        let (origin, scopes) = (options.origin, self.scopes.clone());
        let edit = Edit::new(move |state| {
            state.may_register(&scopes, &definition)?;
            state.register(&definition, origin, options.keep_checks)
        });
        self.add(origin, Edit { subject, ..edit }, place).await
    }

    /// Removes an instance and its checks. The outcome is `Absent` if there was none.
    pub(crate) async fn deregister(
        &self,
        id: &str,
        expected: Expected,
    ) -> Result<Described, RegistryError> {
        let (id, scopes) = (id.to_owned(), self.scopes.clone());
        let place = self.updates.admit(id.len())?;
        let subject = Some((id.clone(), expected));
        let edit = Edit::new(move |state| {
            state.may_change(&scopes, Some(&id))?;
            state.deregister(&id);
            Ok(())
        });
        self.force(Edit { subject, ..edit }, Some(place)).await
    }

    /// Adds or replaces a check of the instance `service`, or of the node. Its ID defaults to its name.
    pub(crate) async fn put_check(
        &self,
        service: Option<String>,
        check: Check,
        origin: Origin,
    ) -> Result<(), RegistryError> {
        let bytes = check.size + service.as_ref().map_or(0, String::len);
        let place = self.additions.admit(bytes)?;
        let scopes = self.scopes.clone();
        let edit = Edit::new(move |state| {
            state.may_put_check(&scopes, service.as_deref(), &check)?;
            state.put_check(standalone_id(&check), service.as_deref(), &check, origin)
        });
        self.add(origin, edit, place).await.map(drop)
    }

    /// Removes a check, if it exists.
    pub(crate) async fn remove_check(&self, id: &str) -> Result<(), RegistryError> {
        let (id, scopes) = (id.to_owned(), self.scopes.clone());
        let place = self.updates.admit(id.len())?;
        self.edit(Some(place), move |state| {
            state.may_change_check(&scopes, &id)?;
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
        let scopes = self.scopes.clone();
        let bytes = service.iter().chain(&reason).map(String::len).sum();
        let place = self.updates.admit(bytes)?;
        self.edit(Some(place), move |state| {
            state.may_set_maintenance(&scopes, service.as_deref())?;
            match &service {
                Some(id) => state.instance_mut(id)?.maintenance.clone_from(&reason),
                None => state.set_node_maintenance(reason.clone()),
            }
            Ok(())
        })
        .await
    }

    /// Sets the state of a TTL check and restarts its TTL. A change is published first, and saved
    /// before this returns if the disk works.
    pub(crate) async fn report(&self, id: &str, outcome: Outcome) -> Result<(), RegistryError> {
        let (committer, id) = (Arc::clone(&self.committer), id.to_owned());
        let scopes = self.scopes.clone();
        let place = self.updates.admit(id.len() + outcome.output.len())?;
        let task = tokio::spawn(async move {
            let _place = place;
            let mut live = committer.live.lock().await;
            live.state.may_change_check(&scopes, &id)?;
            let changed = match live.state.checks.get(&id) {
                Some(check) if check.is_ttl() => live.state.record(&id, outcome),
                Some(_) => return Err(RegistryError::NotTtl(id)),
                None => return Err(RegistryError::UnknownCheck(id)),
            };
            live.schedule_save();
            committer.changed.notify_one();
            if changed {
                live.publish(None).await?;
                drop(live);
                committer.save_before_reply().await;
            }
            Ok(())
        });
        task.await.map_err(|_| RegisterError::from(Stopped))?
    }

    /// Writes the whole state to `services.json`, where earlier releases also find it.
    pub(crate) async fn flush(&self) {
        let save = Arc::clone(&self.committer).save_whole();
        if tokio::time::timeout(FLUSH_TIMEOUT, save).await.is_err() {
            tracing::warn!("timed out saving the state of services at shutdown");
        }
    }

    /// Applies the differences between the `old` and `new` settings, and restores what is missing.
    pub(crate) async fn reload(
        &self,
        old: Definitions,
        new: Definitions,
    ) -> Result<(), RegistryError> {
        self.edit(None, move |state| state.configure(&old, &new))
            .await
    }

    /// Saves the differences between `tags` and the configured tags for the next start.
    pub(crate) async fn save_tags(&self, tags: Tags) -> Result<(), RegistryError> {
        let place = self.additions.admit(tags_bytes(&tags))?;
        let edit = Edit::new(move |state| {
            let configured = &state.configured_tags;
            state.tag_overrides = (tags.keys().chain(configured.keys()))
                .filter(|key| {
                    tags.get(*key) != configured.get(*key) && !Attribute::is_reserved(key)
                })
                .map(|key| (key.clone(), tags.get(key).cloned()))
                .collect();
            Ok(())
        });
        self.add(Origin::Persistent, edit, place).await.map(drop)
    }

    /// Records the reloaded tags. A tag that has changed in the settings loses its saved value.
    pub(crate) async fn reload_tags(&self, tags: Tags) -> Result<(), RegistryError> {
        self.edit(None, move |state| {
            state
                .tag_overrides
                .retain(|key, _| state.configured_tags.get(key) == tags.get(key));
            state.configured_tags.clone_from(&tags);
            Ok(())
        })
        .await
    }

    async fn edit(
        &self,
        place: Option<Place>,
        edit: impl Fn(&mut State) -> Result<(), RegistryError> + Send + Sync + 'static,
    ) -> Result<(), RegistryError> {
        self.force(Edit::new(edit), place).await.map(drop)
    }

    /// Applies `edit` whatever the state of the disk. Every edit runs in its own task, so that a
    /// client that disconnects cannot leave it half done. Only reloads have no `place`.
    async fn force(&self, edit: Edit, place: Option<Place>) -> Result<Described, RegistryError> {
        let committer = Arc::clone(&self.committer);
        let task = tokio::spawn(async move {
            let _place = place;
            committer.force(edit).await
        });
        task.await.map_err(|_| RegisterError::from(Stopped))?
    }

    /// Applies an edit that adds something. If that is persistent, it must be saved too.
    async fn add(
        &self,
        origin: Origin,
        edit: Edit,
        place: Place,
    ) -> Result<Described, RegistryError> {
        if origin != Origin::Persistent {
            return self.force(edit, Some(place)).await;
        }
        let (reply, result) = oneshot::channel();
        let committer = Arc::clone(&self.committer);
        tokio::spawn(async move {
            let _place = place;
            committer.commit(edit, reply).await;
        });
        result.await.map_err(|_| RegisterError::from(Stopped))?
    }
}

fn definition_bytes(Definition { instance, checks }: &Definition) -> usize {
    let tags: usize = instance.tags.iter().map(|tag| TAG_BYTES + tag.len()).sum();
    let checks: usize = checks
        .iter()
        .map(|check| size_of::<Check>() + check.size)
        .sum();
    tags + tags_bytes(&instance.meta) + checks
}

fn tags_bytes(tags: &Tags) -> usize {
    tags.iter()
        .map(|(key, value)| TAG_BYTES + key.len() + value.len())
        .sum()
}
