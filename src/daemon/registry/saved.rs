//! The contents of `services.json`, and the rules for restoring them.
//!
//! `docs/reference/restarts.md` lists what survives each kind of stop. An announced restart needs no boot id, because
//! a pod may have moved.
//!
//! The `rise` and `fall` counts of a resumed check apply from its first new result. A periodic check with a new
//! target starts critical.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::time::Instant;

use super::definition::Definition;
use super::state::{Departure, Origin, State, target_digest};
use super::tags::Overrides;
use super::window::Window;
use crate::daemon::checks::Check;
use crate::daemon::digest::Sum;
use crate::member::{Health, ServiceInstance};

pub(crate) const FILE_NAME: &str = "services.json";
/// The time for which an announced restart counts. No member waits longer for one.
const RESTART_AGE_MAX: Duration = Duration::from_secs(60);

/// The contents of the file. The instances, checks and tags at this level are the persistent ones.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Saved {
    /// The time of the write, which gives each version of the file its own digest.
    pub(super) written: Option<SystemTime>,
    /// The [`DataDir::older_run`](super::DataDir::older_run) of the run that wrote this.
    pub(super) older_run: Option<u64>,
    instances: Vec<Shared<ServiceInstance>>,
    checks: BTreeMap<String, SavedCheck>,
    pub(super) reports: Reports,
    service_maintenance: BTreeMap<String, String>,
    node_maintenance: Option<String>,
    tags: Overrides,
    /// The configured values that persistent and transient tags override.
    overridden_tags: Overrides,
    pub(super) transient: Transient,
}

/// The state that a leave or a reboot ends.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Transient {
    /// The host's boot id. It is omitted if there is nothing to restore.
    boot: Option<String>,
    pub(super) instances: Vec<Shared<ServiceInstance>>,
    pub(super) checks: BTreeMap<String, SavedCheck>,
    tags: Overrides,
    pub(super) window: Option<Window>,
    pub(super) restart: Option<Restart>,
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
pub(super) struct SavedCheck {
    pub(super) service: Option<String>,
    pub(super) check: Shared<Check>,
}

/// A definition that is shared with the [`State`], which makes it cheap to copy and compare.
#[derive(Clone)]
pub(super) struct Shared<T>(Arc<T>);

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
pub(super) struct Report {
    status: Health,
    output: String,
    /// `None` once the TTL has passed.
    expires: Option<SystemTime>,
    /// The time that `expires` was converted from. Each conversion gives a slightly different result.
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
        let drains = state.instances.iter();
        let drains =
            drains.filter_map(|(key, local)| Some((key.clone(), local.maintenance.clone()?)));
        Saved {
            written: None,
            older_run: None,
            instances: instances_of(state, Origin::Persistent),
            checks: checks_of(state, Origin::Persistent),
            reports: reports_of(state),
            service_maintenance: drains.collect(),
            node_maintenance: state.maintenance.clone(),
            tags: state.tags.persistent.clone(),
            overridden_tags: state.tags.overridden(),
            transient: Transient::of(state),
        }
    }

    /// Whether the two are equal in the registrations, drains and tags that outlast a reboot.
    pub(super) fn has_same_persistent_state(&self, other: &Saved) -> bool {
        self.instances == other.instances
            && self.checks == other.checks
            && self.service_maintenance == other.service_maintenance
            && self.node_maintenance == other.node_maintenance
            && self.tags == other.tags
    }

    /// Whether the two are equal apart from their TTL states.
    pub(super) fn has_same_registrations(&self, other: &Saved) -> bool {
        self.has_same_persistent_state(other)
            && self.overridden_tags == other.overridden_tags
            && self.transient == other.transient
    }

    /// The TTL states that differ from those of `base`, or `None` if anything else differs.
    pub(super) fn reports_since(&self, base: &Saved) -> Option<Reports> {
        if !self.has_same_registrations(base) || !self.reports.keys().eq(base.reports.keys()) {
            return None;
        }
        let pairs = self.reports.iter().zip(base.reports.values());
        let changed = pairs.filter(|((_, new), old)| new != old);
        Some(
            changed
                .map(|((id, new), _)| (id.clone(), new.clone()))
                .collect(),
        )
    }

    /// Adds the saved entries to `state`. The settings take precedence for the IDs that they define.
    pub(super) fn restore(self, state: &mut State) {
        let transient = self.transient.still_valid(state.boot.as_deref());

        // A check may belong to an instance of another origin.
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

        state.tags.persistent = self.tags;
        state.tags.transient = transient.tags;
        state.tags.end_outdated(&self.overridden_tags);
        state.expire(Instant::now());
    }
}

impl Transient {
    fn of(state: &State) -> Self {
        let restart = match state.departure {
            Some(Departure::Leave) => return Transient::default(),
            Some(Departure::Restart(at)) => Some(Restart::of(state, at)),
            Some(Departure::Stop) | None => None,
        };
        let mut transient = Transient {
            boot: None,
            instances: instances_of(state, Origin::Transient),
            checks: checks_of(state, Origin::Transient),
            tags: state.tags.transient.clone(),
            window: state.window.clone(),
            restart,
        };
        if transient != Transient::default() {
            transient.boot.clone_from(&state.boot);
        }
        transient
    }

    /// The part that applies to a start in the boot with this id.
    fn still_valid(mut self, boot: Option<&str>) -> Self {
        self.restart.take_if(|restart| !restart.is_recent());
        let is_same_boot = boot.is_some() && boot == self.boot.as_deref();
        if is_same_boot || self.restart.is_some() {
            return self;
        }

        if self.boot.is_some() {
            tracing::info!(
                "a reboot has ended the instances, tags and maintenance window that were not persistent"
            );
        }
        Transient::default()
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
        // The clock may have been set back.
        let age = self.at.elapsed().unwrap_or_else(|ahead| ahead.duration());
        age <= RESTART_AGE_MAX
    }

    fn resume(self, state: &mut State) {
        for (id, result) in self.results {
            if let Some(check) = state.checks.get_mut(&id) {
                if result.target == target_digest(&check.definition) {
                    check.resume(&id, result.status, result.output);
                } else {
                    check.await_first_result();
                }
            }
        }
    }
}

fn instances_of(state: &State, origin: Origin) -> Vec<Shared<ServiceInstance>> {
    let instances = state.instances.values();
    instances
        .filter(|local| local.origin == origin)
        .map(|local| Shared(Arc::clone(&local.instance)))
        .collect()
}

fn checks_of(state: &State, origin: Origin) -> BTreeMap<String, SavedCheck> {
    let checks = state.checks.iter();
    checks
        .filter(|(_, local)| local.origin == origin)
        .map(|(id, local)| {
            let service = local.service.clone();
            let check = Shared(Arc::clone(&local.definition));
            (id.clone(), SavedCheck { service, check })
        })
        .collect()
}

fn reports_of(state: &State) -> Reports {
    let now = Instant::now();
    let wall_clock = SystemTime::now();
    let checks = state.checks.iter();
    checks
        .filter(|(_, local)| local.is_ttl())
        .map(|(id, local)| {
            let report = Report {
                status: local.status,
                output: local.output.clone(),
                expires: local.expires.map(|time| wall_clock + (time - now)),
                deadline: local.expires,
            };
            (id.clone(), report)
        })
        .collect()
}

fn restore_instances(state: &mut State, instances: Vec<Shared<ServiceInstance>>, origin: Origin) {
    for Shared(instance) in instances {
        let instance = Arc::unwrap_or_clone(instance);
        if state.instance_mut(&instance.id).is_err()
            && let Err(error) = state.register(&Definition::from(instance), origin, true)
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
        if let Err(error) = state.put_check(id.clone(), service.as_deref(), &check.0, origin) {
            tracing::warn!(%error, "skipped a saved health check");
        } else if let Some(local) = state.checks.get_mut(&id) {
            // The initial status applied to the registration, and may be long out of date.
            local.await_first_result();
        }
    }
}

fn restore_reports(state: &mut State, reports: Reports) {
    let now = Instant::now();
    for (id, report) in reports {
        if let Some(check) = state.checks.get_mut(&id)
            && let Some(full_ttl) = check.expires
        {
            let left = report
                .expires
                .and_then(|time| time.duration_since(SystemTime::now()).ok());
            // The wall clock may have been set back.
            check.expires = Some(now + left.unwrap_or_default().min(full_ttl - now));
            check.set(&id, report.status, report.output);
        }
    }
}
