//! Verifies the certificates of servers.
//!
//! The Web PKI's rules reject what `openssl` makes by default: a self-signed certificate is marked
//! as a CA, may have no alternative names, and may be of version 1. A certificate that is itself in
//! the trust store therefore needs only to be current and to name the server.
//!
//! If a certificate in the trust store is marked as a CA, the certificates that it signs are trusted too. Version 1 has
//! no such mark, so a certificate of that version counts as a CA if it is self-issued.
//!
//! This verifier rejects RSA keys below 2,048 bits, and P-521 and Ed448 keys. The setting `tls_skip_verify` bypasses
//! it. Short RSA keys then work, and so do P-521 and Ed448 keys if the server speaks TLS 1.3.

use std::collections::BTreeSet;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use sha2::{Digest, Sha256};
use webpki::RawPublicKeyEntity;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::{DB, rfc5280, rfc5912};
use x509_cert::der::{Decode, Encode, SliceReader};
use x509_cert::{Certificate, Version};

use super::issuer::may_issue;

/// The size of a 2,048-bit modulus. An RSA key whose whole encoding is shorter must have fewer bits.
const RSA_KEY_BYTES_MIN: usize = 256;

/// Accepts the certificates in a trust store, and those that its CAs have issued.
#[derive(Debug)]
pub(crate) struct TrustStore {
    /// The trusted certificates that may issue others.
    roots: RootCertStore,
    /// The hashes of all trusted certificates, which a server may present as its own.
    fingerprints: BTreeSet<[u8; 32]>,
    algorithms: WebPkiSupportedAlgorithms,
    /// A server with the key of this certificate is accepted without further checks.
    pinned: Option<CertificateDer<'static>>,
    /// A name that is accepted in place of the one that the client connected to.
    other_name: Option<ServerName<'static>>,
}

impl TrustStore {
    pub(crate) fn new(mut certificates: Vec<CertificateDer<'_>>) -> Self {
        // Certificates that cannot be parsed are ignored.
        certificates.retain(|der| webpki::anchor_from_trusted_cert(der).is_ok());
        let mut store = TrustStore {
            roots: RootCertStore::empty(),
            fingerprints: certificates.iter().map(fingerprint).collect(),
            algorithms: algorithms(),
            pinned: None,
            other_name: None,
        };
        store
            .roots
            .add_parsable_certificates(certificates.into_iter().filter(may_issue));
        store
    }

    /// Also accepts a server that has the key of `pinned`, or a valid certificate for the first DNS name in `pinned`.
    /// A command uses this to trust the local agent by the agent's own certificate file.
    pub(crate) fn pinning(self, pinned: Option<CertificateDer<'static>>) -> Self {
        let other_name = pinned.as_ref().and_then(first_name);
        TrustStore {
            pinned,
            ..self.or_named(other_name)
        }
    }

    /// Also accepts a server that has a valid certificate for `other_name`.
    pub(crate) fn or_named(self, other_name: Option<ServerName<'static>>) -> Self {
        TrustStore { other_name, ..self }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.fingerprints.is_empty()
    }
}

impl ServerCertVerifier for TrustStore {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(pinned) = &self.pinned
            && public_key(pinned)? == public_key(der)?
        {
            return Ok(ServerCertVerified::assertion());
        }

        // The server presents a certificate that is itself in the trust store.
        if self.fingerprints.contains(&fingerprint(der))
            && let Ok(certificate) = Certificate::from_der(der)
        {
            verify_trusted(&certificate, der, name, now)?;
            return Ok(ServerCertVerified::assertion());
        }

        // Any other certificate needs a chain to a trusted CA, and must be for `name` or `other_name`.
        let roots = &self.roots;
        let all = self.algorithms.all;
        let chained = ParsedCertificate::try_from(der).and_then(|leaf| {
            verify_server_cert_signed_by_trust_anchor(&leaf, roots, intermediates, now, all)?;
            Ok(leaf)
        });
        let leaf =
            chained.map_err(|error| explain_chain(&error, der).map_or(error, Error::General))?;
        verify_server_name(&leaf, name)
            .or_else(|error| verify_server_name(&leaf, self.other_name.as_ref().ok_or(error)?))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // Signatures are verified with the bare key, because rustls's usual functions refuse certificates of version 1.
        let key = public_key(der)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
        // In TLS 1.2, a scheme does not determine the curve, so each of its algorithms is tried.
        let mapping = self.algorithms.mapping.iter();
        let mut candidates = mapping
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, algorithms)| algorithms.iter());
        if candidates.any(|&algorithm| {
            key.verify_signature(algorithm, message, signed.signature())
                .is_ok()
        }) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        Err(explain_signature(der, signed))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(der)?;
        rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
            .map_err(|_| explain_signature(der, signed))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

pub(super) fn algorithms() -> WebPkiSupportedAlgorithms {
    super::provider().signature_verification_algorithms
}

fn first_name(der: &CertificateDer<'_>) -> Option<ServerName<'static>> {
    let certificate = webpki::EndEntityCert::try_from(der).ok()?;
    let mut names = certificate.valid_dns_names();
    names.find_map(|name| name.to_owned().try_into().ok())
}

fn fingerprint(der: &CertificateDer<'_>) -> [u8; 32] {
    Sha256::digest(der).into()
}

/// Verifies a certificate that is in the trust store. Its common name counts only if it has no
/// alternative names.
fn verify_trusted(
    certificate: &Certificate,
    der: &CertificateDer<'_>,
    name: &ServerName<'_>,
    now: UnixTime,
) -> Result<(), Error> {
    let fields = certificate.tbs_certificate();
    let (not_before, not_after) = (fields.validity().not_before, fields.validity().not_after);
    let period = not_before.to_unix_duration().as_secs()..=not_after.to_unix_duration().as_secs();
    if !period.contains(&now.as_secs()) {
        return Err(Error::General(format!(
            "the certificate is valid only from {not_before} to {not_after}; renew it"
        )));
    }

    let mut extensions = fields.extensions().into_iter().flatten();
    if extensions.any(|extension| extension.extn_id == rfc5280::ID_CE_SUBJECT_ALT_NAME) {
        return verify_server_name(&ParsedCertificate::try_from(der)?, name);
    }

    let common_name = fields
        .subject()
        .common_name()
        .ok()
        .flatten()
        .map(String::from)
        .unwrap_or_default();
    let name = name.to_str();
    // For `db.example.com`, the common name may also be `*.example.com`.
    let wildcard = name
        .split_once('.')
        .map(|(_, parent)| format!("*.{parent}"));
    let mut patterns = [Some(&*name), wildcard.as_deref()].into_iter().flatten();
    if patterns.any(|pattern| pattern.eq_ignore_ascii_case(&common_name)) {
        return Ok(());
    }

    Err(Error::General(format!(
        "the certificate is for {common_name:?}, not {name:?}; reissue it or use its name"
    )))
}

fn public_key(der: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    let parsed = ParsedCertificate::try_from(der).map(|leaf| leaf.subject_public_key_info());
    // The parser of rustls refuses certificates of version 1, so a general X.509 parser is the fallback.
    parsed.or_else(|error| {
        let certificate = Certificate::from_der(der);
        let key =
            certificate.and_then(|leaf| leaf.tbs_certificate().subject_public_key_info().to_der());
        key.map(Into::into).map_err(|_| error)
    })
}

/// The cause and remedy for the common reasons why a certificate has no valid chain.
fn explain_chain(error: &Error, der: &CertificateDer<'_>) -> Option<String> {
    let certificate = Certificate::from_der(der).ok()?;
    let fields = certificate.tbs_certificate();
    if fields.issuer() == fields.subject() {
        return Some("the certificate is self-signed; add it to the trust store".into());
    }
    if fields.version() == Version::V1 {
        return Some("the certificate is X.509 version 1; reissue it with a subjectAltName".into());
    }
    let Error::InvalidCertificate(
        CertificateError::UnsupportedSignatureAlgorithmContext {
            signature_algorithm_id: id,
            ..
        }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
            signature_algorithm_id: id,
            ..
        },
    ) = error
    else {
        return None;
    };
    let oid = ObjectIdentifier::decode(&mut SliceReader::new(id).ok()?).ok()?;
    let algorithm = DB.by_oid(&oid).map_or(oid.to_string(), str::to_owned);
    Some(format!(
        "a certificate is signed with {algorithm}, which is not supported with its issuer's key; \
         use SHA-256 with RSA or P-256"
    ))
}

/// The error for a handshake signature that does not verify. A short RSA key fails in the same way as a wrong
/// signature, so the key's size tells them apart.
fn explain_signature(der: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Error {
    let is_weak = Certificate::from_der(der).is_ok_and(|certificate| {
        let key = certificate.tbs_certificate().subject_public_key_info();
        key.algorithm.oid == rfc5912::RSA_ENCRYPTION
            && key.subject_public_key.raw_bytes().len() < RSA_KEY_BYTES_MIN
    });
    Error::General(if is_weak {
        "RSA keys of under 2048 bits are not supported; use a longer key".into()
    } else {
        format!(
            "the server's {:?} signature does not match its certificate",
            signed.scheme
        )
    })
}
