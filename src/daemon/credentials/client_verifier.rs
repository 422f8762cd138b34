//! Verifies the certificates of clients. A listed certificate that is not a CA admits only itself.
//!
//! webpki treats every trusted certificate as an issuer, so the holder of a listed client certificate could otherwise
//! sign further ones.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

use crate::connector::tls::issuer::may_issue;

#[derive(Debug)]
pub(super) struct ClientVerifier {
    /// The certificates in the file `tls_client_ca`.
    listed: Vec<CertificateDer<'static>>,
    /// Treats every listed certificate as an issuer, so it verifies only the certificates that are listed themselves.
    by_any: Arc<dyn ClientCertVerifier>,
    /// Trusts only the listed CAs, and verifies all other certificates. `None` if no CA is listed.
    by_authorities: Option<Arc<dyn ClientCertVerifier>>,
    /// Whether a client without a certificate is refused.
    is_mandatory: bool,
}

impl ClientVerifier {
    pub(crate) fn new(
        listed: Vec<CertificateDer<'static>>,
        is_mandatory: bool,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, String> {
        let trusting = |is_issuer: fn(&CertificateDer<'_>) -> bool| {
            let mut roots = RootCertStore::empty();
            for certificate in listed.iter().filter(|certificate| is_issuer(certificate)) {
                roots
                    .add(certificate.clone())
                    .map_err(|error| error.to_string())?;
            }
            let builder =
                WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
            builder.build().map_err(|error| error.to_string())
        };
        Ok(ClientVerifier {
            by_any: trusting(|_| true)?,
            // Building a verifier fails if it has no roots.
            by_authorities: trusting(may_issue).ok(),
            listed,
            is_mandatory,
        })
    }

    /// Whether a CA is listed, or a certificate that passes by itself.
    pub(super) fn admits_anybody(&self) -> bool {
        let passes = |der| self.verify_client_cert(der, &[], UnixTime::now()).is_ok();
        self.by_authorities.is_some() || self.listed.iter().any(passes)
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verifier = match &self.by_authorities {
            _ if self.listed.contains(der) => &self.by_any,
            Some(verifier) => verifier,
            None => return Err(CertificateError::UnknownIssuer.into()),
        };
        verifier.verify_client_cert(der, intermediates, now)
    }

    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.by_any.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.by_any.verify_tls12_signature(message, der, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.by_any.verify_tls13_signature(message, der, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.by_any.supported_verify_schemes()
    }
}
