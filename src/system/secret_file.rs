//! Reads files that may hold secrets, and checks their permissions.

use std::fs::{Metadata, OpenOptions};
use std::io::Read;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::{fmt, io};

use rustix::fs::{OFlags, StatVfsMountFlags, statvfs};
use zeroize::Zeroizing;

use super::files::{OTHERS, ROOT, may_pass, own_user};
use crate::util::text;

/// The permission bits of group and others, except group read.
const OTHERS_BUT_GROUP_READS: u32 = 0o037;
/// The length from which a name that looks like base64 or hex is taken for a secret instead of a path.
const SECRET_BYTES_MIN: usize = 32;
/// The problem with a file that cannot be read a second time.
pub(crate) const NOT_REGULAR: &str = "not a regular file; pipes and devices cannot be reloaded";

/// An unusable credentials file. Displays as one line with a remedy, and never includes a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CredentialError {
    pub(crate) path: PathBuf,
    /// Counted from 1.
    pub(crate) line: Option<usize>,
    pub(crate) problem: String,
    /// Whether the file could not be read for a reason that may be temporary, such as a volume not yet mounted.
    pub(crate) unavailable: bool,
    /// Whether the problem is in reading the file, which depends on the user, and not in its contents.
    pub(crate) is_about_access: bool,
}

impl CredentialError {
    /// Creates an error for `path`. `problem` states the cause and the remedy.
    pub(crate) fn new(path: &Path, problem: impl Into<String>) -> Self {
        CredentialError {
            path: path.into(),
            line: None,
            problem: problem.into(),
            unavailable: false,
            is_about_access: false,
        }
    }

    pub(crate) fn is_unavailable(&self) -> bool {
        self.unavailable
    }
}

impl fmt::Display for CredentialError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.path.display())?;
        if let Some(line) = self.line {
            write!(f, "{line}:")?;
        }
        write!(f, " {}", self.problem)
    }
}

impl std::error::Error for CredentialError {}

/// The permissions and file type required of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    /// A regular file that only its owner can access. A pipe is refused, because a reload could not read it again.
    Owner,
    /// A file or pipe that only its owner can access, for a secret that is read only once.
    OwnerOnce,
    /// Any readable file or pipe.
    Any,
}

/// Reads a whole file of at most `bytes_max` bytes. Invalid bytes become U+FFFD, which suits PEM: it ignores
/// the text around its blocks, and allows only ASCII within them.
///
/// # Errors
/// Fails if the file is unreadable, too large, or does not satisfy `access`.
pub(crate) fn read_lossy(
    path: &Path,
    access: Access,
    bytes_max: usize,
) -> Result<Zeroizing<String>, CredentialError> {
    let unread = |error: io::Error| {
        let remedy = match path.metadata() {
            // Advise a new owner only for private files, which the agent reads. A client that followed this advice
            // would take the file away from the agent.
            Ok(metadata)
                if access != Access::Any
                    && metadata.is_file()
                    && error.kind() == io::ErrorKind::PermissionDenied =>
            {
                let remedy = remedy(path, metadata.uid(), Reader::this_process());
                format!("if the agent is meant to run as this user, {remedy}")
            }
            _ => "check the path and its permissions".into(),
        };
        let problem = format!("cannot be read ({error}); {remedy}");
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
    check(
        path,
        access,
        &file.metadata().map_err(unread)?,
        Reader::this_process(),
    )?;

    // Allocate once: a growing buffer would leave copies of the secret in freed memory. The extra byte reveals a file
    // that is too large.
    let mut bytes = Zeroizing::new(Vec::with_capacity(bytes_max + 1));
    let limit = bytes_max as u64 + 1;
    file.take(limit).read_to_end(&mut bytes).map_err(unread)?;
    if bytes.len() > bytes_max {
        let problem = format!("file is larger than {bytes_max} bytes; check the path");
        return Err(CredentialError::new(path, problem));
    }

    Ok(Zeroizing::new(text::decode_lossy(&bytes)))
}

/// Like [`read_lossy`], but allows invalid bytes only in lines that are `#` comments.
pub(crate) fn read_text(
    path: &Path,
    access: Access,
    bytes_max: usize,
) -> Result<Zeroizing<String>, CredentialError> {
    let contents = read_lossy(path, access, bytes_max)?;
    let malformed =
        text::malformed_lines(&contents).find(|(_, line)| !line.trim_start().starts_with('#'));
    if let Some((number, _)) = malformed {
        return Err(CredentialError {
            line: Some(number),
            ..CredentialError::new(path, text::INVALID_ENCODING)
        });
    }
    Ok(contents)
}

/// The error to report instead of an unreadable `path` that looks like a key or token. The usual error would quote the
/// path, and so print the secret.
pub(crate) fn misplaced_secret(path: &Path) -> Option<CredentialError> {
    let text = path.to_string_lossy();
    // A token can follow a prefix with a colon. A slash suggests a path, unless the text ends in base64 padding.
    let token = text.rsplit(':').next().unwrap_or_default();
    let is_encoded = |c: char| c.is_ascii_alphanumeric() || "+/=_-".contains(c);
    let is_random = token.len() >= SECRET_BYTES_MIN
        && token.chars().all(is_encoded)
        && (token.ends_with('=') || !token.contains('/'));
    // These mark a webhook's signing secret and a PEM block.
    let is_secret = is_random || text.starts_with("whsec_") || text.contains("-----BEGIN");
    let problem = "a setting has what looks like a secret instead of a path; put the secret in a \
                   file and give the file's path";
    (is_secret && !path.exists()).then(|| CredentialError::new(Path::new("[hidden]"), problem))
}

/// The process that must be able to read a file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reader {
    Root,
    User {
        user: u32,
        group: u32,
    },
    /// An agent whose user is not known. It is treated like a user other than root.
    Unknown,
}

impl Reader {
    fn this_process() -> Self {
        let group = rustix::process::getegid().as_raw();
        match own_user() {
            ROOT => Reader::Root,
            user => Reader::User { user, group },
        }
    }
}

/// The permission bits that a file of `owner` must not have. A file of root may be readable by its group if the reader
/// is another user, because service managers and orchestrators hand secrets out that way.
fn forbidden_bits(owner: u32, reader: Reader) -> u32 {
    match owner == ROOT && reader != Reader::Root {
        true => OTHERS_BUT_GROUP_READS,
        false => OTHERS,
    }
}

/// The advice that lets `reader` use a file of `owner`. A file of root keeps its owner and is shared with the reader's
/// group, if that group is known.
fn remedy(path: &Path, owner: u32, reader: Reader) -> String {
    let (user, group, needs_new_owner) = match reader {
        Reader::Root => ("root".into(), "root".into(), false),
        Reader::User { user, group } => (user.to_string(), group.to_string(), user != owner),
        Reader::Unknown => ("AGENT_USER".into(), "AGENT_GROUP".into(), owner == ROOT),
    };
    let is_for_group = owner == ROOT && matches!(reader, Reader::User { .. });

    // `chmod` would fail on a read-only mount, such as a secret in a container or the sandbox of a service manager.
    if statvfs(path).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY)) {
        let (wanted, fields) = match is_for_group {
            true => (format!("0440 and group {group}"), "defaultMode and fsGroup"),
            false => (format!("0400 and owner {user}"), "defaultMode"),
        };
        return format!(
            "give it mode {wanted}, on the host or where its read-only mount is defined (in \
             Kubernetes, with {fields})"
        );
    }

    let file = path.to_string_lossy();
    // Only a NUL cannot be quoted, and no file has one in its name.
    let file = shlex::try_quote(&file).unwrap_or_default();
    if is_for_group {
        format!("run as root: chgrp {group} {file} && chmod 640 {file}")
    } else if needs_new_owner {
        format!("run as root: chown {user} {file} && chmod 600 {file}")
    } else {
        format!("run: chmod 600 {file}")
    }
}

/// The error with which an unprivileged agent would refuse a secret that others can access.
pub(crate) fn exposure(path: &Path) -> Option<CredentialError> {
    let metadata = path.metadata().ok().filter(Metadata::is_file)?;
    check(path, Access::OwnerOnce, &metadata, Reader::Unknown).err()
}

fn check(
    path: &Path,
    access: Access,
    metadata: &Metadata,
    reader: Reader,
) -> Result<(), CredentialError> {
    let mode = metadata.mode() & 0o777;
    let problem = if access == Access::Owner && !metadata.is_file() {
        NOT_REGULAR.to_owned()
    } else if access != Access::Any && mode & forbidden_bits(metadata.uid(), reader) != 0 {
        let remedy = remedy(path, metadata.uid(), reader);
        format!("has mode {mode:03o}, which gives other users access; {remedy}")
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
        let error = read_text(&path, Access::Owner, 100).expect_err("a pipe");
        assert!(error.to_string().contains("not a regular file"), "{error}");
    }

    #[test]
    fn only_a_comment_may_have_another_encoding() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tokens");
        let read = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            read_text(&path, Access::Any, 100)
        };
        assert!(read(b" # J\xfcrgen\na:b").unwrap().ends_with("\na:b"));
        assert_eq!(*read(b"\xff\xfea\0:\0b\0").unwrap(), "a:b");

        let error = read(b"# \xfc\ncertificate J\xfcrgen read").unwrap_err();
        assert!(
            error
                .to_string()
                .ends_with("tokens:2: invalid encoding; save the file as UTF-8")
        );
    }

    #[test]
    fn only_root_may_let_the_group_read() {
        let reader = |user| match user {
            ROOT => Reader::Root,
            _ => Reader::User { user, group: 9 },
        };
        let allowed = |mode: u32, owner, user| mode & forbidden_bits(owner, reader(user)) == 0;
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
