//! Reads the two files that releases up to 0.9.0 kept beside `services.json`.
//!
//! `services.reports.json` has the states of TTL checks that are newer than `services.json`. `restart.json` was written
//! when the agent announced a restart to its peers. It has the *transient* state, which a leave or a reboot would end.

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
    /// The digest of what the check has probed. `status` and `output` count only for that target.
    target: Sum,
    service: Option<String>,
    origin: Origin,
    status: Health,
    output: String,
}

/// The node's maintenance window.
#[derive(Deserialize)]
struct RestartWindow {
    reason: String,
    remaining: Duration,
}

/// Adds the files' contents to `saved`, which has been read from a file with this `digest`. `previous` is the
/// generation of the last run, a number that tells the agent's runs apart. Returns whether there was anything to add.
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
    // If either generation is unknown, there is nothing to compare, and the file is accepted.
    let restart = read::<RestartFile>(&dir.join(RESTART_FILE_NAME)).filter(|file| {
        let of_file = file.generation.map(Generation);
        of_file.is_none() || previous.is_none() || of_file == previous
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
        // The error is not logged, because the message of a parse error could quote a check's credentials.
        _ => {
            tracing::warn!(path = %path.display(), "cannot read the saved state of services");
            None
        }
    }
}

impl RestartFile {
    fn into_transient(self) -> Transient {
        let mut transient = Transient::default();
        // Instances and checks of other origins are restored from `services.json` and the settings.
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
