//! The TLS client of webhooks and checks, which trusts the system's certificates or any server.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use tokio::net::TcpStream;

use super::verifier::{TrustStore, algorithms};
use super::{client, connect, server_name};
use crate::connector::{Encryption, Handshake, Stream};

/// How long the system's CA certificates are cached. They can change while the agent runs.
const ROOTS_LIFETIME: Duration = Duration::from_secs(60);

/// The options of a TLS client. By default, it verifies the host with the system's CA certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tls {
    /// The name to expect in the certificate, if it is not the host.
    pub(crate) server_name: Option<ServerName<'static>>,
    /// Whether to accept any server, whatever its certificate.
    pub(crate) skip_verify: bool,
}

impl Encryption for Tls {
    fn handshake<'a>(
        &'a self,
        stream: TcpStream,
        host: &'a str,
        protocol: &'a str,
    ) -> Handshake<'a> {
        Box::pin(async move {
            let verifier: Arc<dyn ServerCertVerifier> = if self.skip_verify {
                Arc::new(AnyServer)
            } else {
                tokio::task::spawn_blocking(system_roots).await??
            };
            let config = client(verifier)?.with_no_client_auth();
            self.connect(config, stream, host, protocol).await
        })
    }
}

impl Tls {
    /// Performs a handshake with these options, and otherwise with `config`.
    pub(crate) async fn connect(
        &self,
        mut config: ClientConfig,
        stream: TcpStream,
        host: &str,
        protocol: &str,
    ) -> io::Result<Box<dyn Stream>> {
        let name = match &self.server_name {
            Some(name) => name.clone(),
            None => server_name(host)?,
        };
        // `config` may come from another caller than `handshake`, with a verifier of its own.
        if self.skip_verify {
            config
                .dangerous()
                .set_certificate_verifier(Arc::new(AnyServer));
        }
        // A resumed session would hide an expired certificate.
        config.resumption = Resumption::disabled();
        config.alpn_protocols = vec![protocol.into()];
        connect(Arc::new(config), name, stream).await
    }
}

/// Loads the system's CA certificates, or those in `SSL_CERT_FILE`.
fn system_roots() -> io::Result<Arc<TrustStore>> {
    static CACHE: Mutex<Option<(Instant, Arc<TrustStore>)>> = Mutex::new(None);
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    // An empty store is not kept, so that installing certificates takes effect at once.
    cache.take_if(|(loaded, roots)| loaded.elapsed() > ROOTS_LIFETIME || roots.is_empty());
    let (_, roots) = cache.get_or_insert_with(|| {
        let roots = TrustStore::new(rustls_native_certs::load_native_certs().certs);
        (Instant::now(), Arc::new(roots))
    });
    if roots.is_empty() {
        let problem = "no CA certificates found; install ca-certificates or set SSL_CERT_FILE";
        return Err(io::Error::other(problem));
    }
    Ok(Arc::clone(roots))
}

/// Accepts any server. A handshake signature only proves that the server holds the key of its certificate, which is not
/// verified here. Signatures are therefore not checked either, and any type of key will do.
#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _der: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _der: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _der: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = algorithms().supported_schemes();
        // The provider cannot verify these, which does not matter here.
        schemes.extend([
            SignatureScheme::ECDSA_NISTP521_SHA512,
            SignatureScheme::ED448,
        ]);
        schemes
    }
}
