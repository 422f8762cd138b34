//! Settings with a fixed set of values.

use crate::protocol::Config;
use crate::wire::SealingMode;

/// Declares an enum together with the text form of each variant.
macro_rules! choice {
    (
        $(#[$doc:meta])*
        $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $word:literal,)+ }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum $name { $($(#[$variant_doc])* $variant,)+ }

        impl $name {
            /// The text form of every variant.
            pub const WORDS: &'static [&'static str] = &[$($word,)+];

            /// The text form of this variant.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $($name::$variant => $word,)+ }
            }

            /// Parses the exact text form of a variant.
            #[must_use]
            pub fn from_word(word: &str) -> Option<Self> {
                match word { $($word => Some($name::$variant),)+ _ => None }
            }
        }
    };
}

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

choice! {
    /// Whether TLS clients must present a certificate when a client CA is configured.
    #[derive(Default)]
    TlsClientAuth {
        /// Reject connections without a client certificate.
        #[default]
        Required = "required",
        /// Allow reads without a client certificate.
        Optional = "optional",
    }
}

choice! {
    /// Log output format.
    LogFormat {
        /// Text on a terminal, otherwise JSON.
        Auto = "auto",
        /// Human-readable text.
        Text = "text",
        /// One JSON object per line.
        Json = "json",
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
