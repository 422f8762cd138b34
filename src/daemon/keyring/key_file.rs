//! The operator's key file: one key per line, primary key first.

use std::io;
use std::path::Path;

use super::{KeyringError, read_key};
use crate::daemon::credentials::file::{Access, read};
use crate::member::{Key, Keyring};

/// Largest file that is read.
const BYTES_MAX: usize = 64 * 1024;

/// Reads a key file, skipping blank lines and `#` comments.
pub(in crate::daemon) fn read_keys(path: &Path) -> Result<Keyring, KeyringError> {
    with_text(path, |text| parse(path, text))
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
