//! TCP and TLS connections for checks.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use hyper::http::uri::Authority;
use hyper_util::rt::TokioIo;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{CheckSpec, InvalidField, describe};

/// How long the system's CA certificates are cached. They can change while the agent runs.
const ROOTS_LIFETIME: Duration = Duration::from_secs(60);

/// A connection with or without TLS.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A host name or IP address, and a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    /// An IPv6 address is in brackets.
    pub(super) host: String,
    pub(super) port: u16,
}

impl Endpoint {
    /// Parses `HOST:PORT`. An empty host means `localhost`.
    pub(super) fn parse(field: &'static str, text: &str) -> Result<Self, InvalidField> {
        let authority = text.parse::<Authority>().ok();
        let endpoint = authority.and_then(|authority| Self::of(&authority, None));
        endpoint.filter(|_| !text.contains('@')).ok_or_else(|| {
            let problem = format!("expected HOST:PORT, such as \"localhost:8080\", not {text:?}");
            InvalidField::new(field, problem)
        })
    }

    /// Returns `None` if the port is invalid, or is missing and has no default.
    pub(super) fn of(authority: &Authority, default_port: Option<u16>) -> Option<Self> {
        let host = authority.host();
        let port = match authority.port_u16() {
            None if authority.as_str().ends_with(host) => default_port,
            port => port,
        };
        Some(Endpoint {
            host: if host.is_empty() { "localhost" } else { host }.to_owned(),
            port: port.filter(|&port| port != 0)?,
        })
    }

    fn bare_host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    pub(super) async fn connect(&self) -> Result<TcpStream, String> {
        let stream = TcpStream::connect((self.bare_host(), self.port)).await;
        stream.map_err(describe)
    }

    /// Opens a connection for hyper. `protocol` is its ALPN name.
    pub(super) async fn open(
        &self,
        tls: Option<&Tls>,
        protocol: &[u8],
    ) -> Result<TokioIo<Box<dyn Stream>>, String> {
        let stream = self.connect().await?;
        stream.set_nodelay(true).map_err(describe)?;
        let Some(tls) = tls else {
            return Ok(TokioIo::new(Box::new(stream)));
        };
        let name = match &tls.server_name {
            Some(name) => name.clone(),
            None => ServerName::try_from(self.bare_host().to_owned()).map_err(describe)?,
        };
        let mut config = tls.config().await?;
        config.alpn_protocols = vec![protocol.to_vec()];
        let connector = TlsConnector::from(Arc::new(config));
        let stream = connector.connect(name, stream).await.map_err(describe)?;
        Ok(TokioIo::new(Box::new(stream)))
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// The TLS options of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Tls {
    server_name: Option<ServerName<'static>>,
    skip_verify: bool,
}

impl Tls {
    pub(super) fn new(spec: &CheckSpec) -> Result<Self, InvalidField> {
        let name = spec.tls_server_name.clone().map(ServerName::try_from);
        let invalid = |_| InvalidField::new("tls_server_name", "expected a host name");
        Ok(Tls {
            server_name: name.transpose().map_err(invalid)?,
            skip_verify: spec.tls_skip_verify,
        })
    }

    async fn config(&self) -> Result<ClientConfig, String> {
        let provider = crypto::ring::default_provider();
        let algorithms = provider.signature_verification_algorithms;
        let builder = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .map_err(describe)?;
        let builder = if self.skip_verify {
            let verifier = Arc::new(AnyCertificate(algorithms));
            builder
                .dangerous()
                .with_custom_certificate_verifier(verifier)
        } else {
            let roots = tokio::task::spawn_blocking(system_roots).await;
            builder.with_root_certificates(roots.map_err(describe)?)
        };
        Ok(builder.with_no_client_auth())
    }
}

/// Loads the system's CA certificates, or those in `SSL_CERT_FILE`.
fn system_roots() -> Arc<RootCertStore> {
    static CACHE: Mutex<Option<(Instant, Arc<RootCertStore>)>> = Mutex::new(None);
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    cache.take_if(|(loaded, _)| loaded.elapsed() > ROOTS_LIFETIME);
    let (_, roots) = cache.get_or_insert_with(|| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        (Instant::now(), Arc::new(roots))
    });
    Arc::clone(roots)
}

/// Implements `tls_skip_verify`. Handshake signatures are still verified.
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
