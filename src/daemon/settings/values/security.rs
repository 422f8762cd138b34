//! TLS and authentication settings of the HTTP API.

use crate::daemon::settings::{AgentConfig, TlsClientAuth};
use crate::util::choice::choice;

pub use crate::daemon::credentials::server_files::HttpSecurity;

pub(crate) const HTTPS: &str = "https://";

choice! {
    /// Whether reads of the HTTP API need credentials.
    HttpReads {
        /// Beyond loopback, events, the history and deliveries need the scope `read`.
        Auto = "auto",
        /// Any client may read.
        Open = "open",
        /// Reads need the scope `read`.
        Authenticated = "authenticated",
    }
}

impl AgentConfig {
    pub(crate) fn protects_reads(&self) -> bool {
        self.http_reads == HttpReads::Authenticated
    }

    /// Whether a setting says who may write. Otherwise every client of a loopback address may.
    pub(crate) fn identifies_writers(&self) -> bool {
        self.http_security.authenticates() || !self.http_write_from.is_empty()
    }
}

impl HttpSecurity {
    /// Finds a setting that is set without another that it requires, and returns both names.
    pub(crate) fn missing_dependency(&self) -> Option<(&'static str, &'static str)> {
        let certificate = self.certificate.is_some();
        let key = self.key.is_some();
        let ca = self.client_ca.is_some();
        let optional = self.client_auth != TlsClientAuth::default();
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
