//! Temporary directories.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use tempfile::TempDir;

use crate::watchdog;

/// A temporary directory, removed when its last clone is dropped. Paths are strings, for use in
/// command lines.
#[derive(Clone)]
pub struct Dir(Arc<TempDir>);

impl Dir {
    /// Creates a directory in the system's temporary directory.
    pub fn new() -> Self {
        Self::within(std::env::temp_dir())
    }

    /// Creates a directory in `parent`, for benchmarks that depend on the file system.
    pub fn within(parent: impl AsRef<Path>) -> Self {
        watchdog::watch();
        let dir = TempDir::with_prefix_in("rumord-", parent);
        Dir(dir.expect("create a temporary directory").into())
    }

    /// The path of `name` in the directory.
    pub fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    /// Writes a world-readable file and returns its path.
    pub fn write(&self, name: &str, text: &str) -> String {
        self.write_with_mode(name, text, 0o644)
    }

    /// Writes a file that only its owner can read, and returns its path.
    pub fn secret(&self, name: &str, text: &str) -> String {
        self.write_with_mode(name, text, 0o600)
    }

    /// Writes a file with the given permissions and returns its path.
    pub fn write_with_mode(&self, name: &str, text: &str, mode: u32) -> String {
        let path = self.path(name);
        write_file(&path, text, mode);
        path
    }

    /// Copies the file or directory `from` to `name`, for its owner only, and returns the new path.
    pub fn copy_private(&self, from: &str, name: &str) -> String {
        let path = self.path(name);
        copy_private(from.as_ref(), path.as_ref())
            .unwrap_or_else(|error| panic!("cannot copy {from} to {path}: {error}"));
        path
    }
}

impl Default for Dir {
    fn default() -> Self {
        Self::new()
    }
}

impl AsRef<Path> for Dir {
    fn as_ref(&self) -> &Path {
        self.0.path()
    }
}

pub(crate) fn write_file(path: &str, text: &str, mode: u32) {
    fs::write(path, text)
        .and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode)))
        .unwrap_or_else(|error| panic!("cannot write {path}: {error}"));
}

fn copy_private(from: &Path, to: &Path) -> io::Result<()> {
    let mode = if from.is_dir() {
        fs::create_dir(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy_private(&from.join(&name), &to.join(&name))?;
        }
        0o700
    } else {
        fs::copy(from, to)?;
        0o600
    };
    fs::set_permissions(to, Permissions::from_mode(mode))
}
