//! The contents of `services.json`, and the rules for restoring them.
//!
//! *Persistent* state lasts until it is removed. *Transient* state ends with a leave or a reboot.
//! `docs/reference/restarts.md` lists what survives each kind of stop. A restart that the agent has announced to its
//! peers keeps everything even if the boot id changes, because a pod may have moved to another host.
//!
//! The services may have stopped together with the agent: if a signal stopped it, or if process 1 has changed, as in a
//! restarted container. Nobody would then remove what those programs had set. In that case the agent restores only the
//! transient state that corrects itself. That is the instances that have a check, with their checks, which fail if the
//! service is gone, and the maintenance window, which ends by itself.
//!
//! The settings replace a saved instance with the same ID. Its saved checks remain if the address and port stay the
//! same, because they may be all that keeps traffic from a dead server. Otherwise they describe another server, and end.
//!
//! After an announced restart, a check *resumes* its last status. Changing that takes the usual number of successes or
//! failures in a row (`rise` and `fall`), counted from its first new result. A periodic check whose target has changed
//! starts critical instead.
//!
//! The TTL checks of configured instances are restored like those of transient ones. Their other checks start with the
//! configured `status`, unless a restart was announced. The agent recognizes a reboot by the host's boot id. If it
//! cannot read one, every crash counts as a reboot.
//!
//! The *key* of an instance is its ID in lower case. A *configured* instance comes from the settings. A *drain* is the
//! maintenance of an instance.

pub(super) mod change;
pub(super) mod files;
mod guard;
mod legacy;
mod overflow;
mod reserve;
pub(super) mod restore;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::time::Instant;

use self::change::Change;
use super::definition::Definition;
use super::state::succession::{Configured, default_id_suffix, moved_check_id};
use super::state::tags::Overrides;
use super::state::window::Window;
use super::state::{Departure, LocalCheck, Origin, State, target_digest};
use crate::daemon::services::checks::Check;
use crate::member::{Health, ServiceInstance};
use crate::store::digest::Sum;

pub(crate) const FILE_NAME: &str = "services.json";
/// The time for which an announced restart counts. No member waits longer for one.
const RESTART_AGE_MAX: Duration = Duration::from_secs(60);

/// The contents of the file. The instances, checks and tags at this level are the persistent ones.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Saved {
    /// The time of the write. It gives each version of the file its own digest, by which the log of later changes names
    /// the version that it amends.
    pub(super) written: Option<SystemTime>,
    instances: Instances,
    checks: BTreeMap<String, SavedCheck>,
    pub(super) reports: Reports,
    /// The reason for each drain, by the key of its instance.
    service_maintenance: BTreeMap<String, String>,
    node_maintenance: Option<String>,
    /// The instances in the settings, to which drains and checks may refer.
    #[serde(skip_serializing_if = "Configured::is_empty")]
    configured: Configured,
    tags: Overrides,
    /// The configured values that persistent and transient tags override. An override ends if its tag has another
    /// configured value at the next start.
    overridden_tags: Overrides,
    pub(super) transient: Transient,
}

/// The state that a stop can end.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Transient {
    /// The host's boot id. This and the next two fields stay unset if there is nothing to restore.
    boot: Option<String>,
    /// The start time of process 1.
    init_started: Option<u64>,
    /// Whether the agent had got a signal to stop.
    is_terminated: bool,
    instances: Instances,
    pub(super) checks: BTreeMap<String, SavedCheck>,
    tags: Overrides,
    pub(super) window: Option<Window>,
    pub(super) restart: Option<Restart>,
}

/// Instances by lower-case ID. The file has them as a list.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(
    from = "Vec<Shared<ServiceInstance>>",
    into = "Vec<Shared<ServiceInstance>>"
)]
struct Instances(BTreeMap<String, Shared<ServiceInstance>>);

impl Instances {
    fn insert(&mut self, instance: Shared<ServiceInstance>) {
        self.0.insert(instance.0.id.to_ascii_lowercase(), instance);
    }

    /// Whether `state` has the instance with this key at another address or port.
    fn is_moved_in(&self, state: &State, key: &str) -> bool {
        let both = self.0.get(key).zip(state.instances.get(key));
        both.is_some_and(|(Shared(saved), local)| {
            (&saved.address, saved.port) != (&local.instance.address, local.instance.port)
        })
    }
}

impl From<Vec<Shared<ServiceInstance>>> for Instances {
    fn from(list: Vec<Shared<ServiceInstance>>) -> Self {
        let mut instances = Instances::default();
        for instance in list {
            instances.insert(instance);
        }
        instances
    }
}

impl From<Instances> for Vec<Shared<ServiceInstance>> {
    fn from(instances: Instances) -> Self {
        instances.0.into_values().collect()
    }
}

/// An announced restart.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Restart {
    pub(super) at: SystemTime,
    /// The states of all checks, by ID.
    pub(super) results: BTreeMap<String, CheckResult>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct CheckResult {
    /// The digest of the target that `status` describes.
    pub(super) target: Sum,
    pub(super) status: Health,
    pub(super) output: String,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct SavedCheck {
    pub(super) service: Option<String>,
    pub(super) check: Shared<Check>,
}

/// A definition that is shared with the [`State`], which makes it cheap to copy and compare.
#[derive(Clone)]
pub(crate) struct Shared<T>(Arc<T>);

impl<T: PartialEq> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}

impl<T: Serialize> Serialize for Shared<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        T::serialize(&self.0, serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Shared<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(|value| Shared(Arc::new(value)))
    }
}

/// TTL states by check ID.
pub(super) type Reports = BTreeMap<String, Report>;

/// The state of a TTL check.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Report {
    status: Health,
    output: String,
    /// `None` once the TTL has passed.
    expires: Option<SystemTime>,
    /// The time that `expires` was converted from. Reports are compared by this, because each conversion gives a
    /// slightly different result.
    #[serde(skip)]
    deadline: Option<Instant>,
}

impl PartialEq for Report {
    fn eq(&self, other: &Self) -> bool {
        (self.status, &self.output, self.deadline) == (other.status, &other.output, other.deadline)
    }
}

impl Saved {
    pub(super) fn of(state: &State) -> Self {
        let mut saved = Saved {
            configured: Configured::clone(&state.configured),
            ..Saved::default()
        };
        for change in Change::between(&State::default(), state) {
            change.apply(&mut saved);
        }

        match state.departure {
            Some(Departure::Leave) => saved.transient = Transient::default(),
            Some(Departure::Restart(at)) => saved.transient.restart = Some(Restart::of(state, at)),
            Some(Departure::Stop) | None => {}
        }
        // An empty state stays empty, so that an agent with nothing to save writes nothing.
        if saved != Saved::default() {
            saved.transient.boot.clone_from(&state.boot);
            saved.transient.init_started = state.init_started;
            saved.transient.is_terminated = state.is_terminated;
        }
        saved
    }

    /// Whether the two are equal apart from the times of their writes.
    fn has_same_state(&self, other: &Saved) -> bool {
        let other = Saved {
            written: self.written,
            ..other.clone()
        };
        *self == other
    }

    /// An edit of the settings can give a configured instance another ID. This moves its saved drain, its checks and
    /// their states to the key that it has in `state`.
    fn follow_moves(&mut self, state: &State) {
        // This maps an old key to the new one, or to `None` if its instance is gone. Other keys stay as they are.
        let mut moves = self.configured.moves_to(&state.configured);
        // What is saved under the key of a client's instance belongs to that instance.
        moves.retain(|key, _| {
            !self.instances.0.contains_key(key) && !self.transient.instances.0.contains_key(key)
        });
        let new_key = |key: String| moves.get(&key).cloned().unwrap_or(Some(key));

        rename(&mut self.service_maintenance, new_key);

        for checks in [&mut self.checks, &mut self.transient.checks] {
            checks.retain(|_, check| {
                let Some(key) = check.service.take() else {
                    return true;
                };
                check.service = new_key(key);
                check.service.is_some()
            });
        }

        // A check's default ID, `service:ID[:N]`, contains the ID of its instance, and so moves with it.
        let new_id = |id: String| {
            let owner = moves
                .iter()
                .find(|(key, _)| default_id_suffix(&id, key).is_some());
            let Some((old_key, new_key)) = owner else {
                return Some(id);
            };
            // The state of a check is dropped if its instance is gone.
            let successor = state.instances.get(new_key.as_ref()?)?;
            moved_check_id(&id, old_key, &successor.instance.id)
        };
        rename(&mut self.reports, new_id);
        if let Some(restart) = &mut self.transient.restart {
            rename(&mut restart.results, new_id);
        }
    }

    /// Whether the last run has announced a restart that still counts.
    pub(super) fn awaits_restart(&self) -> bool {
        let restart = self.transient.restart.as_ref();
        restart.is_some_and(Restart::is_recent)
    }

    /// Drops the transient state that the last stop has ended, given the `state` of this start.
    fn end_transient(&mut self, state: &State) {
        if self.awaits_restart() {
            return;
        }
        let transient = &mut self.transient;
        transient.restart = None;

        let is_same_boot = state.boot.is_some() && state.boot == transient.boot;
        let init_starts = transient.init_started.zip(state.init_started);
        if !is_same_boot {
            if transient.boot.is_some() && !transient.is_empty() {
                tracing::info!(
                    "a reboot has ended the instances, tags and maintenance window that were not persistent"
                );
            }
            *transient = Transient::default();
        } else if transient.is_terminated || init_starts.is_some_and(|(old, new)| old != new) {
            self.end_unchecked(state);
        }
    }

    /// Drops the transient state that does not correct itself.
    fn end_unchecked(&mut self, state: &State) {
        let transient = &mut self.transient;
        let size = |part: &Transient| part.instances.0.len() + part.checks.len() + part.tags.len();
        let size_before = size(transient);

        transient.tags.clear();
        transient.checks.retain(|_, check| check.service.is_some());
        let checks = self.checks.values().chain(transient.checks.values());
        let checked = BTreeSet::from_iter(checks.filter_map(|check| check.service.as_ref()));
        let instances = &mut transient.instances.0;
        // `external_checks` are those that the settings define for instances that clients register.
        instances.retain(|key, _| checked.contains(key) || state.external_checks.contains_key(key));

        if size(transient) < size_before {
            tracing::info!(
                "the last stop has ended the tags, node checks and unchecked instances that were not persistent"
            );
        }
    }

    /// Adds the saved entries to `state`. The settings take precedence for the IDs that they define.
    pub(super) fn restore(mut self, state: &mut State) {
        self.end_transient(state);
        self.follow_moves(state);
        let mut transient = self.transient;

        // The checks of an instance that the settings now put at another address or port describe another server.
        let saved = [&self.instances, &transient.instances];
        let is_moved = |key: &String| saved.iter().any(|saved| saved.is_moved_in(state, key));
        for checks in [&mut self.checks, &mut transient.checks] {
            checks.retain(|_, check| !check.service.as_ref().is_some_and(is_moved));
        }

        // All instances are restored before any check, because a check may belong to an instance of another origin.
        restore_instances(state, self.instances, Origin::Persistent);
        restore_instances(state, transient.instances, Origin::Transient);
        restore_checks(state, self.checks, Origin::Persistent);
        restore_checks(state, transient.checks, Origin::Transient);
        restore_reports(state, self.reports);
        if let Some(restart) = transient.restart {
            restart.resume(state);
        }

        for (key, reason) in self.service_maintenance {
            if let Ok(local) = state.instance_mut(&key) {
                local.maintenance = Some(reason);
            }
        }
        state.maintenance = self.node_maintenance;
        state.window = transient.window;

        state.tags.persistent = Arc::new(self.tags);
        state.tags.transient = Arc::new(transient.tags);
        state.tags.end_outdated(&self.overridden_tags);
        state.expire(Instant::now());
    }
}

impl Transient {
    fn is_empty(&self) -> bool {
        self.instances.0.is_empty()
            && self.checks.is_empty()
            && self.tags.is_empty()
            && self.window.is_none()
            && self.restart.is_none()
    }
}

impl Restart {
    fn of(state: &State, at: SystemTime) -> Self {
        let results = state.checks.iter().map(|(id, local)| {
            let result = CheckResult {
                target: target_digest(&local.definition),
                status: local.status,
                output: local.output.clone(),
            };
            (id.clone(), result)
        });
        Restart {
            at,
            results: results.collect(),
        }
    }

    fn is_recent(&self) -> bool {
        // The clock may have been set back, so a time in the near future counts as recent too.
        let age = self.at.elapsed().unwrap_or_else(|ahead| ahead.duration());
        age <= RESTART_AGE_MAX
    }

    fn resume(self, state: &mut State) {
        for (id, result) in self.results {
            state.checks.update(&id, |check| {
                if result.target == target_digest(&check.definition) {
                    check.resume(&id, result.status, result.output);
                } else {
                    check.await_first_result();
                }
            });
        }
    }
}

/// Replaces the keys of `map`, and drops the entries that get none.
fn rename<T>(map: &mut BTreeMap<String, T>, new_key: impl Fn(String) -> Option<String>) {
    let entries = std::mem::take(map).into_iter();
    map.extend(entries.filter_map(|(key, value)| Some((new_key(key)?, value))));
}

fn restore_instances(state: &mut State, instances: Instances, origin: Origin) {
    for Shared(instance) in instances.0.into_values() {
        let instance = Arc::unwrap_or_clone(instance);
        let is_id_free = state.instance_mut(&instance.id).is_err();
        let keep_checks = true;
        if is_id_free
            && let Err(error) = state.register(&Definition::from(instance), origin, keep_checks)
        {
            tracing::warn!(%error, "skipped a saved service instance");
        }
    }
}

fn restore_checks(state: &mut State, checks: BTreeMap<String, SavedCheck>, origin: Origin) {
    for (id, SavedCheck { service, check }) in checks {
        if !state.may_restore_check(&id) {
            continue;
        }
        if let Err(error) = state.insert_check(id.clone(), service.as_deref(), &check.0, origin) {
            tracing::warn!(%error, "skipped a saved health check");
        } else {
            // The initial status applied to the registration, and may be long out of date.
            state.checks.update(&id, LocalCheck::await_first_result);
        }
    }
}

fn restore_reports(state: &mut State, reports: Reports) {
    let now = Instant::now();
    for (id, report) in reports {
        state.checks.update(&id, |check| {
            // A TTL check has just been added with a whole TTL ahead of it. Other checks have no expiry.
            let Some(full_ttl_end) = check.expires else {
                return;
            };
            let left = report
                .expires
                .and_then(|time| time.duration_since(SystemTime::now()).ok());
            // No more than a full TTL may be left, even if the wall clock has been set back.
            check.expires = Some(now + left.unwrap_or_default().min(full_ttl_end - now));
            check.set(&id, report.status, report.output);
        });
    }
}
