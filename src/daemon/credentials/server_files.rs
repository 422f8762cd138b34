//! The files that configure authentication and TLS for the HTTP server.

use std::path::PathBuf;

use crate::util::choice::choice;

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

/// Paths of the token, certificate and key files, which the agent reads at startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpSecurity {
    /// Bearer tokens: `name:token` on each line.
    pub tokens: Option<PathBuf>,
    /// The server certificate and its intermediates (PEM).
    pub certificate: Option<PathBuf>,
    /// The private key of the certificate (PEM).
    pub key: Option<PathBuf>,
    /// CA certificates for verifying clients (PEM).
    pub client_ca: Option<PathBuf>,
    /// Whether clients must present a certificate.
    pub client_auth: TlsClientAuth,
}

impl HttpSecurity {
    /// Whether any form of client authentication is configured.
    #[must_use]
    pub const fn authenticates(&self) -> bool {
        self.tokens.is_some() || self.client_ca.is_some()
    }
}
