//! TLS for outgoing connections.

mod verifier;

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, ClientConfig, Error, PeerIncompatible, crypto};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use self::verifier::{AnyServer, TrustStore};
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
            Ok(Box::new(stream.await.map_err(explain)?) as Box<dyn Stream>)
        })
    }
}

impl Tls {
    async fn config(&self) -> io::Result<ClientConfig> {
        let verifier: Arc<dyn ServerCertVerifier> = if self.skip_verify {
            Arc::new(AnyServer)
        } else {
            tokio::task::spawn_blocking(system_roots).await??
        };
        let builder =
            ClientConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()))
                .with_safe_default_protocol_versions()
                .map_err(io::Error::other)?;
        let builder = builder
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        Ok(builder.with_no_client_auth())
    }
}

/// Loads the system's CA certificates, or those in `SSL_CERT_FILE`.
fn system_roots() -> io::Result<Arc<TrustStore>> {
    static CACHE: Mutex<Option<(Instant, Arc<TrustStore>)>> = Mutex::new(None);
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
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

/// Says what is unsupported, where TLS reports only that the handshake failed.
fn explain(error: io::Error) -> io::Error {
    let problem = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(Error::General(problem)) => problem.as_str(),
        Some(Error::AlertReceived(AlertDescription::HandshakeFailure)) => {
            "the server needs a client certificate or an unsupported algorithm, such as P-521, \
             Ed448, DSA or a CBC cipher; use an RSA, P-256, P-384 or Ed25519 key, and ECDHE with \
             AES-GCM or ChaCha20"
        }
        Some(
            Error::AlertReceived(AlertDescription::ProtocolVersion)
            | Error::PeerIncompatible(PeerIncompatible::ServerDoesNotSupportTls12Or13),
        ) => "versions before TLS 1.2 are not supported; enable a later one on the server",
        _ => return error,
    };
    io::Error::other(problem.to_owned())
}
