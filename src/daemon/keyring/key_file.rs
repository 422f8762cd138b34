//! The operator's key file: one key per line, primary key first.

use std::io;
use std::path::Path;

use super::{KeyringError, read_key};
use crate::daemon::credentials::file::{Access, read};
#[cfg(feature = "daemon")]
use crate::daemon::files::is_special;
#[cfg(feature = "daemon")]
use crate::member::KeyId;
use crate::member::{Key, Keyring};

/// Largest file that is read.
const BYTES_MAX: usize = 64 * 1024;

/// Reads a key file, skipping blank lines and `#` comments.
pub(in crate::daemon) fn read_keys(path: &Path) -> Result<Keyring, KeyringError> {
    with_text(path, |text| parse(path, text))
}

/// The problem with the file at `path`, if it is unusable or does not start with `primary`.
#[cfg(feature = "daemon")]
pub(in crate::daemon) fn start_problem(path: &Path, primary: KeyId) -> Option<String> {
    // Reading a pipe could block, and says nothing about the next start.
    if is_special(path) {
        return None;
    }
    match read_keys(path) {
        Ok(given) => outdated(path, &given, primary),
        Err(error) => Some(error.to_string()),
    }
}

/// Like [`start_problem`], for a process of another user than the agent's. A file that this user
/// cannot read is not reported.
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
    let advice = outdated(path, &given, kept.primary().0)?;
    match super::is_related(&kept, &given) {
        true => Some(advice),
        false => Some(format!(
            "{advice}. The difference would stop the next start"
        )),
    }
}

/// Advice for a file whose first key is not `primary`.
#[cfg(feature = "daemon")]
pub(in crate::daemon) fn outdated(path: &Path, given: &Keyring, primary: KeyId) -> Option<String> {
    let first = given.primary().0;
    let is_credential = std::env::var_os("CREDENTIALS_DIRECTORY")
        .is_some_and(|directory| path.starts_with(directory));
    let place = match is_credential {
        true => "the file that LoadCredential= names, which systemd copies again only at a restart",
        false => "the file",
    };
    (first != primary).then(|| {
        format!(
            "{}: the first key is {first}, but the primary key is {primary}, so one of them is out \
             of date; if the other members use {first}, restart without the saved keyring.json, and \
             otherwise put {primary} first in {place}",
            path.display()
        )
    })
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
