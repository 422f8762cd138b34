//! Loads gossip encryption keys from the operator's key file and from the saved keyring.
//!
//! A member encrypts with its *primary* key, which is the first in a key file, and accepts all of its keys.
//!
//! It uses exactly the keys of its own file, until a `rumord keys` command changes the cluster's keys. From then on it
//! uses the keyring that the cluster replicates, which it saves in its data directory, and the file only lets it join.
//! No file is ever turned into a change of that keyring, because a file may be stale, reverted or meant for another
//! cluster.

pub(crate) mod key_file;

use std::path::{Path, PathBuf};

use thiserror::Error;

use crate::member::{KEYS_MAX, KeyId, Keyring};
use crate::system::secret_file::CredentialError;

pub use self::key_file::read_keys;
pub use crate::node::key_text::{KeyTextError, key_name, key_text, new_key, read_key};
use crate::store::keyring_file::RingFile;

/// An error from loading gossip keys. No keys were changed.
#[derive(Debug, Error)]
pub enum KeyringError {
    /// A file is unreadable or accessible to other users, or the saved keyring is invalid.
    #[error(transparent)]
    Unread(#[from] CredentialError),
    /// A line is not a valid key.
    #[error("{}: line {line} {problem}", path.display())]
    Line {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// The reason why the key is invalid.
        problem: KeyTextError,
    },
    /// There are no keys, or too many.
    #[error(
        "{}: contains {count} keys; expected 1 to {KEYS_MAX}, one per line, with the primary key \
         first",
        path.display()
    )]
    Count {
        /// The file.
        path: PathBuf,
        /// The number of keys found.
        count: usize,
    },
    /// The saved keyring has never had the first key of the key file, and they share no other key.
    #[error(
        "{}: the first key is {given}, but the primary key in {} is {kept}; put that key first \
         and add new keys with `rumord keys install`, or move the saved keyring away to start from \
         the key file",
        path.display(), ring.display()
    )]
    Conflict {
        /// The file.
        path: PathBuf,
        /// Its first key.
        given: KeyId,
        /// The saved keyring's file.
        ring: PathBuf,
        /// The saved keyring's primary key.
        kept: KeyId,
    },
}

/// A keyring and the file that it came from.
pub struct Loaded {
    source: PathBuf,
    ring: Keyring,
    /// The keys in the key file.
    given: Option<Keyring>,
}

impl Loaded {
    /// Whether the key file starts with another key than the primary one.
    pub(crate) fn has_stale_file(&self) -> bool {
        let first = self.given.as_ref().map(|given| given.primary_id());
        first.is_some_and(|first| first != self.ring.primary_id())
    }

    /// Logs that the keyring is taken into use.
    pub fn announce(self) -> Keyring {
        let keys = self.ring.keys().count();
        let primary = self.ring.primary_id();
        tracing::info!(source = %self.source.display(), keys, %primary, "loaded the gossip encryption keys");

        if self.has_stale_file() {
            tracing::warn!(
                "the key file does not start with the saved primary key; run `rumord doctor`"
            );
        }
        self.ring
    }
}

/// Returns the saved keyring if there is one, and otherwise the keys that were `given` in a file or a variable.
///
/// # Errors
/// The saved keyring cannot be used, or is unrelated to the given keys.
pub fn read(
    given: Option<(&Path, Keyring)>,
    ring_file: Option<&RingFile>,
) -> Result<Option<Loaded>, KeyringError> {
    let saved = match ring_file {
        Some(file) => file.read()?.map(|ring| (file, ring)),
        None => None,
    };

    if let (Some((path, given)), Some((file, saved))) = (&given, &saved)
        && !is_related(saved, given)
    {
        return Err(KeyringError::Conflict {
            path: path.to_path_buf(),
            given: given.primary_id(),
            ring: file.path().to_path_buf(),
            kept: saved.primary_id(),
        });
    }

    let (source, ring) = match (&given, saved) {
        (_, Some((file, ring))) => (file.path().to_path_buf(), ring),
        (Some((path, ring)), None) => (path.to_path_buf(), ring.clone()),
        (None, None) => return Ok(None),
    };
    Ok(Some(Loaded {
        source,
        ring,
        given: given.map(|(_, ring)| ring),
    }))
}

/// Whether the `saved` keyring and a key file with the `given` keys belong to one cluster, so that the agent may start.
///
/// They do if the keyring has or had the file's first key, because the file may have missed a rotation. They also do
/// if they share any key, because the file may have edits that the keyring ignores.
pub(crate) fn is_related(saved: &Keyring, given: &Keyring) -> bool {
    saved.knows(given.primary_id()) || given.keys().any(|key| saved.key(key.id()).is_some())
}

#[cfg(test)]
mod tests;
