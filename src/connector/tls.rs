//! TLS for outgoing connections.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{Encryption, Handshake, Stream};

/// How long the system's CA certificates are cached. They can change while the agent runs.
const ROOTS_LIFETIME: Duration = Duration::from_secs(60);

/// The options of a TLS client. By default, it verifies the host with the system's CA certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tls {
    /// The name to expect in the certificate, if it is not the host.
    pub(crate) server_name: Option<ServerName<'static>>,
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
            let name = match &self.server_name {
                Some(name) => name.clone(),
                None => ServerName::try_from(host.to_owned()).map_err(io::Error::other)?,
            };
            let mut config = self.config().await?;
            config.alpn_protocols = vec![protocol.into()];
            let stream = TlsConnector::from(Arc::new(config)).connect(name, stream);
            Ok(Box::new(stream.await?) as Box<dyn Stream>)
        })
    }
}

impl Tls {
    async fn config(&self) -> io::Result<ClientConfig> {
        let provider = crypto::ring::default_provider();
        let algorithms = provider.signature_verification_algorithms;
        let builder = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?;
        let builder = if self.skip_verify {
            let verifier = Arc::new(AnyCertificate(algorithms));
            builder
                .dangerous()
                .with_custom_certificate_verifier(verifier)
        } else {
            builder.with_root_certificates(tokio::task::spawn_blocking(system_roots).await??)
        };
        Ok(builder.with_no_client_auth())
    }
}

/// Loads the system's CA certificates, or those in `SSL_CERT_FILE`.
fn system_roots() -> io::Result<Arc<RootCertStore>> {
    static CACHE: Mutex<Option<(Instant, Arc<RootCertStore>)>> = Mutex::new(None);
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    cache.take_if(|(loaded, roots)| loaded.elapsed() > ROOTS_LIFETIME || roots.is_empty());
    let (_, roots) = cache.get_or_insert_with(|| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        (Instant::now(), Arc::new(roots))
    });
    if roots.is_empty() {
        let problem = "no CA certificates found; install ca-certificates or set SSL_CERT_FILE";
        return Err(io::Error::other(problem));
    }
    Ok(Arc::clone(roots))
}

/// Implements [`Tls::skip_verify`]. Handshake signatures are still verified.
#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _certificate: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
