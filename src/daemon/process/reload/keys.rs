//! The key file, read again: what the operator has added to it is installed, and what has become
//! its first key is used, cluster-wide.
//!
//! Keys that are no longer in the file stay in the ring until they are removed with
//! `rumord keys remove`: members may still seal with them.

use std::path::PathBuf;

use crate::daemon::keyring::{KeyringError, read_keys};
use crate::daemon::settings::Settings;
use crate::member::{KeyId, Keyring, KeyringChange};
use crate::node::{KeysError, Node};

/// The key file of a node that seals.
pub(super) struct KeyFile {
    path: Option<PathBuf>,
    /// Its first key when it was last read: after the cluster has rotated its keys, a file that
    /// nobody has changed must not turn that back.
    first: Option<KeyId>,
}

impl KeyFile {
    /// The file that a node with these settings was started with: its first key is the one that
    /// the node seals with then.
    pub(super) fn of(settings: &Settings, node: &Node) -> Self {
        KeyFile {
            path: settings.key_file.clone(),
            first: node.snapshot().node.sealing.primary,
        }
    }

    /// Reads it, and changes the ring as it says. What is wrong is logged.
    pub(super) async fn reread(&mut self, node: &Node) {
        let Some(path) = self.path.clone() else {
            return;
        };
        let file = path.display().to_string();
        // A pipe would never end.
        if !path.metadata().is_ok_and(|metadata| metadata.is_file()) {
            tracing::warn!(file, "is no regular file, so the keys are not read again");
            return;
        }
        let read = tokio::task::spawn_blocking(move || read_keys(&path)).await;
        let given: Result<Keyring, KeyringError> = match read {
            Ok(given) => given,
            // The agent ends.
            Err(_) => return,
        };
        match given {
            Ok(given) => {
                if let Err(error) = self.take_over(node, &given).await {
                    tracing::error!(file, %error, "the ring of keys is not as the file says");
                }
            }
            Err(error) => tracing::error!(%error, "the old keys stay in force"),
        }
    }

    async fn take_over(&mut self, node: &Node, given: &Keyring) -> Result<(), KeysError> {
        let ring = node.keys().await?.ring;
        for key in given.keys() {
            let id = key.id();
            if ring.has_removed(id) {
                tracing::warn!(key = %id, "was removed from the ring and stays so; drop its line");
            } else if ring.key(id).is_none() {
                node.change_keys(KeyringChange::Install(key.clone()))
                    .await?;
            }
        }
        let missing = |id: &KeyId| given.keys().all(|key| key.id() != *id);
        for id in ring.keys().map(|key| key.id()).filter(missing) {
            tracing::warn!(
                key = %id,
                "is not in the file and stays in the ring; `rumord keys remove {id}` removes it"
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
