//! The operator's key file: one key per line, primary key first.

use std::path::Path;

use super::{KeyringError, read_key};
use crate::daemon::os::subprocess::KEY_VARIABLE;
use crate::member::{Key, Keyring};
use crate::system::secret_file::{Access, read_text};

/// Largest file that is read.
const BYTES_MAX: usize = 64 * 1024;

/// Reads a key file, skipping blank lines and `#` comments.
///
/// # Errors
/// The file cannot be used, or has an invalid line.
pub fn read_keys(path: &Path) -> Result<Keyring, KeyringError> {
    parse(path, &read_text(path, Access::OwnerOnce, BYTES_MAX)?)
}

/// The problem with the file at `path`, if it is invalid or disagrees with the saved keyring. This process may have
/// another user than the agent, so a file that it cannot read is not reported.
pub(crate) fn foreign_start_problem(path: &Path, data_dir: Option<&Path>) -> Option<String> {
    let text = path
        .is_file()
        .then(|| read_text(path, Access::Any, BYTES_MAX))?;
    let text = match text {
        Ok(text) => text,
        Err(error) => return (!error.is_about_access).then(|| error.to_string()),
    };
    let given = match parse(path, &text) {
        Ok(given) => given,
        Err(error) => return Some(error.to_string()),
    };
    let kept = crate::store::keyring_file::RingFile::of(data_dir?)
        .read()
        .ok()??;
    let advice = mismatch(path, &given, &kept)?.message;
    if super::is_related(&kept, &given) {
        Some(advice)
    } else {
        Some(format!(
            "{advice}. The difference would stop the next start"
        ))
    }
}

/// A difference between a key file and the keyring that the operator must resolve.
pub(crate) struct Mismatch {
    /// In the form `cause; remedy`.
    pub(crate) message: String,
    /// Whether an agent that starts with only this file encrypts with the present primary key.
    pub(crate) has_primary_first: bool,
}

/// Compares the `given` keys of the file at `path` with the agent's `ring`.
///
/// A key that only the keyring has is a mismatch if it is older than the primary key, because deleting it from the
/// files has not revoked it. A newer one is waiting for `rumord keys use`.
pub(crate) fn mismatch(path: &Path, given: &Keyring, ring: &Keyring) -> Option<Mismatch> {
    let first = given.primary_id();
    let primary = ring.primary_id();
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
    } else if let Some(unknown) = given.keys().map(Key::id).find(|&id| !ring.knows(id)) {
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

fn place_to_edit(path: &Path) -> &'static str {
    let is_credential = std::env::var_os("CREDENTIALS_DIRECTORY")
        .is_some_and(|directory| path.starts_with(directory));
    match is_credential {
        true => "the file that LoadCredential= names, which systemd copies again only at a restart",
        false if path == Path::new(KEY_VARIABLE) => "the variable",
        false => "the file",
    }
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
