//! The operator's key file: one key per line, primary key first.
//!
//! The agent encrypts with the primary key, and accepts all of them. Once a `rumord keys` command has changed the keys,
//! the cluster replicates a keyring that supersedes the files, and each agent saves it in its data directory.

use std::path::Path;

use super::{KeyringError, read_key};
use crate::daemon::os::subprocess::KEY_VARIABLE;
use crate::member::{Key, Keyring};
use crate::store::keyring_file::RingFile;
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

/// For `config check`, the problem with the file at `path`, if it is invalid or disagrees with the saved keyring. That
/// command may run as another user than the agent, so a file that it cannot read is not reported.
pub(crate) fn foreign_start_problem(path: &Path, data_dir: Option<&Path>) -> Option<String> {
    if !path.is_file() {
        return None;
    }
    let text = match read_text(path, Access::Any, BYTES_MAX) {
        Ok(text) => text,
        Err(error) => return (!error.is_about_access).then(|| error.to_string()),
    };
    let given = match parse(path, &text) {
        Ok(given) => given,
        Err(error) => return Some(error.to_string()),
    };

    let Ok(Some(saved)) = RingFile::of(data_dir?).read() else {
        return None;
    };
    let advice = mismatch(path, &given, &saved)?.message;
    if super::is_related(&saved, &given) {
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

/// Compares the `given` keys of the file at `path` with the keys that the agent uses. That `ring` either comes from an
/// earlier version of the file (`is_of_file`), or is the replicated one.
pub(crate) fn mismatch(path: &Path, given: &Keyring, ring: &Keyring) -> Option<Mismatch> {
    let first = given.primary_id();
    let primary = ring.primary_id();
    let place = place_to_edit(path);

    let message = if ring.is_of_file() {
        // Keys can be rotated by editing the files. Each step of that keeps the primary key in the file, and puts a key
        // first that the agent already has, so such a difference is no problem.
        if given.key(primary).is_some() && ring.key(first).is_some() {
            return None;
        }
        format!(
            "the first key is {first}, but the primary key is {primary}, so one of them is out of \
             date; if the other members use {first}, restart the agent, and otherwise put {primary} \
             first in {place}"
        )
    } else if first != primary {
        // A removed key cannot be installed again, so switching to it is no remedy.
        let rotation = if ring.has_removed(first) {
            ""
        } else if ring.key(first).is_some() {
            ", or switch the cluster with `rumord keys use`"
        } else {
            ", or switch the cluster with `rumord keys install` and `rumord keys use`"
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
        // Deleting an old key from the files does not revoke it, so look for one that the cluster still accepts. A key
        // that was installed (`at`) after the last change of the primary one is not old: it awaits `rumord keys use`.
        let (_, primary_since) = ring.primary();
        let (deleted, _) = ring.entries().find(|(id, entry)| {
            !entry.removed && entry.at <= primary_since && given.key(*id).is_none()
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

/// Where the operator can change the keys that were read from `path`. Keys from the environment have the variable's
/// name as their path.
fn place_to_edit(path: &Path) -> &'static str {
    let is_credential = std::env::var_os("CREDENTIALS_DIRECTORY")
        .is_some_and(|directory| path.starts_with(directory));
    if is_credential {
        "the file that LoadCredential= names, which systemd copies again only at a restart"
    } else if path == Path::new(KEY_VARIABLE) {
        "the variable"
    } else {
        "the file"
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
