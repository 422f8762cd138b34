//! Reads files that may hold secrets, and checks their permissions.

use std::fs::{Metadata, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::OFlags;
use zeroize::Zeroizing;

use super::CredentialError;
use crate::daemon::files::{OTHERS, may_pass, own_user};

/// Some editors start UTF-8 files with this.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
/// The permission bits of group and others, except group read.
const OTHERS_BUT_GROUP_READS: u32 = 0o037;
/// The length from which a name without an extension is taken for a secret.
const SECRET_BYTES_MIN: usize = 32;
/// The problem with a file that cannot be read a second time.
pub(super) const NOT_REGULAR: &str = "not a regular file; pipes and devices cannot be reloaded";

/// The permissions and file type required of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    /// A regular file that only its owner can access.
    Owner,
    /// A file or pipe that only its owner can access.
    OwnerOnce,
    /// Any readable file or pipe.
    Any,
}

/// Reads a whole file of at most `bytes_max` bytes.
///
/// # Errors
/// Fails if the file is unreadable, too large, or does not satisfy `access`.
pub(crate) fn read(
    path: &Path,
    access: Access,
    bytes_max: usize,
) -> Result<Zeroizing<Vec<u8>>, CredentialError> {
    let unread = |error: io::Error| {
        let problem = format!("cannot be read ({error}); check the path and its permissions");
        CredentialError {
            unavailable: may_pass(&error),
            is_about_access: true,
            ..CredentialError::new(path, problem)
        }
    };

    let mut options = OpenOptions::new();
    if access == Access::Owner {
        // Opening a FIFO would otherwise block until it has a writer.
        options.custom_flags(OFlags::NONBLOCK.bits().cast_signed());
    }
    let file = options.read(true).open(path);
    let file = file.map_err(|error| misplaced_secret(path).unwrap_or_else(|| unread(error)))?;

    // Check the open file, because the path may have been replaced since.
    check(path, access, &file.metadata().map_err(unread)?, own_user())?;

    // Allocate once: a growing buffer would leave copies of the secret in freed memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(bytes_max + 1));
    let limit = bytes_max as u64 + 1;
    file.take(limit).read_to_end(&mut bytes).map_err(unread)?;
    if bytes.len() > bytes_max {
        let problem = format!("file is larger than {bytes_max} bytes; check the path");
        return Err(CredentialError::new(path, problem));
    }

    if bytes.starts_with(BYTE_ORDER_MARK) {
        bytes.drain(..BYTE_ORDER_MARK.len());
    }
    Ok(bytes)
}

/// The error to report instead of an unreadable `path` that looks like a key or token.
pub(crate) fn misplaced_secret(path: &Path) -> Option<CredentialError> {
    let text = path.to_string_lossy();
    let token = text.rsplit(':').next().unwrap_or_default();
    let is_encoded = |c: char| c.is_ascii_alphanumeric() || "+/=_-".contains(c);
    let is_random = token.len() >= SECRET_BYTES_MIN
        && token.chars().all(is_encoded)
        && (token.ends_with('=') || !token.contains('/'));
    let is_secret = is_random || text.starts_with("whsec_") || text.contains("-----BEGIN");
    let problem = "a setting has what looks like a secret instead of a path; put the secret in a \
                   file and give the file's path";
    (is_secret && !path.exists()).then(|| CredentialError::new(Path::new("[hidden]"), problem))
}

/// The permission bits that a file of `owner` must not have for a process of `user`. Root may share
/// one with the process's group: service managers and orchestrators hand secrets out that way.
fn forbidden(owner: u32, user: u32) -> u32 {
    match owner == 0 && user != 0 {
        true => OTHERS_BUT_GROUP_READS,
        false => OTHERS,
    }
}

/// The error with which an unprivileged agent would refuse a secret that others can access.
#[cfg(feature = "daemon")]
pub(crate) fn exposure(path: &Path) -> Option<CredentialError> {
    /// The rules are the same for every user but root.
    const UNPRIVILEGED: u32 = 1;
    let metadata = path.metadata().ok().filter(Metadata::is_file)?;
    check(path, Access::OwnerOnce, &metadata, UNPRIVILEGED).err()
}

fn check(
    path: &Path,
    access: Access,
    metadata: &Metadata,
    user: u32,
) -> Result<(), CredentialError> {
    let mode = metadata.mode() & 0o777;
    let problem = if access == Access::Owner && !metadata.is_file() {
        NOT_REGULAR.to_owned()
    } else if access != Access::Any && mode & forbidden(metadata.uid(), user) != 0 {
        let shown = path.display();
        format!("has mode {mode:03o}, which gives other users access; run: chmod 600 {shown}")
    } else {
        return Ok(());
    };
    Err(CredentialError {
        is_about_access: true,
        ..CredentialError::new(path, problem)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A FIFO without a writer must not block startup or a reload.
    #[test]
    fn pipe_is_refused_for_a_reloadable_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("pipe");
        support::system::make_fifo(&path);
        let error = read(&path, Access::Owner, 100).expect_err("a pipe");
        assert!(error.to_string().contains("not a regular file"), "{error}");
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
