//! Loads gossip encryption keys from the operator's key file and from the saved keyring.
//! Needs the feature `store`.
//!
//! A member uses exactly the keys of its own file, until a command changes the cluster's keys. From then on
//! it uses the replicated keyring, and the file only lets it join. No file is ever turned into a change of that
//! keyring, because a file may be stale, reverted or meant for another cluster.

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
    /// The saved keyring has never had the first key of the key file. An agent accepts that if they share
    /// another key.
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

/// Returns the saved keyring if there is one, otherwise the keys in `key_file`. Logs the source and
/// the primary key's id. The key file may be from before a rotation.
///
/// # Errors
/// A file cannot be used, or the two contradict each other.
pub fn load(
    key_file: Option<&Path>,
    ring_file: Option<&RingFile>,
) -> Result<Option<Keyring>, KeyringError> {
    let accepts = |saved: &Keyring, given: &Keyring| knows(saved, given.primary().0);
    let given = key_file.map(|path| Ok::<_, KeyringError>((path, read_keys(path)?)));
    Ok(read(given.transpose()?, ring_file, accepts)?.map(Loaded::announce))
}

/// A keyring and the file that it came from.
pub(super) struct Loaded {
    source: PathBuf,
    ring: Keyring,
    /// The keys in the key file.
    given: Option<Keyring>,
}

impl Loaded {
    /// Whether the key file starts with another key than the primary one.
    pub(super) fn has_stale_file(&self) -> bool {
        let first = self.given.as_ref().map(|given| given.primary().0);
        first.is_some_and(|first| first != self.ring.primary().0)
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

/// Like [`load`], for keys that were `given` in a file or a variable, and without logging. `accepts` decides whether
/// the saved keyring fits them.
pub(super) fn read(
    given: Option<(&Path, Keyring)>,
    ring_file: Option<&RingFile>,
    accepts: fn(&Keyring, &Keyring) -> bool,
) -> Result<Option<Loaded>, KeyringError> {
    let kept = match ring_file {
        Some(file) => file.read()?.map(|ring| (file, ring)),
        None => None,
    };

    if let (Some((path, given)), Some((file, kept))) = (&given, &kept)
        && !accepts(kept, given)
    {
        return Err(KeyringError::Conflict {
            path: path.to_path_buf(),
            given: given.primary().0,
            ring: file.path().to_path_buf(),
            kept: kept.primary().0,
        });
    }

    let (source, ring) = match (&given, kept) {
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

/// Whether `ring` has or had the key `id`. A configuration with that key first belongs to the same cluster,
/// and has only missed a rotation.
pub(super) fn knows(ring: &Keyring, id: KeyId) -> bool {
    ring.key(id).is_some() || ring.has_removed(id)
}

/// Whether an agent starts with the `saved` keyring and a key file with the `given` keys. The file may have
/// missed a rotation, or have edits that the keyring ignores.
#[cfg(feature = "daemon")]
pub(super) fn is_related(saved: &Keyring, given: &Keyring) -> bool {
    knows(saved, given.primary().0) || given.keys().any(|key| saved.key(key.id()).is_some())
}

#[cfg(test)]
mod tests;
