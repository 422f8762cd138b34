//! TLS for outgoing connections.
//!
//! The `webpki` crate reads the path length constraint of a CA certificate as one byte. A server is therefore rejected
//! if an intermediate certificate in its chain has a constraint above 255.

pub(crate) mod issuer;
#[cfg(feature = "daemon")]
mod system;
pub(crate) mod verifier;

use std::io;
use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, ClientConfig, ConfigBuilder, Error, PeerIncompatible};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

#[cfg(feature = "daemon")]
pub(crate) use self::system::Tls;
use super::{Encryption, Handshake, Stream};

/// The cryptography of all TLS connections.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but the other provider brings 69 MB of C"
)]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// Starts the configuration of a client that accepts the servers that `verifier` does.
pub(crate) fn client(
    verifier: Arc<dyn ServerCertVerifier>,
) -> io::Result<ConfigBuilder<ClientConfig, WantsClientCert>> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?;
    Ok(builder
        .dangerous()
        .with_custom_certificate_verifier(verifier))
}

/// This implementation ignores the ALPN name. A server that is offered none assumes HTTP/1.1.
impl Encryption for Arc<ClientConfig> {
    fn handshake<'a>(&'a self, stream: TcpStream, host: &'a str, _: &'a str) -> Handshake<'a> {
        Box::pin(async move { connect(Arc::clone(self), server_name(host)?, stream).await })
    }
}

fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    ServerName::try_from(host.to_owned()).map_err(io::Error::other)
}

async fn connect(
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
    stream: TcpStream,
) -> io::Result<Box<dyn Stream>> {
    let stream = TlsConnector::from(config).connect(name, stream);
    Ok(Box::new(stream.await.map_err(explain)?))
}

/// Says what is unsupported, where TLS reports only that the handshake failed.
fn explain(error: io::Error) -> io::Error {
    let problem = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        // Our own verifier reports its findings in this variant.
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
