//! The operator's key file: one key per line, primary key first.

use std::io;
use std::path::Path;

use super::{KeyringError, read_key};
use crate::daemon::credentials::file::{Access, read};
#[cfg(feature = "daemon")]
use crate::daemon::subprocess::KEY_VARIABLE;
use crate::member::{Key, Keyring};

/// Largest file that is read.
const BYTES_MAX: usize = 64 * 1024;

/// Reads a key file, skipping blank lines and `#` comments.
pub(in crate::daemon) fn read_keys(path: &Path) -> Result<Keyring, KeyringError> {
    with_text(path, |text| parse(path, text))
}

/// The problem with the file at `path`, if it is invalid or disagrees with the saved keyring. This process may have
/// another user than the agent, so a file that it cannot read is not reported.
#[cfg(feature = "daemon")]
pub(crate) fn foreign_start_problem(path: &Path, data_dir: Option<&Path>) -> Option<String> {
    let bytes = path
        .is_file()
        .then(|| read(path, Access::Any, BYTES_MAX))?
        .ok()?;
    let given = match parse(path, &String::from_utf8_lossy(&bytes)) {
        Ok(given) => given,
        Err(error) => return Some(error.to_string()),
    };
    let kept = super::RingFile::of(data_dir?).read().ok()??;
    let advice = mismatch(path, &given, &kept)?.message;
    match super::is_related(&kept, &given) {
        true => Some(advice),
        false => Some(format!(
            "{advice}. The difference would stop the next start"
        )),
    }
}

/// A difference between a key file and the keyring that the operator must resolve.
#[cfg(feature = "daemon")]
pub(in crate::daemon) struct Mismatch {
    /// In the form `cause; remedy`.
    pub(in crate::daemon) message: String,
    /// Whether an agent that starts with only this file encrypts with the present primary key.
    pub(in crate::daemon) has_primary_first: bool,
}

/// Compares the `given` keys of the file at `path` with the agent's `ring`.
///
/// A key that only the keyring has is a mismatch if it is older than the primary key, because deleting it from the
/// files has not revoked it. A newer one is waiting for `rumord keys use`.
#[cfg(feature = "daemon")]
pub(in crate::daemon) fn mismatch(
    path: &Path,
    given: &Keyring,
    ring: &Keyring,
) -> Option<Mismatch> {
    let first = given.primary().0;
    let primary = ring.primary().0;
    let place = place_to_edit(path);

    let message = if ring.is_of_file() {
        // Each step of a rotation by file keeps the primary key, and starts with a key that the agent has.
        if given.key(primary).is_some() && ring.key(first).is_some() {
            return None;
        }
        format!(
            "the first key is {first}, but the primary key is {primary}, so one of them is out of \
             date; if the other members use {first}, restart the agent, and otherwise put {primary} \
             first in {place}"
        )
    } else if first != primary {
        let rotation = match (ring.key(first), ring.has_removed(first)) {
            (_, true) => "",
            (Some(_), _) => ", or switch the cluster with `rumord keys use`",
            (None, _) => ", or switch the cluster with `rumord keys install` and `rumord keys use`",
        };
        format!(
            "the first key is {first}, but the primary key is {primary}, so one of them is out of \
             date; if the other members use {first}, restart without the saved keyring.json, and \
             otherwise put {primary} first in {place}{rotation}"
        )
    } else if let Some(unknown) = given
        .keys()
        .map(Key::id)
        .find(|&id| !super::knows(ring, id))
    {
        format!(
            "key {unknown} is ignored, because the cluster's keyring has superseded the key files; \
             run `rumord keys install` if that key is new, and otherwise delete it from {place}"
        )
    } else {
        let (deleted, _) = ring.entries().find(|(id, entry)| {
            !entry.removed && entry.at <= ring.primary().1 && given.key(*id).is_none()
        })?;
        format!(
            "key {deleted} is missing here, but the cluster still accepts it; run `rumord keys remove \
             {deleted}` once every host is running, or add the key to {place}"
        )
    };

    Some(Mismatch {
        message: format!("{}: {message}", path.display()),
        has_primary_first: first == primary,
    })
}

#[cfg(feature = "daemon")]
fn place_to_edit(path: &Path) -> &'static str {
    let is_credential = std::env::var_os("CREDENTIALS_DIRECTORY")
        .is_some_and(|directory| path.starts_with(directory));
    match is_credential {
        true => "the file that LoadCredential= names, which systemd copies again only at a restart",
        false if path == Path::new(KEY_VARIABLE) => "the variable",
        false => "the file",
    }
}

/// Passes the contents of a private file to `use_text`, then zeroes them.
pub(super) fn with_text<T>(
    path: &Path,
    use_text: impl FnOnce(&str) -> Result<T, KeyringError>,
) -> Result<T, KeyringError> {
    let bytes = read(path, Access::OwnerOnce, BYTES_MAX)?;
    let text = std::str::from_utf8(&bytes).map_err(|error| KeyringError::File {
        path: path.to_path_buf(),
        source: io::Error::new(io::ErrorKind::InvalidData, error),
    })?;
    use_text(text)
}

fn parse(path: &Path, text: &str) -> Result<Keyring, KeyringError> {
    let mut keys: Vec<Key> = Vec::new();
    for (line, content) in (1..).zip(text.lines()) {
        let content = content.trim();
        if content.is_empty() || content.starts_with('#') {
            continue;
        }
        let key = read_key(content).map_err(|problem| KeyringError::Line {
            path: path.to_path_buf(),
            line,
            problem,
        })?;
        keys.push(key);
    }
    Keyring::of_file(&keys).ok_or(KeyringError::Count {
        path: path.to_path_buf(),
        count: keys.len(),
    })
}
