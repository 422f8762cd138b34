//! Loads gossip encryption keys from the operator's key file and from the saved keyring.
//! Needs the feature `store`.

pub(crate) mod key_file;
mod ring_file;

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

use self::key_file::read_keys;
use super::credentials::CredentialError;
use crate::member::{KEYS_MAX, KeyId, Keyring};

pub use crate::node::key_text::{KeyTextError, key_name, key_text, new_key, read_key};
pub use ring_file::RingFile;

/// An error from loading gossip keys. No keys were changed.
#[derive(Debug, Error)]
pub enum KeyringError {
    /// A file is unreadable or accessible to other users.
    #[error(transparent)]
    Unread(#[from] CredentialError),
    /// A file is not valid UTF-8.
    #[error("{}: not a text file ({source}); check --key-file", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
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
    /// The saved keyring is invalid.
    #[error(
        "{}: invalid keyring ({reason}); move it away to start from --key-file",
        path.display()
    )]
    Ring {
        /// The file.
        path: PathBuf,
        /// The reason why it is invalid.
        reason: String,
    },
    /// The saved keyring has never had the first key of the key file.
    #[error(
        "{}: the first key is {given}, but the primary key in {} is {kept}; put that key first, \
         or move the saved keyring away to start from the key file",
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

/// Returns the saved keyring if there is one, otherwise the keys in `key_file`. Logs the source and
/// the primary key's id. The key file may be from before a rotation.
///
/// # Errors
/// A file cannot be used, or the two contradict each other.
pub fn load(
    key_file: Option<&Path>,
    ring_file: Option<&RingFile>,
) -> Result<Option<Keyring>, KeyringError> {
    Ok(read(key_file, ring_file)?.map(Loaded::announce))
}

/// A keyring and the file that it came from.
pub(super) struct Loaded {
    source: PathBuf,
    ring: Keyring,
    /// The first key in the key file.
    first: Option<KeyId>,
}

impl Loaded {
    /// Whether the key file starts with another key than the primary one.
    pub(super) fn has_stale_file(&self) -> bool {
        self.first
            .is_some_and(|first| first != self.ring.primary().0)
    }

    /// The first key in the key file, unless that is newer than the primary key. A reload rotates to any other
    /// first key, so it can finish an interrupted rotation but does not undo one.
    #[cfg(feature = "daemon")]
    pub(super) fn settled_key(&self) -> KeyId {
        let (primary, primary_at) = self.ring.primary();
        let is_newer = |id| {
            let mut entries = self.ring.entries();
            entries.any(|(other, entry)| other == id && !entry.removed && entry.at > primary_at)
        };
        self.first.filter(|&id| !is_newer(id)).unwrap_or(primary)
    }

    /// Logs that the keyring is taken into use.
    pub(super) fn announce(self) -> Keyring {
        let (keys, primary) = (self.ring.keys().count(), self.ring.primary().0);
        tracing::info!(source = %self.source.display(), keys, %primary, "loaded the gossip encryption keys");
        if self.has_stale_file() {
            tracing::warn!(
                "the key file does not start with the saved primary key; run `rumord doctor`"
            );
        }
        self.ring
    }
}

/// Like [`load`], but logs nothing.
pub(super) fn read(
    key_file: Option<&Path>,
    ring_file: Option<&RingFile>,
) -> Result<Option<Loaded>, KeyringError> {
    let given = match key_file {
        Some(path) => Some((path, read_keys(path)?)),
        None => None,
    };
    let kept = match ring_file {
        Some(file) => file.read()?.map(|ring| (file, ring)),
        None => None,
    };

    let first = given.as_ref().map(|(_, ring)| ring.primary().0);
    if let (Some(path), Some(first), Some((file, kept))) = (key_file, first, &kept)
        && !knows(kept, first)
    {
        return Err(KeyringError::Conflict {
            path: path.to_path_buf(),
            given: first,
            ring: file.path().to_path_buf(),
            kept: kept.primary().0,
        });
    }

    let (source, ring) = match (given, kept) {
        (_, Some((file, ring))) => (file.path().to_path_buf(), ring),
        (Some((path, ring)), None) => (path.to_path_buf(), ring),
        (None, None) => return Ok(None),
    };
    Ok(Some(Loaded {
        source,
        ring,
        first,
    }))
}

/// Whether `ring` has or had the key `id`. A configuration with that key first belongs to the same cluster,
/// and has only missed a rotation.
pub(super) fn knows(ring: &Keyring, id: KeyId) -> bool {
    ring.key(id).is_some() || ring.has_removed(id)
}

#[cfg(test)]
mod tests;
