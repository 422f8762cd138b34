//! The contents of `services.json`: persistent registrations, TTL states, maintenance and tags.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::time::Instant;

use super::definition::Definition;
use super::state::{Origin, State};
use crate::daemon::checks::Check;
use crate::member::{Health, ServiceInstance};

pub(crate) const FILE_NAME: &str = "services.json";

/// The contents of the file.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Saved {
    instances: Vec<Shared<ServiceInstance>>,
    checks: BTreeMap<String, SavedCheck>,
    pub(super) reports: Reports,
    service_maintenance: BTreeMap<String, String>,
    node_maintenance: Option<String>,
    tags: BTreeMap<String, Option<String>>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct SavedCheck {
    service: Option<String>,
    check: Shared<Check>,
}

/// A definition that is shared with the [`State`], which makes it cheap to copy and compare.
#[derive(Clone, PartialEq)]
struct Shared<T>(Arc<T>);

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
        let mut saved = Saved {
            node_maintenance: state.maintenance.clone(),
            tags: state.tag_overrides.clone(),
            ..Saved::default()
        };

        for (key, local) in &state.instances {
            if local.origin == Origin::Persistent {
                saved.instances.push(Shared(Arc::clone(&local.instance)));
            }
            if let Some(reason) = &local.maintenance {
                saved
                    .service_maintenance
                    .insert(key.clone(), reason.clone());
            }
        }

        let now = Instant::now();
        let wall_clock = SystemTime::now();
        for (id, local) in &state.checks {
            if local.origin == Origin::Persistent {
                let service = local.service.clone();
                let check = Shared(Arc::clone(&local.definition));
                saved
                    .checks
                    .insert(id.clone(), SavedCheck { service, check });
            }
            if local.origin != Origin::Transient && local.is_ttl() {
                let report = Report {
                    status: local.status,
                    output: local.output.clone(),
                    expires: local.expires.map(|time| wall_clock + (time - now)),
                    deadline: local.expires,
                };
                saved.reports.insert(id.clone(), report);
            }
        }
        saved
    }

    /// Whether the two are equal apart from their TTL states.
    pub(super) fn has_same_registrations(&self, other: &Saved) -> bool {
        self.instances == other.instances
            && self.checks == other.checks
            && self.service_maintenance == other.service_maintenance
            && self.node_maintenance == other.node_maintenance
            && self.tags == other.tags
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
        for Shared(instance) in self.instances {
            let instance = Arc::unwrap_or_clone(instance);
            if state.instance_mut(&instance.id).is_err()
                && let Err(error) =
                    state.register(&Definition::from(instance), Origin::Persistent, true)
            {
                tracing::warn!(%error, "skipped a saved service instance");
            }
        }

        for (id, SavedCheck { service, check }) in self.checks {
            if !state.may_restore_check(&id) {
                continue;
            }
            let service = service.as_deref();
            if let Err(error) = state.put_check(id.clone(), service, &check.0, Origin::Persistent) {
                tracing::warn!(%error, "skipped a saved health check");
            } else if let Some(local) = state.checks.get_mut(&id) {
                // The initial status applied to the registration, and may be long out of date.
                local.await_first_result();
            }
        }

        let now = Instant::now();
        for (id, report) in self.reports {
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

        for (key, reason) in self.service_maintenance {
            if let Ok(local) = state.instance_mut(&key) {
                local.maintenance = Some(reason);
            }
        }
        state.maintenance = self.node_maintenance;
        state.tag_overrides = self.tags;
        state.expire(now);
    }
}
