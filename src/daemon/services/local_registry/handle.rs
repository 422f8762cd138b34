//! The operations of the registry.
//!
//! Each operation is a request to the one task that owns the state. The `bytes` of a request count against the bounded
//! *mailbox* in which it waits, and are `None` for the agent's own requests.
//!
//! An edit's `Kind` says how it depends on the disk. A *drain* takes instances out of traffic, so it must not wait for
//! the disk. `Kind::Drain` also covers the other changes that must not, such as TTL reports.
//!
//! An `Origin` says how long a registration lasts: a *persistent* one until it is removed, and a *transient* one until
//! a leave or a reboot at the latest.

use std::sync::Arc;
use std::time::Duration;

use super::definition::{Definition, Definitions, standalone_id};
use super::edit::{Edit, Edited, Kind, Precondition};
use super::error::RegistryError;
use super::keys::{Key, Keys};
use super::owner::Publication;
use super::owner::mailbox::{
    Inbox, Mailbox, Reply, Report, Request, SAVE_TIMEOUT, Saving, Written, await_write,
};
use super::saved::restore::Restored;
use super::state::changes::Author;
use super::state::window::Window;
use super::state::{Departure, Origin, Output, State};
use super::{keys, owner};
use crate::daemon::credentials::scope::Scopes;
use crate::daemon::services::checks::{Certificates, Check, Outcome};
use crate::member::{Lease, ServiceChange, ServiceInstance, ServiceSet, Tags};
use crate::node::{Expected, MemberView, Node};
use crate::util::task::spawn_boxed;

/// Timeout for the writes before a restart and at shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);
/// The capacities of the two mailboxes.
const ADDITIONS_BYTES_MAX: u32 = 4 << 20;
const UPDATES_BYTES_MAX: u32 = 6 << 20;
/// The memory that a tag takes besides its text.
const TAG_BYTES: usize = 64;

/// A handle to the registry. Its checks run until the last handle is dropped.
#[derive(Clone)]
pub(crate) struct Registry {
    is_persistent: bool,
    /// Registrations and saved tags.
    additions: Mailbox,
    /// Removals, maintenance, TTL reports and reads, which registrations must not crowd out.
    updates: Mailbox,
    /// Limits the instances and checks that this handle may change.
    pub(super) scopes: Scopes,
    /// Records a client's changes in the history. `None` in the agent's own handle.
    author: Option<Author>,
}

/// The options of [`Registry::register`].
pub(crate) struct Registration {
    /// How long the registration lasts. With `None` it is transient, except that an existing instance keeps its origin
    /// if it is persistent, or if it is unchanged and `keep_checks` is set.
    pub(crate) origin: Option<Origin>,
    /// Keeps the instance's existing checks that the definition omits.
    pub(crate) keep_checks: bool,
    pub(crate) precondition: Precondition,
}

impl Registry {
    /// Starts the task that owns the state. `publish` puts changes into the node's metadata, which gossip spreads.
    pub(crate) fn start(
        restored: Restored,
        certificates: Certificates,
        publish: impl Fn(Vec<ServiceChange>, Expected) -> Publication + Send + Sync + 'static,
    ) -> Self {
        let (inbox, [additions, updates]) = Inbox::new([ADDITIONS_BYTES_MAX, UPDATES_BYTES_MAX]);
        let is_persistent = restored.files.is_some();
        spawn_boxed(owner::run(restored, certificates, Box::new(publish), inbox));
        Registry {
            is_persistent,
            additions,
            updates,
            scopes: Scopes::all(),
            author: None,
        }
    }

    /// A handle for a client with these scopes.
    pub(crate) fn for_client(&self, scopes: Scopes, author: Author) -> Self {
        Registry {
            author: Some(author),
            scopes,
            ..self.clone()
        }
    }

    /// Whether there is a data directory to save registrations in.
    pub(crate) fn is_persistent(&self) -> bool {
        self.is_persistent
    }

    /// The local instances and checks, with the full output of each check's latest run.
    pub(crate) async fn local(&self) -> Result<Arc<ServiceSet>, RegistryError> {
        self.list(Output::Latest).await
    }

    /// The local instances and checks, with this form of their output.
    pub(crate) async fn list(&self, output: Output) -> Result<Arc<ServiceSet>, RegistryError> {
        self.updates
            .ask(Some(0), |reply| Request::List(output, reply))
            .await
    }

    /// The definition of an instance, and the digest of its registration, which serves as its ETag.
    pub(crate) async fn instance(
        &self,
        id: &str,
    ) -> Result<Option<(Arc<ServiceInstance>, u64)>, RegistryError> {
        let key = id.to_ascii_lowercase();
        let find = move |state: &State| {
            Some((
                Arc::clone(&state.instances.get(&key)?.instance),
                state.digest(&key)?,
            ))
        };
        self.read(Some(id.len()), find).await
    }

    pub(super) async fn read<T: Send + 'static>(
        &self,
        bytes: Option<usize>,
        read: impl FnOnce(&State) -> T + Send + 'static,
    ) -> Result<T, RegistryError> {
        let request =
            |reply: Reply<T>| Request::Read(Box::new(|state| reply.send(Ok(read(state)), None)));
        self.updates.ask(bytes, request).await
    }

    /// Adds or replaces an instance. Checks that exist already keep their state, and restart.
    pub(crate) async fn register(
        &self,
        definition: Definition,
        options: Registration,
    ) -> Result<Edited, RegistryError> {
        let bytes = definition_bytes(&definition);
        let scopes = self.scopes.clone();
        let id = definition.instance.id.clone();
        let keys = keys::of_instance(&definition);

        let kind = match options.origin {
            Some(Origin::Persistent) => Kind::Addition,
            _ => Kind::Replacement,
        };

        let edit = self.edit(kind, keys, move |state| {
            state.may_register(&scopes, &definition)?;
            let old = state
                .instances
                .get(&definition.instance.id.to_ascii_lowercase());
            let kept = old.filter(|local| {
                let is_unchanged = options.keep_checks && *local.instance == definition.instance;
                local.origin == Origin::Persistent || is_unchanged
            });
            let origin = options
                .origin
                .unwrap_or(kept.map_or(Origin::Transient, |local| local.origin));
            state.register(&definition, origin, options.keep_checks)
        });
        self.submit(Some(bytes), edit.about(id, options.precondition))
            .await
    }

    /// Removes an instance and its checks. The outcome is `Absent` if there was none.
    pub(crate) async fn deregister(
        &self,
        id: &str,
        precondition: Precondition,
    ) -> Result<Edited, RegistryError> {
        let owned = id.to_owned();
        let scopes = self.scopes.clone();
        // A precondition refers to the result of all earlier changes, so a conditional removal must not overtake them.
        let kind = if precondition.is_none() {
            Kind::Drain
        } else {
            Kind::Update
        };
        let edit = self.edit(kind, [Key::instance(id)], move |state| {
            state.may_change(&scopes, Some(&owned))?;
            state.refuse_leased(&owned)?;
            state.deregister(&owned);
            Ok(())
        });
        self.submit(Some(id.len()), edit.about(id.to_owned(), precondition))
            .await
    }

    /// Adds or replaces a check of the instance `service`, or of the node. Its ID defaults to its name.
    pub(crate) async fn put_check(
        &self,
        service: Option<String>,
        check: Check,
        origin: Origin,
    ) -> Result<(), RegistryError> {
        refuse_lease_check(&standalone_id(&check))?;
        let bytes = check.size + service.as_ref().map_or(0, String::len);
        let scopes = self.scopes.clone();
        let keys = keys::of_check(service.as_deref(), &check);
        let edit = self.edit(Kind::Addition, keys, move |state| {
            state.may_put_check(&scopes, service.as_deref(), &check)?;
            service.iter().try_for_each(|id| state.refuse_leased(id))?;
            state.put_check(standalone_id(&check), service.as_deref(), &check, origin)
        });
        self.submit(Some(bytes), edit).await.map(drop)
    }

    /// Removes a check, if it exists.
    pub(crate) async fn remove_check(&self, id: &str) -> Result<(), RegistryError> {
        refuse_lease_check(id)?;
        let owned = id.to_owned();
        let scopes = self.scopes.clone();
        let edit = self.edit(Kind::Drain, [Key::check(id)], move |state| {
            state.may_change_check(&scopes, &owned)?;
            state.remove_check(&owned);
            Ok(())
        });
        self.submit(Some(id.len()), edit).await.map(drop)
    }

    /// Puts the instance `service`, or the node, into maintenance. If `reason` is `None`, it ends the maintenance.
    pub(crate) async fn set_maintenance(
        &self,
        service: Option<String>,
        reason: Option<String>,
    ) -> Result<(), RegistryError> {
        let scopes = self.scopes.clone();
        let bytes = service.iter().chain(&reason).map(String::len).sum();
        let key = service.as_deref().map(Key::instance);
        let is_drain = reason.is_some();
        let edit = self.edit(Kind::Drain, key, move |state| {
            state.may_set_maintenance(&scopes, service.as_deref())?;
            match &service {
                Some(id) => state.instance_mut(id)?.maintenance.clone_from(&reason),
                None => state.set_node_maintenance(reason.clone()),
            }
            Ok(())
        });

        let request = |reply| Request::Edit(edit, reply);
        let (_, written) = self.updates.ask_and_save(Some(bytes), request).await?;
        if is_drain {
            require_room("drain", written)?;
        }
        Ok(())
    }

    /// Sets the state of a TTL check and restarts its TTL. A change is published first, and saved
    /// before this returns if the disk works.
    pub(crate) async fn report(&self, id: &str, outcome: Outcome) -> Result<(), RegistryError> {
        refuse_lease_check(id)?;
        let bytes = id.len() + outcome.output.len();
        let owned = id.to_owned();
        let scopes = self.scopes.clone();
        let report: Report = Arc::new(move |state| {
            state.may_change_check(&scopes, &owned)?;
            match state.checks.get(&owned) {
                Some(check) if check.is_ttl() => Ok(state.record(&owned, outcome.clone())),
                Some(_) => Err(RegistryError::NotTtl(owned.clone())),
                None => Err(RegistryError::UnknownCheck(owned.clone())),
            }
        });
        // The same report as an edit, for the case that the check's registration is still being written.
        let apply = Arc::clone(&report);
        let edit = self.edit(Kind::Drain, [Key::check(id)], move |state| {
            apply(state).map(drop)
        });
        let request = |reply| Request::Report(edit, report, reply);
        self.updates.ask(Some(bytes), request).await
    }

    /// Saves the current tags of `node` as transient state, if the disk works.
    pub(crate) async fn save_tags(&self, node: &Node) {
        let copy = |state: &mut State, own: &MemberView| {
            if let Some(metadata) = &own.metadata {
                state.tags.set(&metadata.user_tags());
            }
        };
        // The saver reports a failure, and retries.
        let _ = self.save_own(node, copy).await;
    }

    /// Saves the current maintenance window of `node`, or its absence. Fails if the disk has no room for it.
    pub(crate) async fn save_window(&self, node: &Node) -> Result<(), RegistryError> {
        let written = self.save_own(node, |state, own| state.window = Window::of(own));
        require_room("maintenance window", written.await)
    }

    /// Lets `copy` bring a part of this node's own member entry into the state, and waits a moment for the write.
    async fn save_own(&self, node: &Node, copy: fn(&mut State, &MemberView)) -> Written {
        let node = node.clone();
        // The owning task reads the member, so that concurrent requests cannot save an older version last.
        let saving = self.note(move |state| {
            let snapshot = node.snapshot();
            if let Some(own) = snapshot.member(snapshot.local.as_str()) {
                copy(state, own);
            }
        });
        await_write(saving.await, SAVE_TIMEOUT).await
    }

    /// Checks that the state can be saved.
    pub(crate) async fn check_disk(&self) -> Written {
        let saving = self.updates.ask(None, Request::Rewrite).await?;
        await_write(saving, FLUSH_TIMEOUT).await
    }

    /// Records that a signal is stopping the agent. It may stop the services too, which the next start must know even
    /// if this process is killed before its last save. Does not wait for the disk.
    pub(crate) async fn note_termination(&self) {
        self.note(|state| state.is_terminated = true).await;
    }

    /// Records a leave, so that the next start restores no transient state even if the process is killed during the
    /// leave. Waits a moment for the disk.
    pub(crate) async fn save_leave(&self) {
        let saving = self.note(|state| state.departure = Some(Departure::Leave));
        // A failure has been logged.
        let _ = await_write(saving.await, SAVE_TIMEOUT).await;
    }

    /// Saves the state for the next start. A leave that has begun overrides `departure`.
    pub(crate) async fn flush(&self, departure: Departure) {
        let saving = self.note(move |state| {
            state.departure.get_or_insert(departure);
        });
        // A failure has been logged.
        let _ = await_write(saving.await, FLUSH_TIMEOUT).await;
    }

    /// Makes a change that needs no gossip, and returns the write that saves it.
    async fn note(&self, change: impl FnOnce(&mut State) + Send + 'static) -> Option<Saving> {
        let request = |reply| Request::Note(Box::new(change), reply);
        self.updates.ask(None, request).await.ok()?
    }

    /// Applies the differences between the `old` and `new` settings, and restores the configured instances and checks
    /// that were removed over the API.
    pub(crate) async fn reload(
        &self,
        old: Definitions,
        new: Definitions,
    ) -> Result<(), RegistryError> {
        let keys = [&old, &new].map(keys::of_settings).into_iter().flatten();
        let edit = self.edit(Kind::Update, keys, move |state| state.configure(&old, &new));
        self.submit(None, edit).await.map(drop)
    }

    /// Makes the differences between `tags` and the configured tags persistent.
    pub(crate) async fn persist_tags(&self, tags: Tags) -> Result<(), RegistryError> {
        let bytes = tags_bytes(&tags);
        let edit = self.edit(Kind::Addition, [Key::Tags], move |state| {
            state.tags.persist(&tags);
            Ok(())
        });
        self.submit(Some(bytes), edit).await.map(drop)
    }

    /// Records the reloaded tags. A tag that has changed in the settings loses its saved value.
    pub(crate) async fn reload_tags(&self, tags: Tags) -> Result<(), RegistryError> {
        let edit = self.edit(Kind::Update, [Key::Tags], move |state| {
            state.tags.configure(tags.clone());
            Ok(())
        });
        self.submit(None, edit).await.map(drop)
    }

    pub(super) fn edit(
        &self,
        kind: Kind,
        keys: impl IntoIterator<Item = Key>,
        apply: impl Fn(&mut State) -> Result<(), RegistryError> + Send + Sync + 'static,
    ) -> Edit {
        Edit::new(kind, Keys::from_iter(keys), self.author.clone(), apply)
    }

    pub(super) async fn submit(
        &self,
        bytes: Option<usize>,
        edit: Edit,
    ) -> Result<Edited, RegistryError> {
        let mailbox = match edit.kind {
            Kind::Addition | Kind::Replacement => &self.additions,
            Kind::Update | Kind::Drain | Kind::Lease => &self.updates,
        };
        mailbox.ask(bytes, |reply| Request::Edit(edit, reply)).await
    }
}

/// Refuses to acknowledge a `change` that takes instances out of traffic, if the disk is full and even the reserved
/// space could not take it. Other failures are retried in the background.
fn require_room(change: &'static str, written: Written) -> Result<(), RegistryError> {
    match written {
        Err(error) if matches!(*error, RegistryError::NoRoom { .. }) => {
            Err(RegistryError::UnsavedDrain(change, error))
        }
        _ => Ok(()),
    }
}

/// Fails for the check that ties an instance to a lock's lease. Only the agent may change that.
fn refuse_lease_check(id: &str) -> Result<(), RegistryError> {
    (!id.starts_with(Lease::CHECK_PREFIX)).ok_or_else(|| RegistryError::Leased(id.to_owned()))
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
