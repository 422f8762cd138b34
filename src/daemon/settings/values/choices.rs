//! Settings with a fixed set of values.

use crate::protocol::Config;
use crate::util::choice::choice;
use crate::wire::SealingMode;

pub use crate::daemon::credentials::server_files::TlsClientAuth;
pub use crate::daemon::logging::LogFormat;

choice! {
    /// A set of protocol defaults.
    Profile {
        /// One machine: fast failure detection and higher gossip rates.
        Local = "local",
        /// One data centre.
        Lan = "lan",
        /// Several sites with high latency between them.
        Wan = "wan",
    }
}

choice! {
    /// Whether the HTTP API accepts writes.
    HttpWrites {
        /// Allow writes on a loopback address, or from authenticated clients.
        Auto = "auto",
        /// Like `Auto`, but refuse to start if that would disable writes.
        On = "on",
        /// Reject all writes.
        Off = "off",
    }
}

choice! {
    /// What a member does when its own network link loses packets or keeps dropping out. It can gossip a *mark*, which
    /// affects the lookups of its instances on other members.
    LinkMarking {
        /// Mark the member, so that its instances come last.
        On = "on",
        /// Mark the member, so that its instances are left out if others can replace them.
        Omit = "omit",
        /// Only list the problem.
        Off = "off",
    }
}

choice! {
    /// Gossip encryption mode. It has no effect without keys.
    Sealing {
        /// Send plaintext; accept both encrypted and plaintext messages.
        Accept = "accept",
        /// Send encrypted messages; accept both kinds.
        Send = "send",
        /// Send encrypted messages; reject plaintext.
        Require = "require",
    }
}

impl Sealing {
    /// The corresponding wire-level mode.
    #[must_use]
    pub const fn mode(self) -> SealingMode {
        match self {
            Sealing::Accept => SealingMode::Accept,
            Sealing::Send => SealingMode::Send,
            Sealing::Require => SealingMode::Require,
        }
    }
}

impl Profile {
    /// The protocol parameters of this profile.
    #[must_use]
    pub fn config(self) -> Config {
        match self {
            Profile::Local => Config::local(),
            Profile::Lan => Config::lan(),
            Profile::Wan => Config::wan(),
        }
    }
}
