//! Reads the two files that releases up to 0.9.0 kept beside `services.json`.
//!
//! `services.reports.json` has newer TTL states. `restart.json` has the transient state after an announced restart.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::{CheckResult, Reports, Restart, Saved, SavedCheck, Shared, Transient};
use crate::daemon::services::checks::Check;
use crate::daemon::services::local_registry::state::Origin;
use crate::daemon::services::local_registry::state::window::Window;
use crate::member::{Generation, Health, ServiceInstance};
use crate::store::digest::Sum;

const REPORTS_FILE_NAME: &str = "services.reports.json";
const RESTART_FILE_NAME: &str = "restart.json";

#[derive(Deserialize)]
struct ReportsFile {
    /// The digest of the `services.json` that the reports belong to.
    amends: Sum,
    reports: Reports,
}

#[derive(Deserialize)]
struct RestartFile {
    written: SystemTime,
    /// The generation of the last run that wrote or read the file. Files written by 0.3.0 lack it.
    generation: Option<u64>,
    instances: Vec<RestartInstance>,
    checks: BTreeMap<String, RestartCheck>,
    window: Option<RestartWindow>,
}

#[derive(Deserialize)]
struct RestartInstance {
    instance: Shared<ServiceInstance>,
    origin: Origin,
}

#[derive(Deserialize)]
struct RestartCheck {
    /// `None` for a check from the settings.
    check: Option<Shared<Check>>,
    target: Sum,
    service: Option<String>,
    origin: Origin,
    status: Health,
    output: String,
}

#[derive(Deserialize)]
struct RestartWindow {
    reason: String,
    remaining: Duration,
}

/// Adds the files' contents to `saved`, which has been read from a file with this `digest`. `previous` is the
/// generation of the last run. Returns whether there was anything to add.
pub(super) fn merge(
    dir: &Path,
    previous: Option<Generation>,
    digest: &Sum,
    saved: &mut Saved,
) -> bool {
    let reports = read::<ReportsFile>(&dir.join(REPORTS_FILE_NAME));
    // Reports that were written for another version of `services.json` are stale.
    let reports = reports.filter(|file| file.amends == *digest);
    // The file counts only if it is from the last run. A run that did not read it may have left an older one in place.
    let restart = read::<RestartFile>(&dir.join(RESTART_FILE_NAME)).filter(|file| {
        let last = file.generation.map(Generation);
        last.is_none() || previous.is_none() || last == previous
    });
    let has_found = reports.is_some() || restart.is_some();

    if let Some(file) = reports {
        saved.reports.extend(file.reports);
    }
    if let Some(file) = restart {
        saved.transient = file.into_transient();
    }
    has_found
}

/// Removes the files. They are usually absent, and are ignored if they remain.
pub(crate) fn remove(dir: &Path) {
    for name in [REPORTS_FILE_NAME, RESTART_FILE_NAME] {
        let _ = fs::remove_file(dir.join(name));
    }
}

fn read<T: DeserializeOwned>(path: &Path) -> Option<T> {
    match fs::read(path).map(|bytes| serde_json::from_slice(&bytes)) {
        Ok(Ok(contents)) => Some(contents),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        // The message of a parse error could quote a check's credentials.
        _ => {
            tracing::warn!(path = %path.display(), "cannot read the saved state of services");
            None
        }
    }
}

impl RestartFile {
    fn into_transient(self) -> Transient {
        let mut transient = Transient::default();
        // The other origins are restored from `services.json` and the settings.
        for RestartInstance { instance, origin } in self.instances {
            if origin == Origin::Transient {
                transient.instances.insert(instance);
            }
        }

        let mut results = BTreeMap::new();
        for (id, old) in self.checks {
            if let (Some(check), Origin::Transient) = (old.check, old.origin) {
                let service = old.service;
                transient
                    .checks
                    .insert(id.clone(), SavedCheck { service, check });
            }
            let result = CheckResult {
                target: old.target,
                status: old.status,
                output: old.output,
            };
            results.insert(id, result);
        }

        transient.window = self.window.and_then(|window| {
            Some(Window {
                reason: window.reason,
                length: window.remaining,
                until: self.written.checked_add(window.remaining)?,
            })
        });
        transient.restart = Some(Restart {
            at: self.written,
            results,
        });
        transient
    }
}
