//! Carries the registry across an announced restart, in `restart.json`.
//!
//! The file adds what `services.json` omits: transient registrations, the states of all checks and
//! the maintenance window. It is used only by the next run, and only if that starts soon, because
//! otherwise these would be out of date.
//!
//! The `rise` and `fall` counts of a restored check apply from its first new result. A periodic check with a new
//! target starts critical.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::definition::Definition;
use super::error::RegistryError;
use super::handle::Registry;
use super::restore::DataDir;
use super::state::{Origin, Output, State, target_digest};
use crate::daemon::checks::Check;
use crate::daemon::digest::Sum;
use crate::daemon::files::{PRIVATE, write_atomically};
use crate::member::{self, Generation, Health, Lease, ServiceInstance};

const FILE_NAME: &str = "restart.json";
/// The age above which the file is ignored. No member waits longer for a restart.
const AGE_MAX: Duration = Duration::from_secs(60);
/// The longest wait for the disk to write or remove the file.
const DISK_TIMEOUT: Duration = Duration::from_secs(5);

/// The file in a data directory.
pub(crate) struct Handover(PathBuf);

#[derive(Serialize, Deserialize)]
struct Contents {
    written: SystemTime,
    /// The generation of the last run that wrote or read the file. Files written by 0.3.0 lack it.
    generation: Option<u64>,
    instances: Vec<HandedInstance>,
    checks: BTreeMap<String, HandedCheck>,
    window: Option<Window>,
}

/// The rest of the node's maintenance window.
#[derive(Serialize, Deserialize)]
pub(crate) struct Window {
    pub(crate) reason: String,
    pub(crate) remaining: Duration,
}

impl Window {
    pub(crate) fn lease(&self) -> Lease {
        Lease {
            length: self.remaining,
            reason: self.reason.clone(),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct HandedInstance {
    instance: ServiceInstance,
    origin: Origin,
    maintenance: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct HandedCheck {
    /// `None` for a check from the settings, the only place that may define a command.
    check: Option<Check>,
    /// The digest of the target that `status` describes.
    target: Sum,
    service: Option<String>,
    origin: Origin,
    status: Health,
    output: String,
}

impl Handover {
    pub(crate) fn in_dir(data_dir: &Path) -> Self {
        Handover(data_dir.join(FILE_NAME))
    }

    /// Saves the current state of `registry`, and the maintenance window.
    pub(crate) async fn write(
        &self,
        registry: &Registry,
        generation: Generation,
        window: Option<Window>,
    ) -> io::Result<()> {
        let contents = registry.read(None, move |state| Contents::of(state, generation, window));
        let contents = contents.await.map_err(io::Error::other)?;
        let path = self.0.clone();
        let bytes = serde_json::to_vec(&contents)?;
        on_disk(move || write_atomically(&path, &bytes, PRIVATE)).await
    }

    /// Removes the file, so that no later start resumes from it.
    pub(crate) async fn discard(&self) {
        let path = self.0.clone();
        // The file is usually absent, and expires if it remains.
        let _ = on_disk(move || fs::remove_file(path)).await;
    }

    /// Adds the file's contents to `state`, which holds the settings and the saved registrations.
    /// Returns the maintenance window to continue. A file that cannot be used does not prevent the
    /// start.
    pub(super) fn resume(dir: DataDir<'_>, state: &mut State) -> Option<Window> {
        let file = dir.path.join(FILE_NAME);
        let path = file.display();
        let mut contents: Contents =
            match fs::read(&file).map(|bytes| serde_json::from_slice(&bytes)) {
                Ok(Ok(contents)) => contents,
                Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
                // The message of a parse error could quote a check's credentials.
                _ => {
                    tracing::warn!(%path, "cannot read the state from before the restart");
                    return None;
                }
            };

        // The clock may have been set back.
        let age = contents.written.elapsed();
        let age = age.unwrap_or_else(|ahead| ahead.duration());
        // A run that did not read the file may have left it in place.
        let last = contents.generation.replace(dir.generation.0);
        let is_superseded = last.is_some_and(|last| Some(Generation(last)) < dir.previous);
        if age > AGE_MAX || is_superseded {
            tracing::info!(%path, "the state from the announced restart is out of date");
            return None;
        }

        // This matters only if this start fails, and lets the next one resume.
        let _ = serde_json::to_vec(&contents).map(|bytes| write_atomically(&file, &bytes, PRIVATE));

        let mut resumed = state.clone();
        match contents.register(&mut resumed) {
            Ok(()) => *state = resumed,
            Err(error) => tracing::warn!(
                %error,
                "cannot resume the services that were registered over HTTP; register them again"
            ),
        }

        for (id, handed) in contents.checks {
            if let Some(check) = state.checks.get_mut(&id) {
                if handed.target == target_digest(&check.definition) {
                    check.resume(&id, handed.status, handed.output);
                } else {
                    check.await_first_result();
                }
            }
        }

        let mut window = contents.window?;
        window.remaining = window.remaining.saturating_sub(age);
        window.lease().check().is_ok().then_some(window)
    }
}

/// Runs `work` on a blocking thread, and stops waiting for it if the disk hangs.
async fn on_disk(work: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
    timeout(DISK_TIMEOUT, tokio::task::spawn_blocking(work)).await??
}

impl Contents {
    fn of(state: &State, generation: Generation, window: Option<Window>) -> Self {
        let instances = state.instances.values().map(|local| HandedInstance {
            instance: ServiceInstance::clone(&local.instance),
            origin: local.origin,
            maintenance: local.maintenance.clone(),
        });
        let checks = state.checks.iter().map(|(id, local)| {
            let handed = HandedCheck {
                check: (local.origin != Origin::Settings).then(|| Check::clone(&local.definition)),
                target: target_digest(&local.definition),
                service: local.service.clone(),
                origin: local.origin,
                status: local.status,
                output: local.output.clone(),
            };
            (id.clone(), handed)
        });
        Contents {
            written: SystemTime::now(),
            generation: Some(generation.0),
            instances: instances.collect(),
            checks: checks.collect(),
            window,
        }
    }

    /// Adds the transient registrations. The settings and `services.json` decide about all others.
    fn register(&self, state: &mut State) -> Result<(), RegistryError> {
        for handed in &self.instances {
            let id = &handed.instance.id;
            if handed.origin == Origin::Transient && state.instance_mut(id).is_err() {
                let definition = Definition::from(handed.instance.clone());
                state.register(&definition, handed.origin, true)?;
                state
                    .instance_mut(id)?
                    .maintenance
                    .clone_from(&handed.maintenance);
            }
        }
        for (id, handed) in &self.checks {
            let service = handed.service.as_deref();
            if let Some(check) = &handed.check
                && state.may_restore_check(id)
                && let Some(owner) = service.and_then(|key| state.instances.get(key))
                && [handed.origin, owner.origin].contains(&Origin::Transient)
            {
                state.put_check(id.clone(), service, check, handed.origin)?;
            }
        }
        member::initial_metadata(&state.tags(), &state.service_set(Output::Gossiped))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::registry::Definitions;

    fn configured(port: u16) -> State {
        let definitions = Definitions {
            services: vec![ServiceInstance::new(format!("web{port}"), port).into()],
            ..Definitions::default()
        };
        let mut state = State::default();
        state
            .configure(&Definitions::default(), &definitions)
            .unwrap();
        state
    }

    #[tokio::test]
    async fn the_wait_for_a_hanging_disk_ends() {
        let (_release, blocked) = std::sync::mpsc::channel::<()>();
        let outcome = on_disk(move || blocked.recv().map_err(io::Error::other)).await;
        assert_eq!(outcome.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[test]
    fn only_a_window_that_a_node_accepts_is_resumed() {
        let dir = tempfile::tempdir().unwrap();
        for (hours, is_resumed) in [(0, false), (1, true), (25, false)] {
            let window = Window {
                reason: "kernel".into(),
                remaining: Duration::from_secs(hours * 3600),
            };
            let contents = Contents::of(&configured(1), Generation(7), Some(window));
            let text = serde_json::to_string(&contents).unwrap();
            fs::write(Handover::in_dir(dir.path()).0, text).unwrap();

            let dir = DataDir {
                path: dir.path(),
                previous: Some(Generation(7)),
                generation: Generation(8),
            };
            let resumed = Handover::resume(dir, &mut configured(1));
            assert_eq!(resumed.is_some(), is_resumed, "{hours} h");
        }
    }

    #[test]
    fn only_a_recent_and_intact_file_adds_registrations() {
        let mut before = configured(1);
        let api = ServiceInstance::new("api", 9).into();
        before.register(&api, Origin::Transient, true).unwrap();
        let removed = ServiceInstance::new("removed", 9).into();
        before.register(&removed, Origin::Persistent, true).unwrap();
        let written = |ago, generation| {
            let contents = Contents {
                written: SystemTime::now() - ago,
                ..Contents::of(&before, Generation(generation), None)
            };
            serde_json::to_string(&contents).unwrap()
        };
        let dir = tempfile::tempdir().unwrap();
        let handover = Handover::in_dir(dir.path());
        for (text, expected) in [
            (written(Duration::ZERO, 7), &["api", "web2"][..]),
            (written(Duration::ZERO, 6), &["web2"]),
            (written(2 * AGE_MAX, 7), &["web2"]),
            ("{".into(), &["web2"]),
        ] {
            fs::write(&handover.0, text).unwrap();
            // The first start fails, and so leaves the file.
            for previous in [7, 8] {
                let dir = DataDir {
                    path: dir.path(),
                    previous: Some(Generation(previous)),
                    generation: Generation(previous + 1),
                };
                let mut after = configured(2);
                Handover::resume(dir, &mut after);
                assert_eq!(Vec::from_iter(after.instances.keys()), expected);
            }
        }
    }
}
