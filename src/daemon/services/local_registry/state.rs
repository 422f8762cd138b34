//! The registry of this agent's service instances and health checks, and the rules for changing it. This module does
//! no IO.
//!
//! An edit is tried on a copy of the [`State`]. Copies share all that they have not changed, so copying is cheap, and
//! the tasks that save the registry and run its checks find their work by comparing two copies.
//!
//! When an instance is registered again, the TTLs in its new definition and its `deregister_after` timers start again.
//!
//! The *key* of an instance is its ID in lower case. A *drain* is the maintenance of an instance or the node. An
//! *external* instance is one that a client registers, but for which the settings define checks. A change is
//! *published* once it is in the node's metadata, which gossip spreads. A *node check* belongs to no instance, and
//! affects all. A *TTL check* is not run: its service reports to it, and it fails if no report comes in time.

mod authority;
pub(super) mod changes;
mod check_table;
mod damping;
mod shared_map;
pub(super) mod succession;
pub(super) mod tags;
pub(super) mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

pub(super) use self::check_table::CheckTable;
use self::damping::Damper;
use self::shared_map::SharedMap;
use self::succession::{Configured, Moves, moved_check_id};
use self::tags::TagLayers;
use self::window::Window;
use super::definition::{Definition, Definitions, standalone_id};
use super::error::RegistryError;
use crate::api::CheckState;
use crate::daemon::services::checks::{Check, Kind, Outcome};
use crate::member;
use crate::member::{
    Health, Lease, ServiceChange, ServiceError, ServiceInstance, ServiceSet, Tags,
};
use crate::store::digest::{self, Sum};

/// A drain appears as a critical check with this ID, or with the next prefix and the ID of its instance.
pub(super) const NODE_MAINTENANCE: &str = "_node_maintenance";
pub(super) const SERVICE_MAINTENANCE: &str = "_service_maintenance:";
/// The budget for the definitions of all checks that are registered over the API.
const DEFINITIONS_BYTES_MAX: usize = 4 << 20;

/// The source of a registration, which determines how long it lasts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Origin {
    Settings,
    /// From the API, until a leave or a reboot at the latest.
    Transient,
    /// From the API, until it is removed.
    Persistent,
    /// From the API, while its client holds a lock. It is never saved.
    Leased,
}

/// The way in which the agent stops.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Departure {
    /// A leave that a client has asked for.
    Leave,
    /// A restart that was announced at this time.
    Restart(SystemTime),
    /// Neither of those.
    Stop,
}

#[derive(Clone, Default)]
pub(crate) struct State {
    /// By lower-case ID.
    pub(super) instances: SharedMap<String, LocalInstance>,
    pub(super) checks: CheckTable,
    /// The reason for node maintenance.
    pub(super) maintenance: Option<String>,
    /// Copies of the node's tags and maintenance window, for the next start.
    pub(super) tags: TagLayers,
    pub(super) window: Option<Window>,
    /// The host's boot id, if it has one. It is saved, so that the next start can recognize a reboot.
    pub(super) boot: Option<String>,
    /// The start time of process 1, if it is known. It is saved to recognize a restarted container.
    pub(super) init_started: Option<u64>,
    /// `None` until the agent stops.
    pub(super) departure: Option<Departure>,
    /// Whether the agent has got a signal to stop. Its services may have got one too, so the next start restores
    /// less.
    pub(super) is_terminated: bool,
    /// Whether the agent is about to stop, and so accepts no further `Origin::Leased` instance.
    pub(super) refuses_leases: bool,
    /// The keys of saved instances that are not gossiped, because they do not fit in the node's metadata.
    pub(super) withheld: Arc<BTreeSet<String>>,
    /// The instances in the settings, for recognizing them when an edit changes their IDs.
    pub(super) configured: Arc<Configured>,
    /// The keys of the instances that are critical while they have no check, because the settings meant them to have
    /// one.
    with_skipped_checks: Arc<BTreeSet<String>>,
    /// The checks that the settings add to instances which clients register, by the instance's key.
    pub(super) external_checks: Arc<BTreeMap<String, Vec<Check>>>,
    /// The keys of the instances that may have changed since they were published. `None` stands for
    /// the node checks.
    unpublished: BTreeSet<Option<String>>,
    /// A random key for the digests that clients see. Without it, a digest could confirm a guess at a check's
    /// credentials.
    digest_key: RandomState,
    /// False if an embedding program can also register instances on the node directly. An instance that the registry
    /// lacks may then exist nevertheless.
    pub(super) has_all_instances: bool,
}

#[derive(Clone)]
pub(super) struct LocalInstance {
    pub(super) instance: Arc<ServiceInstance>,
    pub(super) origin: Origin,
    /// The reason for maintenance.
    pub(super) maintenance: Option<String>,
}

#[derive(Clone)]
pub(crate) struct LocalCheck {
    pub(super) definition: Arc<Check>,
    /// The key of its instance; `None` for a node check.
    pub(super) service: Option<String>,
    pub(super) origin: Origin,
    pub(super) status: Health,
    /// The latest output.
    pub(super) output: String,
    /// The first output in the current state, without its secrets. Only this is gossiped, since
    /// outputs may differ on every run.
    reason: String,
    /// The start of the current state, or the latest registration if that is later.
    since: Instant,
    /// Changes whenever the check or its instance is registered again. A failing check then runs again early.
    pub(super) registrations: u64,
    /// The end of the TTL, unless it has passed.
    pub(super) expires: Option<Instant>,
    /// Delays a change of `status` until enough results agree.
    damper: Damper,
}

/// The drain and the checks of a configured instance that gets a new key.
struct Moved {
    old_key: String,
    key: String,
    maintenance: Option<String>,
    checks: Vec<(String, LocalCheck)>,
}

/// The check output that a [`ServiceSet`] includes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Output {
    Latest,
    /// The latest output without its secrets.
    Masked,
    /// The first output in the current state, without its secrets. Such a set also omits the withheld instances.
    Gossiped,
}

impl State {
    pub(super) fn new(configured_tags: Tags) -> Self {
        State {
            tags: TagLayers::new(configured_tags),
            has_all_instances: true,
            ..State::default()
        }
    }

    /// Adds or replaces an instance. Its drain remains, and so do the states of the checks that exist already. With
    /// `keep_checks`, the checks that `definition` omits remain too.
    pub(super) fn register(
        &mut self,
        definition: &Definition,
        origin: Origin,
        keep_checks: bool,
    ) -> Result<(), RegistryError> {
        definition.instance.validate()?;
        Definition::validate_count(definition.checks.len())?;
        self.refuse_leased(&definition.instance.id)?;

        let key = definition.instance.id.to_ascii_lowercase();
        let instance = LocalInstance {
            instance: Arc::new(definition.instance.clone()),
            origin,
            maintenance: self
                .instances
                .get(&key)
                .and_then(|old| old.maintenance.clone()),
        };
        self.instances.insert(key.clone(), instance);
        self.stop_withholding(&key);

        let has_other_owner = |id: &str| {
            self.checks
                .get(id)
                .is_some_and(|other| !other.belongs_to(&key))
        };
        let mut defined_ids = free_check_ids(definition, has_other_owner)?;
        for (id, check) in definition.identified_checks() {
            self.insert_check(id, Some(&key), check, origin)?;
        }
        defined_ids.extend(self.add_external_checks(&key)?);

        for id in self.checks.ids_of(&key) {
            if !keep_checks && !defined_ids.contains(&id) {
                self.checks.remove(&id);
                continue;
            }
            self.checks.update(&id, |check| {
                check.restart();
                // A persistent instance makes its checks persistent. It would otherwise return from a reboot without
                // them.
                if (origin, check.origin) == (Origin::Persistent, Origin::Transient) {
                    check.origin = origin;
                }
            });
        }
        Ok(())
    }

    /// Fails for an instance that only the holder of a lock may change.
    pub(super) fn refuse_leased(&self, id: &str) -> Result<(), RegistryError> {
        let local = self.instances.get(&id.to_ascii_lowercase());
        let is_leased = local.is_some_and(|local| local.origin == Origin::Leased);
        (!is_leased).ok_or_else(|| RegistryError::Leased(id.to_owned()))
    }

    /// Adds the missing checks that the settings define for an external instance. Returns the IDs of all.
    fn add_external_checks(&mut self, key: &str) -> Result<Vec<String>, RegistryError> {
        let external = Arc::clone(&self.external_checks);
        let mut ids = Vec::new();
        for check in external.get(key).into_iter().flatten() {
            let id = standalone_id(check);
            if !self.checks.contains_key(&id) {
                self.put_check(id.clone(), Some(key), check, Origin::Settings)?;
            }
            ids.push(id);
        }
        Ok(ids)
    }

    /// Whether a client's check from an earlier run may be restored under `id`. The ID must be free, or belong to a
    /// check that the settings add to an external instance. The client's check replaces that one, as it did in that
    /// run.
    pub(super) fn may_restore_check(&self, id: &str) -> bool {
        let mut external = self.external_checks.values().flatten();
        self.checks.get(id).is_none_or(|present| {
            present.origin == Origin::Settings && external.any(|check| standalone_id(check) == id)
        })
    }

    /// Identifies the definitions of an instance and its checks, but not their health.
    pub(super) fn digest(&self, id: &str) -> Option<u64> {
        let key = id.to_ascii_lowercase();
        let local = self.instances.get(&key)?;
        let checks = self.checks.of(Some(&key)).into_iter();
        let checks = Vec::from_iter(checks.map(|(id, check)| (id, &check.definition.spec)));
        let json = serde_json::to_vec(&(&*local.instance, local.origin, checks)).ok()?;
        Some(self.digest_key.hash_one(json))
    }

    /// Removes an instance and its checks.
    pub(super) fn deregister(&mut self, id: &str) {
        let key = id.to_ascii_lowercase();
        self.instances.remove(&key);
        for id in self.checks.ids_of(&key) {
            self.checks.remove(&id);
        }
        self.stop_withholding(&key);
    }

    /// Makes the next publication include the instance with this key, or its removal.
    pub(super) fn stop_withholding(&mut self, key: &str) {
        if self.withheld.contains(key) {
            Arc::make_mut(&mut self.withheld).remove(key);
        }
        self.unpublished.insert(Some(key.to_owned()));
    }

    /// Whether this state adds to `before` a program that has registered through the library. Such a program registers
    /// again by itself if its registration is lost.
    pub(super) fn adds_program_to(&self, before: &State) -> bool {
        let mut changed = self.checks.changes_since(&before.checks);
        changed.any(|(id, old, _)| old.is_none() && id.starts_with(CheckState::PROGRAM_PREFIX))
    }

    /// Refuses growth beyond the budget. A restored state may exceed it already, so an edit that adds nothing passes.
    pub(super) fn check_budget(&self, before: &State) -> Result<(), ServiceError> {
        let count = self.checks.registered_bytes();
        if count <= DEFINITIONS_BYTES_MAX || count <= before.checks.registered_bytes() {
            return Ok(());
        }
        Err(ServiceError::Limit {
            what: "bytes of check definitions",
            count,
            limit: DEFINITIONS_BYTES_MAX,
        })
    }

    pub(super) fn put_check(
        &mut self,
        id: String,
        service: Option<&str>,
        check: &Check,
        origin: Origin,
    ) -> Result<(), RegistryError> {
        refuse_reserved(&id)?;
        self.insert_check(id, service, check, origin)
    }

    /// Like [`put_check`](Self::put_check), but the ID may be a reserved one.
    pub(super) fn insert_check(
        &mut self,
        id: String,
        service: Option<&str>,
        check: &Check,
        origin: Origin,
    ) -> Result<(), RegistryError> {
        if let Some(service) = service {
            // This fails if the instance is unknown.
            self.instance_mut(service)?;
        }

        // The check may move to another instance, so both the old and the new owner are published.
        if let Some(old) = self.checks.get(&id) {
            self.unpublished.insert(old.service.clone());
        }
        let old = self.checks.get(&id).cloned();
        let mut local = old.unwrap_or_else(|| LocalCheck::new(check, origin));
        local.service = service.map(str::to_ascii_lowercase);
        self.unpublished.insert(local.service.clone());

        local.origin = origin;
        if *local.definition != *check {
            if target_digest(&local.definition) != target_digest(check) {
                // The old status says nothing about the new target, so its first result applies at once.
                let has_initial_status = false;
                local.damper = Damper::new(has_initial_status);
            }
            local.definition = Arc::new(check.clone());
        }
        local.expires = expiry(check);
        local.restart();
        self.checks.insert(id, local);
        Ok(())
    }

    /// Removes a check. Removing a maintenance check ends the maintenance.
    pub(super) fn remove_check(&mut self, id: &str) {
        if let Some(check) = self.checks.get(id) {
            self.unpublished.insert(check.service.clone());
            self.checks.remove(id);
        } else if id == NODE_MAINTENANCE {
            self.set_node_maintenance(None);
        } else if let Some(service) = id.strip_prefix(SERVICE_MAINTENANCE)
            && let Ok(local) = self.instance_mut(service)
        {
            local.maintenance = None;
        }
    }

    pub(super) fn set_node_maintenance(&mut self, reason: Option<String>) {
        self.maintenance = reason;
        self.unpublished.insert(None);
    }

    /// Returns the instance for a change, and marks it as unpublished.
    pub(super) fn instance_mut(&mut self, id: &str) -> Result<&mut LocalInstance, RegistryError> {
        let key = id.to_ascii_lowercase();
        let found = self.instances.get_mut(&key);
        let local = found.ok_or_else(|| RegistryError::UnknownService(id.to_owned()))?;
        self.unpublished.insert(Some(key));
        Ok(local)
    }

    /// Records a result of the check `id`, and returns whether there is a change to gossip.
    pub(super) fn record(&mut self, id: &str, outcome: Outcome) -> bool {
        let recorded = self.checks.update(id, |check| {
            let changed = check.record(id, outcome);
            if changed {
                self.unpublished.insert(check.service.clone());
            }
            changed
        });
        recorded.unwrap_or(false)
    }

    /// Applies the differences between two versions of the settings, and restores the instances and
    /// checks that were removed over the API. Other changes made over the API are preserved.
    pub(super) fn configure(
        &mut self,
        old: &Definitions,
        new: &Definitions,
    ) -> Result<(), RegistryError> {
        // An instance that enters or leaves this set may gain or lose the critical check from `skipped_check`.
        let changed = &*self.with_skipped_checks ^ &new.with_skipped_checks;
        let changed = changed
            .into_iter()
            .filter(|key| self.instances.contains_key(key));
        self.unpublished.extend(changed.map(Some));
        self.with_skipped_checks = Arc::new(new.with_skipped_checks.clone());
        self.external_checks = Arc::new(new.external_checks());

        // An edit can give an instance another ID. Its drain and checks are taken off here, and put back at the end.
        let configured = Configured::of(new);
        let moved = self.detach(self.configured.moves_to(&configured));
        self.configured = Arc::new(configured);

        // The checks and instances that the settings no longer define are removed first.
        let owners = new.check_owners();
        for (id, check) in self.checks.clone().iter() {
            if check.origin == Origin::Settings && owners.get(id) != Some(&check.service) {
                self.remove_check(id);
            }
        }

        let old_services = old.services_by_key();
        let new_services = new.services_by_key();
        for key in old_services.keys() {
            let is_leased = self.refuse_leased(key).is_err();
            if !new_services.contains_key(key) && !is_leased {
                self.deregister(key);
            }
        }

        // An unchanged definition is left alone, unless a client has removed the instance or one of its checks.
        for definition in &new.services {
            let key = definition.instance.id.to_ascii_lowercase();
            let is_missing = self.instances.get(&key).is_none_or(|local| {
                let mut checks = definition.identified_checks();
                local.origin == Origin::Settings
                    && checks.any(|(id, _)| !self.checks.contains_key(&id))
            });
            if is_missing || old_services.get(&key) != Some(&definition) {
                // The checks that clients have added stay. The outdated ones from the settings are gone already.
                let keep_checks = true;
                self.register(definition, Origin::Settings, keep_checks)?;
            }
        }

        // The checks that are defined apart from their instance come last. Those of an absent external instance wait
        // until a client registers it.
        let old_checks = old
            .checks
            .iter()
            .map(|entry| (standalone_id(&entry.1), entry));
        let old_checks = BTreeMap::from_iter(old_checks);
        for entry @ (service, check) in &new.checks {
            let id = standalone_id(check);
            let key = service.as_deref().map(str::to_ascii_lowercase);
            let awaits_instance = key.is_some_and(|key| {
                new.external.contains_key(&key) && !self.instances.contains_key(&key)
            });
            let is_current = self.checks.contains_key(&id) && old_checks.get(&id) == Some(&entry);
            if !awaits_instance && !is_current {
                self.put_check(id, service.as_deref(), check, Origin::Settings)?;
            }
        }
        moved.into_iter().try_for_each(|moved| self.attach(moved))
    }

    /// Takes the drains and the checks off the configured instances that lose their keys.
    fn detach(&mut self, moves: Moves) -> Vec<Moved> {
        let mut moved = Vec::new();
        for (old_key, new_key) in moves {
            let local = self.instance_mut(&old_key).ok();
            let Some(local) = local.filter(|local| local.origin == Origin::Settings) else {
                continue;
            };
            let maintenance = local.maintenance.take();

            let checks = self.checks.of(Some(&old_key)).into_iter();
            let checks = Vec::from_iter(checks.map(|(id, check)| (id.clone(), check.clone())));
            for (id, _) in &checks {
                self.checks.remove(id);
            }
            // Without a new key, the instance has left the settings, and its drain and checks end.
            moved.extend(new_key.map(|key| Moved {
                old_key,
                key,
                maintenance,
                checks,
            }));
        }
        moved
    }

    /// Puts back what `detach` has taken. A configured check has been defined anew by now, so it only takes over the
    /// old state, and only if its target is the same.
    fn attach(&mut self, moved: Moved) -> Result<(), RegistryError> {
        let local = self.instance_mut(&moved.key)?;
        local.maintenance = moved.maintenance.or(local.maintenance.take());
        let instance = Arc::clone(&local.instance);

        for (id, old) in moved.checks {
            if old.origin == Origin::Settings {
                let id = moved_check_id(&id, &moved.old_key, &instance.id).unwrap_or(id);
                self.checks.update(&id, |new| {
                    if target_digest(&new.definition) == target_digest(&old.definition) {
                        new.resume(&id, old.status, old.output);
                    }
                });
            } else if !self.checks.contains_key(&id) {
                // A client's check moves as it is, unless the settings have taken its ID.
                let service = Some(moved.key.clone());
                self.checks.insert(id, LocalCheck { service, ..old });
            }
        }
        Ok(())
    }

    /// The next time at which [`expire`](Self::expire) has work.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.checks.deadlines().next().map(|(time, _)| *time)
    }

    /// Fails overdue TTL checks and removes instances that have been critical for too long. Returns
    /// whether anything was due.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        let due = self.checks.deadlines().take_while(|(time, _)| *time <= now);
        let due = Vec::from_iter(due.map(|(_, id)| id.clone()));

        let mut removed = BTreeSet::new();
        for id in &due {
            self.checks.update(id, |check| {
                if check.expires.take_if(|expires| *expires <= now).is_some() {
                    check.set(id, Health::Critical, CheckState::TTL_EXPIRED.into());
                    self.unpublished.insert(check.service.clone());
                }
                if check.deregisters().is_some_and(|deadline| deadline <= now) {
                    removed.extend(check.service.clone());
                }
            });
        }

        for instance in &removed {
            tracing::warn!(
                instance,
                "deregistered a service instance that stayed critical"
            );
            self.deregister(instance);
        }
        !due.is_empty()
    }

    /// The changes that bring the node's metadata up to date, removals first.
    pub(super) fn unpublished_changes(&self) -> Vec<ServiceChange> {
        let mut changes = Vec::new();
        let mut present = Vec::new();
        for key in self.unpublished.iter().flatten() {
            match self.instances.get(key) {
                Some(local) if !self.withheld.contains(key) => {
                    present.push(self.describe(key, local, Output::Gossiped));
                }
                _ => changes.push(ServiceChange::Remove(key.clone())),
            }
        }

        changes.extend(present.into_iter().map(ServiceChange::Put));
        if self.unpublished.contains(&None) {
            changes.push(ServiceChange::NodeChecks(
                self.node_checks(Output::Gossiped),
            ));
        }
        changes
    }

    pub(super) fn mark_published(&mut self) {
        self.unpublished.clear();
    }

    pub(super) fn service_set(&self, output: Output) -> ServiceSet {
        let instances = self.instances.iter();
        let instances = instances
            .filter(|(key, _)| output != Output::Gossiped || !self.withheld.contains(*key))
            .map(|(key, local)| self.describe(key, local, output));
        ServiceSet::new(Vec::from_iter(instances), self.node_checks(output))
    }

    /// Returns an instance with its checks.
    fn describe(&self, key: &str, local: &LocalInstance, output: Output) -> ServiceInstance {
        let mut instance = ServiceInstance::clone(&local.instance);
        if let Some(reason) = &local.maintenance {
            let id = format!("{SERVICE_MAINTENANCE}{}", instance.id);
            instance
                .checks
                .push(maintenance_check(id, "Service", reason));
        }

        for (id, check) in self.checks.of(Some(key)) {
            let name = format!("Service '{}' check", instance.name);
            instance.checks.push(check.describe(id, name, output));
        }

        if instance.checks.is_empty() && self.with_skipped_checks.contains(key) {
            instance.checks.push(skipped_check(&instance.id));
        }
        instance
    }

    fn node_checks(&self, output: Output) -> Vec<member::Check> {
        let drain = self.maintenance.iter();
        let drain = drain.map(|reason| maintenance_check(NODE_MAINTENANCE.into(), "Node", reason));
        let checks = self.checks.of(None).into_iter();
        let checks = checks.map(|(id, check)| check.describe(id, id.clone(), output));
        drain.chain(checks).collect()
    }
}

impl Definitions {
    /// Checks that the definitions are consistent and fit in a member's metadata along with `tags`.
    pub(crate) fn validate(&self, tags: &Tags) -> Result<(), RegistryError> {
        let mut state = State::default();
        // The checks of an external instance are added only once it exists. A placeholder for each makes an invalid
        // check fail here, instead of failing a client's registration.
        for id in self.external.keys() {
            let mut placeholder = ServiceInstance::new("external", 1);
            placeholder.id.clone_from(id);
            let keep_checks = true;
            state.register(&placeholder.into(), Origin::Transient, keep_checks)?;
        }

        state.configure(&Definitions::default(), self)?;
        member::initial_metadata(tags, &state.service_set(Output::Gossiped))?;
        Ok(())
    }
}

impl LocalCheck {
    fn new(check: &Check, origin: Origin) -> Self {
        LocalCheck {
            definition: Arc::new(check.clone()),
            service: None,
            origin,
            status: check.initial,
            output: String::new(),
            reason: String::new(),
            since: Instant::now(),
            registrations: 0,
            expires: expiry(check),
            damper: Damper::new(check.spec.status.is_some()),
        }
    }

    /// Counts a new registration, which restarts the time until deregistration.
    fn restart(&mut self) {
        self.since = Instant::now();
        self.registrations += 1;
    }

    fn belongs_to(&self, key: &str) -> bool {
        self.service.as_deref() == Some(key)
    }

    pub(super) fn is_ttl(&self) -> bool {
        matches!(self.definition.kind, Kind::Ttl(_))
    }

    /// Records a run or a TTL report, and returns whether there is a change to gossip. A report
    /// is the service's own decision, so it is not damped.
    fn record(&mut self, id: &str, outcome: Outcome) -> bool {
        self.expires = expiry(&self.definition);
        let counts = (self.definition.rise, self.definition.fall);
        // A result that the damper holds back changes neither the status nor the output.
        let applies = self.is_ttl()
            || self
                .damper
                .next(self.status, outcome.status, counts, Instant::now())
                == outcome.status;
        applies && self.set(id, outcome.status, outcome.output)
    }

    /// Continues in the state of an earlier process. A TTL starts anew, because the service could
    /// not report in between.
    pub(super) fn resume(&mut self, id: &str, status: Health, output: String) {
        self.expires = expiry(&self.definition);
        let has_initial_status = true;
        self.damper = Damper::new(has_initial_status);
        self.set(id, status, output);
    }

    /// Makes a periodic check critical until its first result, whatever its initial status.
    pub(super) fn await_first_result(&mut self) {
        if !self.is_ttl() {
            self.status = Health::Critical;
            let has_initial_status = false;
            self.damper = Damper::new(has_initial_status);
        }
    }

    /// Sets the state, and returns whether there is a change to gossip.
    pub(super) fn set(&mut self, id: &str, status: Health, output: String) -> bool {
        // A check that began as critical has no reason yet, so its first failure is news too.
        let is_first_reason =
            status != Health::Passing && self.reason.is_empty() && !output.is_empty();
        let changed = status != self.status || is_first_reason;
        if status != self.status {
            self.since = Instant::now();
        }
        if changed {
            self.reason = self.definition.public_output(&output);
            let output = &self.reason;
            match status {
                Health::Passing => tracing::info!(check = id, "health check is passing"),
                _ => tracing::warn!(check = id, %status, output, "health check is failing"),
            }
        }
        (self.status, self.output) = (status, output);
        changed
    }

    /// The time at which this check removes its instance.
    fn deregisters(&self) -> Option<Instant> {
        let delay = self.definition.deregister_after?;
        (self.status == Health::Critical && self.service.is_some()).then(|| self.since + delay)
    }

    fn describe(&self, id: &str, default_name: String, output: Output) -> member::Check {
        let spec = &self.definition.spec;
        member::Check {
            id: id.to_owned(),
            name: spec.name.clone().unwrap_or(default_name),
            kind: self.definition.kind.name().into(),
            notes: spec.notes.clone().unwrap_or_default(),
            status: self.status,
            output: match output {
                Output::Latest => self.output.clone(),
                Output::Masked => self.definition.public_output(&self.output),
                Output::Gossiped => self.reason.clone(),
            },
        }
    }
}

/// The IDs of the checks of `definition`. Fails if one is taken, repeated or reserved.
pub(crate) fn free_check_ids(
    definition: &Definition,
    is_taken: impl Fn(&str) -> bool,
) -> Result<BTreeSet<String>, RegistryError> {
    let mut ids = BTreeSet::new();
    for (id, _) in definition.identified_checks() {
        if is_taken(&id) || ids.contains(&id) {
            return Err(RegistryError::DuplicateCheck(id));
        }
        refuse_reserved(&id)?;
        ids.insert(id);
    }
    Ok(ids)
}

/// Fails for the IDs that the agent gives to its own checks.
pub(crate) fn refuse_reserved(id: &str) -> Result<(), RegistryError> {
    let is_reserved = id == NODE_MAINTENANCE
        || id.starts_with(SERVICE_MAINTENANCE)
        || id.starts_with(Lease::CHECK_PREFIX);
    (!is_reserved).ok_or_else(|| RegistryError::ReservedCheck(id.to_owned()))
}

/// Identifies the kind and target of a check. Results count only for the target that gave them.
pub(super) fn target_digest(check: &Check) -> Sum {
    let spec = &check.spec;
    let target = serde_json::json!([
        [spec.http, spec.method, spec.headers, spec.body],
        [spec.tcp, spec.grpc, spec.command],
        [spec.grpc_use_tls, spec.tls_server_name],
    ]);
    digest::sum(&[target.to_string().as_bytes()])
}

/// The end of a TTL that starts now.
fn expiry(check: &Check) -> Option<Instant> {
    match check.kind {
        Kind::Ttl(ttl) => Some(Instant::now() + ttl),
        Kind::Periodic { .. } => None,
    }
}

/// The ID and name are those that Consul's clients look for.
fn maintenance_check(id: String, scope: &str, reason: &str) -> member::Check {
    member::Check {
        id,
        name: format!("{scope} Maintenance Mode"),
        kind: member::Check::DRAIN_KIND.into(),
        notes: reason.to_owned(),
        status: Health::Critical,
        output: String::new(),
    }
}

/// Stands in for the checks of an instance, if all of them are unusable.
fn skipped_check(instance: &str) -> member::Check {
    member::Check {
        id: format!("_skipped_checks:{instance}"),
        name: "Skipped checks".into(),
        kind: "skipped".into(),
        notes: "no check of this instance is usable; run `rumord doctor` on its host".into(),
        status: Health::Critical,
        output: String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn definitions(services: &[(&str, u16)]) -> Definitions {
        let services = services
            .iter()
            .map(|&(name, port)| ServiceInstance::new(name, port).into());
        Definitions {
            services: services.collect(),
            ..Definitions::default()
        }
    }

    #[test]
    fn a_reload_changes_only_the_services_that_differ() {
        let old = definitions(&[("a", 1), ("b", 2), ("c", 3)]);
        let mut state = State::default();
        state.configure(&Definitions::default(), &old).unwrap();
        for over_api in definitions(&[("a", 7), ("x", 8)]).services {
            state.register(&over_api, Origin::Transient, true).unwrap();
        }
        state
            .configure(&old, &definitions(&[("a", 1), ("b", 9), ("d", 4)]))
            .unwrap();
        let ports: Vec<_> = state
            .instances
            .iter()
            .map(|(id, local)| (id.as_str(), local.instance.port))
            .collect();
        assert_eq!(ports, [("a", 7), ("b", 9), ("d", 4), ("x", 8)]);
    }
}
