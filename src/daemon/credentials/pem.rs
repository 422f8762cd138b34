//! Reads certificates and private keys from PEM files.

use std::path::Path;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::secret::FILE_BYTES_MAX;
use crate::system::secret_file::{Access, CredentialError, read_lossy};

/// The certificates of a PEM file, at least one.
pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, CredentialError> {
    let pem = read_lossy(path, Access::Any, FILE_BYTES_MAX)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    // The parser's error could quote a private key in the same file.
    let found = found.map_err(|_| unusable(path, "malformed PEM"))?;
    if found.is_empty() {
        let problem = "contains no certificate; expected a PEM file with BEGIN CERTIFICATE";
        return Err(CredentialError::new(path, problem));
    }
    Ok(found)
}

/// The first private key of a PEM file.
pub(crate) fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, CredentialError> {
    let pem = read_lossy(path, Access::Any, FILE_BYTES_MAX)?;
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| no_key(path))
}

/// Omits the parser's error, which could quote part of the key.
fn no_key(path: &Path) -> CredentialError {
    let problem = "contains no usable private key; expected a PEM file with BEGIN PRIVATE KEY and no \
         passphrase";
    CredentialError::new(path, problem)
}

pub(crate) fn unusable(path: &Path, reason: &str) -> CredentialError {
    let problem = format!("cannot be used ({reason}); expected a PEM file of certificates");
    CredentialError::new(path, problem)
}
