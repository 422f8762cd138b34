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
    /// The key file and the saved keyring have different primary keys.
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
/// the primary key's id.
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
}

impl Loaded {
    /// Logs that the keyring is taken into use.
    pub(super) fn announce(self) -> Keyring {
        let (keys, primary) = (self.ring.keys().count(), self.ring.primary().0);
        tracing::info!(source = %self.source.display(), keys, %primary, "loaded the gossip encryption keys");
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
    if let (Some((path, given)), Some((file, kept))) = (&given, &kept) {
        let (given, kept) = (given.primary().0, kept.primary().0);
        if given != kept {
            return Err(KeyringError::Conflict {
                path: path.to_path_buf(),
                given,
                ring: file.path().to_path_buf(),
                kept,
            });
        }
    }
    let (source, ring) = match (given, kept) {
        (_, Some((file, ring))) => (file.path().to_path_buf(), ring),
        (Some((path, ring)), None) => (path.to_path_buf(), ring),
        (None, None) => return Ok(None),
    };
    Ok(Some(Loaded { source, ring }))
}

#[cfg(test)]
mod tests;
