//! The TLS client of a follower.

use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use zeroize::Zeroizing;

use super::{Agent, Credentials, FollowError};
use crate::connector::Encryption;
use crate::connector::tls::client;
use crate::connector::tls::verifier::TrustStore;

/// Certificates and a key in PEM format.
#[derive(Clone, Default)]
pub(super) struct Certificates {
    /// The CA certificates. `None` stands for the system's.
    trusted: Option<Vec<u8>>,
    /// The client's certificate chain and its private key.
    own: Option<(Vec<u8>, Zeroizing<Vec<u8>>)>,
}

impl Credentials {
    /// Trusts the CA or self-signed certificates in `pem` instead of the system's. All agents must
    /// use `https`.
    #[must_use]
    pub fn ca_certificates(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.certificates.trusted = Some(pem.into());
        self
    }

    /// Presents a client certificate with its private key, both in PEM format. All agents must use
    /// `https`.
    #[must_use]
    pub fn client_certificate(
        mut self,
        chain: impl Into<Vec<u8>>,
        key: impl Into<Vec<u8>>,
    ) -> Self {
        self.certificates.own = Some((chain.into(), Zeroizing::new(key.into())));
        self
    }
}

impl Certificates {
    /// The client for those of `agents` that use TLS, if there are any.
    pub(super) fn client(
        &self,
        agents: &[Agent],
    ) -> Result<Option<Box<dyn Encryption + Send>>, FollowError> {
        if let Some(agent) = agents.iter().find(|agent| !agent.is_https)
            && (self.trusted.is_some() || self.own.is_some())
        {
            let address = agent.address();
            return Err(FollowError::Credentials(format!(
                "certificates are given, but {address} would not use TLS; write https://{address}"
            )));
        }
        if !agents.iter().any(|agent| agent.is_https) {
            return Ok(None);
        }
        let config = self.config().map_err(FollowError::Credentials)?;
        Ok(Some(Box::new(Arc::new(config))))
    }

    fn config(&self) -> Result<ClientConfig, String> {
        let roots = TrustStore::new(match &self.trusted {
            Some(pem) => certificates(pem)?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        if roots.is_empty() {
            return Err("no CA certificates found; give some in PEM format".into());
        }
        let builder = client(Arc::new(roots)).map_err(|error| error.to_string())?;
        let Some((chain, key)) = &self.own else {
            return Ok(builder.with_no_client_auth());
        };
        // The parser's error could quote part of the key.
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|_| "no private key found; give one in PEM format, without a passphrase")?;
        let config = builder.with_client_auth_cert(certificates(chain)?, key);
        config.map_err(|error| {
            format!("the client certificate is unusable ({error}); give it with its own key")
        })
    }
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let sections: Result<_, _> = CertificateDer::pem_slice_iter(pem).collect();
    sections.map_err(|_| "a certificate has malformed PEM; copy it again")
}
