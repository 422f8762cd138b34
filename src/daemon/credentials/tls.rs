//! Certificates and private keys from files, for the server and for clients.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ServerConfig};

use super::client_verifier::ClientVerifier;
use super::login::Login;
use super::pem::{certificates, private_key, unusable};
use super::server_files::{HttpSecurity, TlsClientAuth};
use crate::connector::tls::verifier::TrustStore;
use crate::connector::tls::{self, provider};
use crate::system::secret_file::CredentialError;

/// The usual location of the system's CA certificates. It only names them in errors.
const SYSTEM: &str = "/etc/ssl/certs";

/// The files that configure an HTTPS client.
#[derive(Clone, Copy, Default)]
pub(crate) struct ClientFiles<'a> {
    /// The trusted CA certificates; `None` uses the system's.
    pub(crate) ca: Option<&'a Path>,
    /// The certificates of the agent on this host. Its own is then *pinned*: trusted under any address.
    pub(crate) server: Option<&'a Login>,
    /// The client certificate and its private key.
    pub(crate) own: Option<(&'a Path, &'a Path)>,
}

/// Builds the server's TLS configuration, or `None` if TLS is off.
///
/// # Errors
/// A file that cannot be used.
pub(super) fn server(files: &HttpSecurity) -> Result<Option<Arc<ServerConfig>>, CredentialError> {
    let (Some(certificate), Some(key)) = (&files.certificate, &files.key) else {
        return Ok(None);
    };
    let builder = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| unusable(certificate, &error.to_string()))?;
    let builder = match &files.client_ca {
        None => builder.with_no_client_auth(),
        Some(path) => {
            let is_mandatory = files.client_auth == TlsClientAuth::Required;
            let verifier = ClientVerifier::new(certificates(path)?, is_mandatory, &provider());
            builder.with_client_cert_verifier(Arc::new(
                verifier.map_err(|error| unusable(path, &error))?,
            ))
        }
    };
    let mut config = builder
        .with_single_cert(certificates(certificate)?, private_key(key)?)
        .map_err(|error| mismatch(key, certificate, &error))?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Some(Arc::new(config)))
}

/// A warning about a file of client CAs with which no client can connect.
pub(crate) fn client_ca_problem(files: &HttpSecurity) -> Option<CredentialError> {
    let path = files.client_ca.as_deref().filter(|path| path.is_file())?;
    let is_mandatory = true;
    let verifier = ClientVerifier::new(certificates(path).ok()?, is_mandatory, &provider()).ok()?;
    let problem = "admits no client, because it contains neither a CA nor a valid self-signed \
                   client certificate; add the certificate of the CA that issues the clients' ones";
    (!verifier.admits_anybody()).then(|| CredentialError::new(path, problem))
}

/// Builds a client's TLS configuration.
///
/// # Errors
/// Fails if a file is unusable or no CA certificates are available.
pub(crate) fn client(files: ClientFiles<'_>) -> Result<ClientConfig, CredentialError> {
    trusting(trust_store(files)?, files)
}

/// The configuration for health checks. Like [`client`], but trusts the system's CAs as well as `ca`, and also accepts
/// a server's certificate for `other_name`.
pub(crate) fn private_client(
    ca: Option<&Path>,
    own: Option<(&Path, &Path)>,
    other_name: Option<&str>,
) -> Result<ClientConfig, CredentialError> {
    let mut roots = ca.map(certificates).transpose()?.unwrap_or_default();
    roots.extend(of_system().unwrap_or_default());
    let server = None;
    let other_name = other_name.and_then(|name| name.to_owned().try_into().ok());
    trusting(
        TrustStore::new(roots).or_named(other_name),
        ClientFiles { ca, server, own },
    )
}

fn trusting(roots: TrustStore, files: ClientFiles<'_>) -> Result<ClientConfig, CredentialError> {
    let builder = tls::client(Arc::new(roots))
        .map_err(|error| unusable(files.ca.unwrap_or(Path::new(SYSTEM)), &error.to_string()))?;
    let Some((certificate, key)) = files.own else {
        return Ok(builder.with_no_client_auth());
    };
    builder
        .with_client_auth_cert(certificates(certificate)?, private_key(key)?)
        .map_err(|error| mismatch(key, certificate, &error))
}

fn trust_store(files: ClientFiles<'_>) -> Result<TrustStore, CredentialError> {
    // The chain starts with the local server's own certificate. It is empty for any other server.
    let chain = files.server.map(Login::certificates).unwrap_or_default();
    let roots = match files.ca {
        Some(path) => certificates(path)?,
        None if chain.is_empty() => of_system()?,
        // The local server's own certificate is pinned below. Its issuers are trusted too, because after a renewal the
        // file has the new certificate, while the server presents the old one until it is reloaded.
        None => [of_system().unwrap_or_default(), chain.clone()].concat(),
    };
    Ok(TrustStore::new(roots).pinning(chain.into_iter().next()))
}

/// Loads the system's CA certificates, or those in `SSL_CERT_FILE`.
fn of_system() -> Result<Vec<CertificateDer<'static>>, CredentialError> {
    let found = rustls_native_certs::load_native_certs().certs;
    if found.is_empty() {
        let problem = "no CA certificates found; install ca-certificates, set SSL_CERT_FILE, or pass \
             --ca-file to client commands";
        return Err(CredentialError::new(Path::new(SYSTEM), problem));
    }
    Ok(found)
}

fn mismatch(key: &Path, certificate: &Path, error: &rustls::Error) -> CredentialError {
    let certificate = certificate.display();
    let problem =
        format!("does not match {certificate} ({error}); use the private key of that certificate");
    CredentialError::new(key, problem)
}
