//! Reloads the key file. Added keys are installed cluster-wide, and a new first key becomes
//! primary.
//!
//! Keys deleted from the file stay in the keyring until `rumord keys remove`, because members may
//! still encrypt with them.

use std::path::PathBuf;

use crate::daemon::keyring::KeyringError;
use crate::daemon::keyring::key_file::read_keys;
use crate::daemon::settings::Settings;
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
    pub(super) fn of(settings: &Settings, node: &Node) -> Self {
        KeyFile {
            path: settings.key_file.clone(),
            first: node.snapshot().node.sealing.primary,
        }
    }

    /// Reads the file and updates the keyring. Errors are logged.
    pub(super) async fn reread(&mut self, node: &Node) {
        let Some(path) = self.path.clone() else {
            return;
        };
        let file = path.display().to_string();
        // Reading a pipe could block forever.
        if !path.metadata().is_ok_and(|metadata| metadata.is_file()) {
            tracing::warn!(file, "cannot reload the key file: not a regular file");
            return;
        }
        let read = tokio::task::spawn_blocking(move || read_keys(&path)).await;
        let given: Result<Keyring, KeyringError> = match read {
            Ok(given) => given,
            // The runtime is shutting down.
            Err(_) => return,
        };
        match given {
            Ok(given) => {
                if let Err(error) = self.apply(node, &given).await {
                    tracing::error!(file, %error, "cannot apply the key file to the keyring");
                }
            }
            Err(error) => {
                tracing::error!(%error, "cannot reload the key file; keeping the current keys")
            }
        }
    }

    async fn apply(&mut self, node: &Node, given: &Keyring) -> Result<(), KeysError> {
        let ring = node.keys().await?.ring;
        for key in given.keys() {
            let id = key.id();
            if ring.has_removed(id) {
                tracing::warn!(key = %id, "ignored a key that was removed from the keyring; delete it from the key file");
            } else if ring.key(id).is_none() {
                node.change_keys(KeyringChange::Install(key.clone()))
                    .await?;
            }
        }
        let missing = |id: &KeyId| given.keys().all(|key| key.id() != *id);
        for id in ring.keys().map(|key| key.id()).filter(missing) {
            tracing::warn!(
                key = %id,
                "an installed key is not in the key file; remove it with `rumord keys remove \
                 {id}`"
            );
        }
        let first = given.primary().0;
        if self.first != Some(first) {
            node.change_keys(KeyringChange::Use(first)).await?;
            self.first = Some(first);
        }
        Ok(())
    }
}
