//! Bearer tokens and TLS certificates for the HTTP API, loaded from files and reloaded on SIGHUP.
//! Needs the feature `store`.
//!
//! Each file is reloaded atomically: if it is invalid, its previous contents stay in use.

#[cfg(feature = "daemon")]
mod admin;
#[cfg(feature = "daemon")]
mod client_verifier;
#[cfg(feature = "daemon")]
pub(crate) mod expiry;
pub(crate) mod file;
#[cfg(feature = "daemon")]
pub(crate) mod identity;
#[cfg(feature = "daemon")]
mod login;
#[cfg(feature = "daemon")]
pub(crate) mod redact;
#[cfg(feature = "daemon")]
pub(crate) mod scope;
#[cfg(feature = "daemon")]
pub(crate) mod secret;
#[cfg(feature = "daemon")]
mod server;
#[cfg(feature = "daemon")]
pub(super) mod server_files;
#[cfg(feature = "daemon")]
pub(crate) mod tls;
#[cfg(feature = "daemon")]
pub(crate) mod tokens;

use std::fmt;
use std::path::{Path, PathBuf};

#[cfg(feature = "daemon")]
pub use self::server::Credentials;
#[cfg(feature = "daemon")]
pub(crate) use self::{admin::AdminToken, login::Login};

/// An unusable credentials file. Displays as one line with a remedy, and never includes a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CredentialError {
    path: PathBuf,
    /// Counted from 1.
    line: Option<usize>,
    problem: String,
    /// Whether the file could not be read for a reason that may pass.
    unavailable: bool,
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

    #[cfg(feature = "daemon")]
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
