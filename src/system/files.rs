//! Atomic replacement and permissions of the files in the data directory.

use std::fs::{File, OpenOptions, Permissions};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

/// The mode of a file that only its owner can access.
pub(crate) const PRIVATE: u32 = 0o600;
/// The user id of root.
pub(crate) const ROOT: u32 = 0;
/// The permission bits of group and others.
pub(super) const OTHERS: u32 = 0o077;

/// Replaces a file atomically and durably, by way of `PATH.new`. The umask applies to `mode`.
pub(crate) fn write_atomically(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let mut staged = path.as_os_str().to_owned();
    staged.push(".new");
    // Do not reuse a leftover file, whose permissions are unknown.
    match fs::remove_file(&staged) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(&staged)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    rename_durably(staged.as_ref(), path)
}

/// Keeps the `bytes` of a damaged file as `PATH.damaged-SECONDS`, and returns that path. If the copy fails, as on a
/// full disk, a hard link is made instead.
pub(crate) fn keep_damaged(path: &Path, bytes: &[u8]) -> io::Result<PathBuf> {
    let copy = unused_name(path, "damaged", Path::exists);
    write_atomically(&copy, bytes, PRIVATE).or_else(|_| fs::hard_link(path, &copy))?;
    Ok(copy)
}

/// Returns `PATH.LABEL-SECONDS`, counting up from the current time while the name `is_taken`.
pub(crate) fn unused_name(path: &Path, label: &str, is_taken: impl Fn(&Path) -> bool) -> PathBuf {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let mut seconds = now.as_secs();
    loop {
        let name = path.with_added_extension(format!("{label}-{seconds}"));
        if !is_taken(&name) {
            return name;
        }
        seconds += 1;
    }
}

/// Renames a file within its directory, and syncs the directory.
pub(crate) fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    to.parent()
        .map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}

/// Removes group and world access from a file that the agent itself maintains. Kubernetes adds
/// group access to every file of a volume with `fsGroup`, and a restored backup has the mode of
/// whatever copied it. Files of other users and symbolic links are left alone.
pub(crate) fn restrict_permissions(path: &Path) {
    let Ok(metadata) = fs::symlink_metadata(path) else {
        return;
    };
    let mode = metadata.mode() & 0o777;
    if !metadata.is_file() || metadata.uid() != own_user() || mode & OTHERS == 0 {
        return;
    }
    let result = fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS));
    let path = path.display();
    let found_mode = format!("{mode:03o}");
    match result {
        Ok(()) => tracing::info!(%path, %found_mode, "restricted a data file to its owner"),
        Err(error) => {
            tracing::warn!(%path, %found_mode, %error, "cannot restrict a data file to its owner");
        }
    }
}

/// Reads a file that the agent itself maintains, if it exists, and restricts it to its owner.
pub(crate) fn read_private(path: &Path) -> io::Result<Option<Vec<u8>>> {
    restrict_permissions(path);
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

pub(crate) fn own_user() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// Whether `path` exists but is not a regular file. Opening a pipe blocks until it has a writer.
pub(crate) fn is_special(path: &Path) -> bool {
    path.metadata().is_ok_and(|metadata| !metadata.is_file())
}

/// Whether opening a file may succeed later without an operator, for example once its volume is
/// mounted or another service has written it.
pub(crate) fn may_pass(error: &io::Error) -> bool {
    use io::ErrorKind::*;
    !matches!(
        error.kind(),
        PermissionDenied
            | AlreadyExists
            | NotADirectory
            | IsADirectory
            | InvalidFilename
            | InvalidInput
    )
}
