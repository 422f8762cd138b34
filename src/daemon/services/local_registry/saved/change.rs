//! The differences between two states of the registry, as far as they are saved.
//!
//! An entry's `Origin` says how long it lasts. Persistent entries outlast a reboot, and transient ones do not. The
//! definitions from the settings are read from there again, and leased ones end with their client's lock, so neither
//! are saved.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{Report, Saved, SavedCheck, Shared};
use crate::daemon::services::local_registry::state::tags::{Overrides, TagLayers};
use crate::daemon::services::local_registry::state::window::Window;
use crate::daemon::services::local_registry::state::{LocalCheck, LocalInstance, Origin, State};
use crate::member::ServiceInstance;
use crate::util::sorted::differing;

/// The origins of the instances and checks that are saved.
const ORIGINS: [Origin; 2] = [Origin::Persistent, Origin::Transient];

/// The new value of one entry of [`Saved`]. `None` removes the entry.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Change {
    /// An instance, by lower-case ID.
    Instance(Origin, String, Option<Shared<ServiceInstance>>),
    Check(Origin, String, Option<SavedCheck>),
    /// The state of a TTL check.
    Report(String, Option<Report>),
    /// The reason for the maintenance of an instance.
    Drain(String, Option<String>),
    /// The reason for the maintenance of the whole node.
    NodeDrain(Option<String>),
    /// Overrides a configured tag with a value. Here `None` does not remove the entry, but hides the tag. With
    /// [`Origin::Settings`], it records the configured value that the other origins override, so that the next start
    /// can end the override if the settings have changed.
    Override(Origin, String, Option<String>),
    /// Removes such an entry.
    NoOverride(Origin, String),
    /// The member's maintenance window.
    Window(Option<Window>),
    /// The host's boot id. Only 0.10.0 has written this, but its logs must stay readable.
    Boot(Option<String>),
    /// Replaces all entries. It is logged while `services.json` cannot be rewritten.
    Everything(Box<Saved>),
}

impl Change {
    /// The changes that lead from `old` to `new`. It takes time only for the entries that the two states do not share.
    pub(crate) fn between(old: &State, new: &State) -> Vec<Change> {
        let mut changes = Vec::new();
        for (key, old, new) in new.instances.changes_since(&old.instances) {
            compare_instances(key, [old, new], &mut changes);
        }
        for (id, old, new) in new.checks.changes_since(&old.checks) {
            compare_checks(id, [old, new], &mut changes);
        }
        if !new.tags.is_copy_of(&old.tags) {
            compare_tags(&old.tags, &new.tags, &mut changes);
        }

        if old.maintenance != new.maintenance {
            changes.push(Change::NodeDrain(new.maintenance.clone()));
        }
        if old.window != new.window {
            changes.push(Change::Window(new.window.clone()));
        }
        changes
    }

    /// Whether it concerns the registrations, drains and tags that outlast a reboot.
    pub(crate) fn is_persistent(&self) -> bool {
        match self {
            Change::Instance(origin, ..)
            | Change::Check(origin, ..)
            | Change::Override(origin, ..)
            | Change::NoOverride(origin, _) => *origin == Origin::Persistent,
            Change::Drain(..) | Change::NodeDrain(_) | Change::Everything(_) => true,
            Change::Report(..) | Change::Window(_) | Change::Boot(_) => false,
        }
    }

    pub(crate) fn is_report(&self) -> bool {
        matches!(self, Change::Report(..))
    }

    pub(super) fn apply(self, saved: &mut Saved) {
        match self {
            Change::Instance(Origin::Persistent, key, new) => set(&mut saved.instances.0, key, new),
            Change::Instance(_, key, new) => set(&mut saved.transient.instances.0, key, new),
            Change::Check(Origin::Persistent, id, new) => set(&mut saved.checks, id, new),
            Change::Check(_, id, new) => set(&mut saved.transient.checks, id, new),
            Change::Report(id, report) => set(&mut saved.reports, id, report),
            Change::Drain(key, reason) => set(&mut saved.service_maintenance, key, reason),
            Change::NodeDrain(reason) => saved.node_maintenance = reason,
            Change::Override(origin, key, value) => set(overrides(saved, origin), key, Some(value)),
            Change::NoOverride(origin, key) => set(overrides(saved, origin), key, None),
            Change::Window(window) => saved.transient.window = window,
            Change::Boot(boot) => saved.transient.boot = boot,
            Change::Everything(everything) => *saved = *everything,
        }
    }
}

/// Each origin is saved in a map of its own, so a change of origin is a removal and an addition.
fn compare_instances(key: &str, pair: [Option<&LocalInstance>; 2], changes: &mut Vec<Change>) {
    for origin in ORIGINS {
        let [old, new] = pair.map(|local| {
            let local = local.filter(|local| local.origin == origin)?;
            Some(Shared(Arc::clone(&local.instance)))
        });
        if old != new {
            changes.push(Change::Instance(origin, key.to_owned(), new));
        }
    }

    // The drain of a configured instance is saved too, although the instance is not.
    let [old, new] = pair.map(|local| {
        let local = local.filter(|local| local.origin != Origin::Leased)?;
        local.maintenance.as_ref()
    });
    if old != new {
        changes.push(Change::Drain(key.to_owned(), new.cloned()));
    }
}

fn compare_checks(id: &str, pair: [Option<&LocalCheck>; 2], changes: &mut Vec<Change>) {
    for origin in ORIGINS {
        let [old, new] = pair.map(|local| {
            let local = local.filter(|local| local.origin == origin)?;
            Some(SavedCheck {
                service: local.service.clone(),
                check: Shared(Arc::clone(&local.definition)),
            })
        });
        if old != new {
            changes.push(Change::Check(origin, id.to_owned(), new));
        }
    }

    // The state of a TTL check is saved, because only its client could tell it again.
    let [old, new] = pair.map(|local| {
        let local = local.filter(|local| local.is_ttl() && local.origin != Origin::Leased)?;
        Some(Report {
            status: local.status,
            output: local.output.clone(),
            expires: local
                .expires
                .map(|time| SystemTime::now() + (time - Instant::now())),
            deadline: local.expires,
        })
    });
    if old != new {
        changes.push(Change::Report(id.to_owned(), new));
    }
}

fn compare_tags(old: &TagLayers, new: &TagLayers, changes: &mut Vec<Change>) {
    let mut compare = |origin: Origin, old: &Overrides, new: &Overrides| {
        changes.extend(differing(old, new).map(|(key, value)| match value {
            Some(value) => Change::Override(origin, key.clone(), value.clone()),
            None => Change::NoOverride(origin, key.clone()),
        }));
    };
    compare(Origin::Persistent, &old.persistent, &new.persistent);
    compare(Origin::Transient, &old.transient, &new.transient);
    compare(Origin::Settings, &old.overridden(), &new.overridden());
}

fn overrides(saved: &mut Saved, origin: Origin) -> &mut Overrides {
    match origin {
        Origin::Settings => &mut saved.overridden_tags,
        Origin::Transient | Origin::Leased => &mut saved.transient.tags,
        Origin::Persistent => &mut saved.tags,
    }
}

fn set<T>(map: &mut BTreeMap<String, T>, key: String, value: Option<T>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}
