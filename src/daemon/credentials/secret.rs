//! Text that is kept out of every output, and wiped when it is no longer needed.

use std::fmt;
use std::fs::{self, Metadata, OpenOptions, Permissions};
use std::io::Read;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use rustix::fs::OFlags;
use zeroize::Zeroizing;

use super::CredentialError;

/// Largest file with tokens or certificates, in bytes.
pub(crate) const FILE_BYTES_MAX: usize = 1024 * 1024;
/// The permission bits of group and others.
const OTHERS: u32 = 0o077;
/// Those but the one that lets the group read.
const OTHERS_BUT_GROUP_READS: u32 = 0o037;

/// A secret as text.
pub(crate) struct Secret(Zeroizing<String>);

/// Whose file it must be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    /// The owner's alone, and a regular file, which can be read again.
    Owner,
    /// The owner's alone, also a pipe.
    OwnerOnce,
    /// Anybody's, also a pipe.
    Any,
}

impl Secret {
    pub(crate) fn new(text: &str) -> Self {
        Secret(Zeroizing::new(text.to_owned()))
    }

    /// The text itself.
    pub(crate) fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// Reads a whole file of at most `bytes_max` bytes.
///
/// # Errors
/// It cannot be read, is too large, or is not kept as `access` wants.
pub(crate) fn read(
    path: &Path,
    access: Access,
    bytes_max: usize,
) -> Result<Zeroizing<Vec<u8>>, CredentialError> {
    let unread = |error: std::io::Error| {
        let problem = format!("cannot be read ({error}); check the path and its permissions");
        CredentialError::new(path, problem)
    };
    let mut options = OpenOptions::new();
    if access == Access::Owner {
        // Nobody may ever write to a pipe, and to open it waits for that.
        options.custom_flags(OFlags::NONBLOCK.bits().cast_signed());
    }
    let file = options.read(true).open(path).map_err(unread)?;
    // Of the open file: the name may stand for another one by now.
    check(path, access, &file.metadata().map_err(unread)?)?;
    // Of full size from the start: a buffer that grows leaves copies behind.
    let mut bytes = Zeroizing::new(Vec::with_capacity(bytes_max + 1));
    let limit = bytes_max as u64 + 1;
    file.take(limit).read_to_end(&mut bytes).map_err(unread)?;
    if bytes.len() > bytes_max {
        let problem = format!("is larger than {bytes_max} bytes; name the right file");
        return Err(CredentialError::new(path, problem));
    }
    Ok(bytes)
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
    let (path, found_mode) = (path.display(), format!("{mode:03o}"));
    match result {
        Ok(()) => tracing::info!(%path, %found_mode, "restricted a data file to its owner"),
        Err(error) => {
            tracing::warn!(%path, %found_mode, %error, "cannot restrict a data file to its owner");
        }
    }
}

fn own_user() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// The permission bits that a file of `owner` must not have for a process of `user`. Root may share
/// one with the process's group: service managers and orchestrators hand secrets out that way.
fn forbidden(owner: u32, user: u32) -> u32 {
    match owner == 0 && user != 0 {
        true => OTHERS_BUT_GROUP_READS,
        false => OTHERS,
    }
}

fn check(path: &Path, access: Access, metadata: &Metadata) -> Result<(), CredentialError> {
    let mode = metadata.mode() & 0o777;
    let problem = if access == Access::Owner && !metadata.is_file() {
        "is no regular file; name a file that can be read again".to_owned()
    } else if access != Access::Any && mode & forbidden(metadata.uid(), own_user()) != 0 {
        let shown = path.display();
        format!("has mode {mode:03o}, so that others can use it; run: chmod 600 {shown}")
    } else {
        return Ok(());
    };
    Err(CredentialError::new(path, problem))
}

#[cfg(test)]
mod tests {
    use rustix::fs::{CWD, Mode, mkfifoat};

    use super::*;

    /// Nobody ever writes to it: a start, or a reload, must not hang.
    #[test]
    fn a_pipe_is_refused_where_it_is_to_be_read_again() {
        let name = format!("rumord-pipe-{}", std::process::id());
        let path = std::env::temp_dir().join(name);
        mkfifoat(CWD, &path, Mode::RUSR | Mode::WUSR).expect("made");
        let error = read(&path, Access::Owner, 100).expect_err("a pipe");
        fs::remove_file(&path).expect("removed");
        assert!(error.to_string().contains("no regular file"), "{error}");
    }

    #[test]
    fn only_root_may_let_the_group_read() {
        let allowed = |mode: u32, owner, user| mode & forbidden(owner, user) == 0;
        for (owner, user) in [(0, 0), (7, 7), (8, 7)] {
            assert!(allowed(0o600, owner, user) && allowed(0o400, owner, user));
            assert!(!allowed(0o640, owner, user), "{owner} {user}");
        }
        assert!(allowed(0o440, 0, 7) && allowed(0o640, 0, 7));
        for mode in [0o660, 0o650, 0o444, 0o604] {
            assert!(!allowed(mode, 0, 7), "{mode:o}");
        }
    }
}
