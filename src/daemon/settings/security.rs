//! TLS and authentication settings of the HTTP API.

use std::path::PathBuf;

use super::TlsClientAuth;

pub(super) const HTTPS: &str = "https://";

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

    /// Finds a setting that is set without another that it requires, and returns both names.
    pub(super) fn missing_dependency(&self) -> Option<(&'static str, &'static str)> {
        let (certificate, key) = (self.certificate.is_some(), self.key.is_some());
        let (ca, optional) = (
            self.client_ca.is_some(),
            self.client_auth != TlsClientAuth::default(),
        );
        let needs = [
            (certificate, key, ("tls_cert", "tls_key")),
            (key, certificate, ("tls_key", "tls_cert")),
            (ca, certificate, ("tls_client_ca", "tls_cert")),
            (optional, ca, ("tls_client_auth", "tls_client_ca")),
        ];
        let mut missing = needs
            .into_iter()
            .filter(|(given, needed, _)| *given && !needed);
        missing.next().map(|(_, _, names)| names)
    }
}
