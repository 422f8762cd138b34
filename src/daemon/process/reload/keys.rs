//! Reloads the key file. Added keys are installed cluster-wide, and a new first key becomes
//! primary.
//!
//! Keys deleted from the file stay in the keyring until `rumord keys remove`, because members may
//! still encrypt with them.

use std::path::{Path, PathBuf};

use super::{Report, read_files};
use crate::daemon::files::is_special;
use crate::daemon::keyring::key_file::{outdated, read_keys};
use crate::daemon::settings::AgentConfig;
use crate::member::{KeyId, Keyring, KeyringChange};
use crate::node::{KeysError, Node};

/// The key file and its state at the last load.
pub(super) struct KeyFile {
    path: Option<PathBuf>,
    /// The file's previous first key. An unchanged file must not undo a rotation made over the API.
    first: Option<KeyId>,
}

impl KeyFile {
    /// Records the state at startup, when the file's first key is the primary key.
    pub(super) fn of(settings: &AgentConfig, node: &Node) -> Self {
        KeyFile {
            path: settings.key_file.clone(),
            first: node.snapshot().node.sealing.primary,
        }
    }

    /// Reads the file and updates the keyring.
    pub(super) async fn reread(&mut self, node: &Node, report: &mut Report) {
        let Some(path) = self.path.clone() else {
            return;
        };
        let file = path.display().to_string();
        let source = path.clone();
        let read = move || (!is_special(&source)).then(|| read_keys(&source));
        match read_files("the key file", read).await {
            Ok(Some(Ok(given))) => {
                if let Err(error) = self.apply(node, &path, &given, report).await {
                    let primary = node.snapshot().node.sealing.primary;
                    let advice = primary.and_then(|primary| outdated(&path, &given, primary));
                    let advice = advice.map_or_else(String::new, |it| format!(". Meanwhile, {it}"));
                    report.fail(format!(
                        "cannot apply {file} to the keyring: {error}{advice}"
                    ));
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
                node.change_keys(KeyringChange::Install(key.clone()))
                    .await?;
            }
        }
        let first = given.primary().0;
        if self.first != Some(first) {
            ring = node.change_keys(KeyringChange::Use(first)).await?.ring;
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
