//! `services.json` in the data directory: persistent registrations, TTL states, maintenance and tags.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::SystemTime;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::definition::Definition;
use super::state::{Origin, State};
use crate::daemon::checks::Check;
use crate::daemon::credentials::secret;
use crate::member::{Health, ServiceInstance};

pub(crate) const FILE_NAME: &str = "services.json";

/// The contents of the file.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Saved {
    instances: Vec<ServiceInstance>,
    checks: BTreeMap<String, SavedCheck>,
    reports: BTreeMap<String, Report>,
    service_maintenance: BTreeMap<String, String>,
    node_maintenance: Option<String>,
    tags: BTreeMap<String, Option<String>>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct SavedCheck {
    service: Option<String>,
    check: Check,
}

/// The state of a TTL check.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Report {
    status: Health,
    output: String,
    /// `None` once the TTL has passed.
    expires: Option<SystemTime>,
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
                saved
                    .instances
                    .push(ServiceInstance::clone(&local.instance));
            }
            if let Some(reason) = &local.maintenance {
                saved
                    .service_maintenance
                    .insert(key.clone(), reason.clone());
            }
        }
        for (id, local) in &state.checks {
            if local.origin == Origin::Persistent {
                let (service, check) = (local.service.clone(), Check::clone(&local.definition));
                saved
                    .checks
                    .insert(id.clone(), SavedCheck { service, check });
            }
            if local.origin != Origin::Transient && local.is_ttl() {
                let report = Report {
                    status: local.status,
                    output: local.output.clone(),
                    expires: local
                        .expires
                        .map(|time| SystemTime::now() + (time - Instant::now())),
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

    /// Adds the saved entries to `state`. The settings take precedence for the IDs that they define.
    pub(super) fn restore(self, state: &mut State) {
        for instance in self.instances {
            if state.instance_mut(&instance.id).is_err()
                && let Err(error) =
                    state.register(&Definition::from(instance), Origin::Persistent, true)
            {
                tracing::warn!(%error, "skipped a saved service instance");
            }
        }
        for (id, SavedCheck { service, check }) in self.checks {
            if !state.checks.contains_key(&id)
                && let Err(error) =
                    state.put_check(id, service.as_deref(), &check, Origin::Persistent)
            {
                tracing::warn!(%error, "skipped a saved health check");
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

    /// Reads the file, if there is one. A damaged file is renamed, so that the agent can start.
    pub(super) fn read(path: &Path) -> io::Result<Self> {
        secret::restrict_permissions(path);
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Saved::default()),
            result => result?,
        };
        serde_json::from_slice(&bytes).or_else(|error| {
            let seconds = SystemTime::UNIX_EPOCH
                .elapsed()
                .unwrap_or_default()
                .as_secs();
            let moved = path.with_extension(format!("json.damaged-{seconds}"));
            fs::rename(path, &moved)?;
            // The message of the error could quote a check's credentials.
            tracing::error!(
                moved_to = %moved.display(), line = error.line(), column = error.column(),
                "the saved services are damaged; register them again"
            );
            Ok(Saved::default())
        })
    }

    /// Replaces the file. It is private, because check headers may hold credentials.
    pub(super) async fn write(&self, path: &Path) -> io::Result<()> {
        let (path, bytes) = (path.to_owned(), serde_json::to_vec(self)?);
        tokio::task::spawn_blocking(move || secret::write_atomically(&path, &bytes)).await?
    }
}
