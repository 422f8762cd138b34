//! Reloads the key file. Added keys are installed cluster-wide, and a new first key becomes
//! primary.
//!
//! Keys deleted from the file stay in the keyring until `rumord keys remove`, because members may
//! still encrypt with them.
//!
//! An agent that has met no member has nobody to agree with. If the first key changes, it takes the
//! keys that a restart would.
//!
//! The [edits](crate::daemon::keyring::edits) that a start finds are applied here too, once the agent has
//! joined. They pass the same checks as commands, and are retried until those succeed.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout};

use super::{READ_TIMEOUT, Report, read_files};
use crate::api;
use crate::daemon::files::is_special;
use crate::daemon::keyring::FileKeys;
use crate::daemon::keyring::edits::{self, Listing};
use crate::daemon::keyring::key_file::{outdated, read_keys};
use crate::daemon::settings::AgentConfig;
use crate::daemon::startup;
use crate::member::{KeyId, Keyring, KeyringChange};
use crate::node::{KeysError, Node};

/// The delay before edits are tried again. It doubles up to the maximum.
const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(16);

/// The key file and its state at the last load.
pub(super) struct KeyFile {
    path: Option<PathBuf>,
    /// The file's previous first key. An unchanged file must not undo a rotation made over the API.
    first: Option<KeyId>,
    data_dir: Option<PathBuf>,
    pending: Option<Pending>,
}

/// The file's keys at the start, until the keyring reflects their edits.
struct Pending {
    given: Keyring,
    is_superseded: bool,
    due: Instant,
    delay: Duration,
}

impl KeyFile {
    pub(super) fn of(settings: &AgentConfig, keys: Option<FileKeys>) -> Self {
        KeyFile {
            path: settings.key_file.clone(),
            first: keys.as_ref().map(|keys| keys.settled),
            data_dir: settings.data_dir.clone(),
            pending: keys.map(|keys| Pending {
                given: keys.given,
                is_superseded: keys.is_superseded,
                due: Instant::now(),
                delay: RETRY_MIN,
            }),
        }
    }

    /// Waits until [`apply_edits`](Self::apply_edits) is due. Cancel safe.
    pub(super) async fn wait_for_attempt(&self, node: &Node) {
        if let Some(pending) = &self.pending {
            sleep_until(pending.due).await;
            if node.wait_ready().await.is_ok() {
                return;
            }
        }
        std::future::pending().await
    }

    /// Tries to apply the edits that the file had at the start.
    pub(super) async fn apply_edits(&mut self, node: &Node) {
        let Some(mut pending) = self.pending.take() else {
            return;
        };
        let Err(error) = self.distribute_edits(node, &pending).await else {
            return self.record(node, &pending.given).await;
        };

        // Members are often still restarting during the first attempts.
        if pending.delay * 2 == RETRY_MAX {
            tracing::warn!("cannot apply the edits of the key file yet: {error}");
        }
        pending.due = Instant::now() + pending.delay;
        pending.delay = RETRY_MAX.min(pending.delay * 2);
        self.pending = Some(pending);
    }

    /// Makes every change that is possible now, and returns the first error.
    async fn distribute_edits(&mut self, node: &Node, pending: &Pending) -> Result<(), String> {
        let data_dir = self.data_dir.clone();
        let read = move || Listing::read(&data_dir?);
        let previous = read_files("the data directory", read).await?;
        let ring = node.keyring().await.map_err(|error| error.to_string())?;

        let given = &pending.given;
        let first = given.primary().0;
        match &previous {
            // The first key is unchanged, so a reload must not rotate to it either.
            Some(previous) if previous.starts_with(first) => self.first = Some(first),
            // The file of a new host is no edit, and may be wrong or stale. Without a data directory every
            // start looks like that, so the file counts if the cluster has its first key.
            None if !pending.is_superseded
                && (self.data_dir.is_some() || ring.key(first).is_none()) =>
            {
                return Ok(());
            }
            _ => {}
        }

        let mut outcome = Ok(());
        for change in edits::changes(&ring, previous.as_ref(), given) {
            // This node may only now learn that the cluster has removed a key of the file.
            let is_wanted = {
                let change = change.clone();
                let previous = previous.clone();
                let given = given.clone();
                move |ring: &Keyring| {
                    edits::changes(ring, previous.as_ref(), &given).contains(&change)
                }
            };

            match node.distribute_key_change_if(change, is_wanted).await {
                Ok(report) if report.ring.primary().0 == first => self.first = Some(first),
                Ok(_) => {}
                Err(error) => outcome = outcome.and(Err(error.to_string())),
            }
        }
        outcome
    }

    /// Notes that the keyring reflects a file with the `given` keys, so that no start applies it again.
    async fn record(&self, node: &Node, given: &Keyring) {
        let Some(data_dir) = self.data_dir.clone() else {
            return;
        };
        if !node.wait_for_saved_keyring().await {
            return;
        }

        let listing = Listing::of(given);
        let write = tokio::task::spawn_blocking(move || listing.write(&data_dir));
        if let Ok(Ok(Err(error))) = timeout(READ_TIMEOUT, write).await {
            tracing::warn!(%error, "cannot save the ids of the key file; check the data directory");
        }
    }

    /// Ends a reload that has applied the `given` keys.
    async fn finish_reload(&mut self, node: &Node, given: &Keyring) {
        // A reload removes no key, so it does not replace the start's work on the same file.
        self.pending.take_if(|pending| pending.given != *given);
        if self.pending.is_none() {
            self.record(node, given).await;
        }
    }

    /// Replaces the keyring of a node that is alone. Returns whether it did.
    async fn correct(&mut self, node: &Node, settings: &AgentConfig, given: &Keyring) -> bool {
        let snapshot = node.snapshot();
        let first = given.primary().0;
        // A former member that keeps its old key is rotating, which needs its peers.
        let keeps_old = self.first.is_some_and(|old| given.key(old).is_some());
        if [self.first, snapshot.node.sealing.primary].contains(&Some(first))
            || snapshot.has_met_members()
            || (keeps_old && !snapshot.remembered.is_empty())
        {
            return false;
        }

        let settings = settings.clone();
        let loaded = read_files("the keys", move || startup::load_keys(&settings)).await;
        let Ok(Ok((Some(ring), _))) = loaded else {
            return false;
        };

        let is_replaced = ring.primary().0 == first && node.replace_unshared_keyring(ring).await;
        if is_replaced {
            tracing::warn!(primary = %first, "replaced the gossip keys, with which no member was reached");
            self.first = Some(first);
            self.finish_reload(node, given).await;
        }
        is_replaced
    }

    /// Updates the keyring from the keys `given` in the file at `path`.
    async fn update(&mut self, node: &Node, path: &Path, given: &Keyring, report: &mut Report) {
        let file = path.display();
        let outcome = self.apply(node, path, given, report).await;
        if let Err(error) = &outcome {
            let primary = node.snapshot().node.sealing.primary;
            let advice = primary.and_then(|primary| outdated(path, given, primary));
            let advice = advice.map_or_else(String::new, |advice| format!(". Meanwhile, {advice}"));
            report.fail(format!(
                "cannot apply {file} to the keyring: {error}{advice}"
            ));
        }

        // A wait between the steps would let a shutdown interrupt the rotation.
        if !node.wait_for_saved_keyring().await {
            report.warn(api::Keys::UNSAVED.to_owned());
        } else if outcome.is_ok() {
            self.finish_reload(node, given).await;
        }
    }

    /// Reads the file and updates the keyring.
    pub(super) async fn reread(
        &mut self,
        node: &Node,
        settings: &AgentConfig,
        report: &mut Report,
    ) {
        let Some(path) = self.path.clone() else {
            return;
        };
        let file = path.display().to_string();
        let source = path.clone();
        let read = move || (!is_special(&source)).then(|| read_keys(&source));
        match read_files("the key file", read).await {
            Ok(Some(Ok(given))) => {
                if !self.correct(node, settings, &given).await {
                    self.update(node, &path, &given, report).await;
                }
            }
            Ok(Some(Err(error))) => report.fail(format!("{error} (keeping the current keys)")),
            Ok(None) => report.warn(format!(
                "{file}: cannot reload the key file: not a regular file"
            )),
            Err(error) => report.fail(error),
        }
    }

    async fn apply(
        &mut self,
        node: &Node,
        path: &Path,
        given: &Keyring,
        report: &mut Report,
    ) -> Result<(), KeysError> {
        let mut ring = node.keys().await?.ring;
        for key in given.keys() {
            let id = key.id();
            if ring.has_removed(id) {
                report.warn(format!(
                    "ignored key {id}, which was removed from the keyring; delete it from the key \
                     file"
                ));
            } else if ring.key(id).is_none() {
                node.distribute_key_change(KeyringChange::Install(key.clone()))
                    .await?;
            }
        }

        let first = given.primary().0;
        if self.first != Some(first) {
            ring = node
                .distribute_key_change(KeyringChange::Use(first))
                .await?
                .ring;
            self.first = Some(first);
        }

        let primary = ring.primary().0;
        if let Some(advice) = outdated(path, given, primary) {
            report.warn(advice);
        }

        let is_spare = |id: &KeyId| *id != primary && given.key(*id).is_none();
        for id in ring.keys().map(|key| key.id()).filter(is_spare) {
            report.warn(format!(
                "installed key {id} is not in the key file; add it there if it is new, or run \
                 `rumord keys remove {id}` if it is retired"
            ));
        }
        Ok(())
    }
}
