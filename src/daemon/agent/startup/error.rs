//! The errors that end an agent.

use std::io;
use std::net::SocketAddr;

use thiserror::Error;

use crate::daemon::credentials::keyring::KeyringError;
use crate::daemon::logging::LoggingError;
use crate::daemon::settings::SettingsError;
use crate::node::{Fault, StartError};
use crate::store::StoreError;
use crate::system::files;
use crate::system::secret_file::CredentialError;

/// The exit code for a bad configuration, from `sysexits.h`.
const EX_CONFIG: u8 = 78;

/// The reason why an agent failed to start or to shut down gracefully.
#[derive(Debug, Error)]
pub enum RunError {
    /// Logging cannot start.
    #[error(transparent)]
    Logging(#[from] LoggingError),
    /// The data directory cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The default data directory cannot be used.
    #[error(transparent)]
    Home(SettingsError),
    /// The HTTP address is in use or is not local.
    #[error(
        "cannot serve HTTP on {address} ({source}); {} or choose another with --http",
        remedy(source)
    )]
    HttpBind {
        /// The configured address.
        address: SocketAddr,
        /// The underlying error.
        source: io::Error,
    },
    /// The DNS address is in use, is not local, or needs privileges.
    #[error(
        "cannot serve DNS on {address} ({source}); {} or choose another with --dns; \
         ports below 1024 need CAP_NET_BIND_SERVICE",
        remedy(source)
    )]
    DnsBind {
        /// The configured address.
        address: SocketAddr,
        /// The underlying error.
        source: io::Error,
    },
    /// Writes are enabled without authentication on a non-loopback address.
    #[error(
        "--http-writes on would allow unauthenticated writes on {0}; set --http-token-file or \
         --tls-client-ca, use --http-writes auto, or listen on loopback (127.0.0.1)"
    )]
    OpenWrites(SocketAddr),
    /// Gossip would be open to the network.
    #[error(
        "gossip beyond loopback needs a key, because any host could join without one; set key_file \
         or RUMORD_KEY, or set insecure inside a tunnel or a lab"
    )]
    NoKey,
    /// The keys cannot be used.
    #[error(transparent)]
    Keys(#[from] KeyringError),
    /// A file with tokens, certificates or keys cannot be used.
    #[error(transparent)]
    Credentials(#[from] CredentialError),
    /// The node did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A thread, signal handler or random number was unavailable.
    #[error("cannot start ({0}); check the process's resource limits")]
    System(io::Error),
    /// The node stopped without having been asked to.
    #[error("the node stopped unexpectedly; check the log and restart the agent")]
    NodeStopped,
    /// A second signal interrupted the graceful shutdown.
    #[error("shutdown forced by {cause}; other members may declare this node dead")]
    Forced {
        /// The signal.
        cause: &'static str,
        /// 128 plus its number.
        code: u8,
    },
}

fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrNotAvailable => "append ? to an address that appears later,",
        _ => "free the port",
    }
}

impl RunError {
    /// The process's exit code: 78 for a bad configuration, 1 for other failures, 128 plus the
    /// signal's number when a second signal ended the agent.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            RunError::Logging(LoggingError::Level(_))
            | RunError::OpenWrites(_)
            | RunError::NoKey
            | RunError::Keys(_)
            | RunError::Credentials(_) => EX_CONFIG,
            RunError::Store(error) => error.exit_code(),
            RunError::Home(error) => error.exit_code(),
            RunError::Start(error) if error.fault() == Fault::Caller => EX_CONFIG,
            RunError::Forced { code, .. } => *code,
            RunError::Logging(_)
            | RunError::HttpBind { .. }
            | RunError::DnsBind { .. }
            | RunError::Start(_)
            | RunError::System(_)
            | RunError::NodeStopped => 1,
        }
    }

    /// Whether a file could not be read. `rumord config check` ignores such errors, because the agent may run as
    /// another user, who can read the file.
    pub(crate) fn is_about_access(&self) -> bool {
        match self {
            RunError::Credentials(error) | RunError::Keys(KeyringError::Unread(error)) => {
                error.is_about_access
            }
            _ => matches!(self, RunError::Store(StoreError::File { .. })),
        }
    }

    /// Whether a file or directory may be only temporarily unavailable, as when its volume is not mounted yet. Under a
    /// service manager, the agent then replaces `exit_code` with a code that causes a retry.
    pub(crate) fn is_unavailable(&self) -> bool {
        match self {
            RunError::Credentials(error) | RunError::Keys(KeyringError::Unread(error)) => {
                error.is_unavailable()
            }
            RunError::Store(
                StoreError::Directory { source, .. } | StoreError::Access { source, .. },
            ) => files::may_pass(source),
            RunError::Store(StoreError::InUse { .. }) | RunError::Home(_) => true,
            _ => false,
        }
    }
}
