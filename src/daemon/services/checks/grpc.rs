//! gRPC checks: one call of `grpc.health.v1.Health/Check`.
//!
//! The request and the response have one field each, so they are encoded here without a Protocol
//! Buffers library.

use std::fmt;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http2;
use hyper::header::{CONTENT_TYPE, TE};
use hyper::{HeaderMap, Request};
use hyper_util::rt::{TokioExecutor, TokioIo};
use percent_encoding::percent_decode_str;
use tokio::task::JoinSet;

use super::outcome::OUTPUT_BYTES_MAX;
use super::spec::endpoint;
use super::{Certificates, CheckSpec, InvalidField};
use crate::connector::tls::Tls;
use crate::connector::{Encryption, Endpoint, Error};
use crate::member::Health;

const METHOD: &str = "/grpc.health.v1.Health/Check";
/// The key of `HealthCheckRequest.service`: field 1, length-delimited.
const SERVICE_KEY: u8 = 0x0a;
/// The key of `HealthCheckResponse.status`: field 1, varint.
const STATUS_KEY: u8 = 0x08;
/// A gRPC message starts with a compression flag and a 32-bit length.
const PREFIX_BYTES: usize = 5;

/// A gRPC server and the service to ask about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GrpcCheck {
    pub(super) endpoint: Endpoint,
    /// Empty for the server as a whole.
    service: String,
    tls: Option<Tls>,
}

impl GrpcCheck {
    pub(super) fn new(target: &str, spec: &CheckSpec) -> Result<Self, InvalidField> {
        let (address, service) = target.split_once('/').unwrap_or((target, ""));
        Ok(GrpcCheck {
            endpoint: endpoint("grpc", address)?,
            service: service.to_owned(),
            tls: spec.grpc_use_tls.then(|| spec.tls()).transpose()?,
        })
    }

    pub(super) async fn run(&self, certificates: &Certificates) -> Result<(Health, String), Error> {
        let tls = self
            .tls
            .as_ref()
            .map(|options| certificates.client(options));
        let tls = tls.as_ref().map(|tls| tls as &dyn Encryption);
        let stream = TokioIo::new(self.endpoint.open(tls, "h2").await?);
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
        // Dropping the set closes the connection.
        let mut tasks = JoinSet::new();
        tasks.spawn(connection);

        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let request = Request::post(format!("{scheme}://{}{METHOD}", self.endpoint))
            .header(CONTENT_TYPE, "application/grpc")
            .header(TE, "trailers")
            .body(Full::new(encode_request(&self.service)))?;
        let (head, body) = sender.send_request(request).await?.into_parts();
        if !head.status.is_success() {
            return Ok((Health::Critical, format!("HTTP {}", head.status)));
        }
        let body = Limited::new(body, OUTPUT_BYTES_MAX).collect().await;
        let body = body.map_err(Error::Protocol)?;
        // A call that fails before any message has its status in the headers.
        if let Some(failure) = call_failure(body.trailers().unwrap_or(&head.headers)) {
            return Ok((Health::Critical, failure));
        }
        let (health, output) = match body.to_bytes().get(PREFIX_BYTES..) {
            Some([STATUS_KEY, 1, ..]) => (Health::Passing, "SERVING"),
            Some([STATUS_KEY, 2, ..]) => (Health::Critical, "NOT_SERVING"),
            _ => (Health::Critical, "UNKNOWN"),
        };
        Ok((health, output.into()))
    }
}

impl fmt::Display for GrpcCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.service.is_empty() { "" } else { "/" };
        write!(f, "{}{separator}{}", self.endpoint, self.service)
    }
}

fn encode_request(service: &str) -> Bytes {
    let mut message = vec![SERVICE_KEY];
    let mut length = service.len();
    // The length is a varint: seven bits per byte, lowest first, with the top bit set on all but the last byte.
    while length >= 0x80 {
        message.push(length as u8 | 0x80);
        length >>= 7;
    }
    message.push(length as u8);
    message.extend(service.bytes());
    // The prefix says that the message is not compressed, and gives its length.
    let length = (message.len() as u32).to_be_bytes();
    [&[0][..], &length[..], &message[..]].concat().into()
}

fn call_failure(trailers: &HeaderMap) -> Option<String> {
    let text = |name: &str| trailers.get(name)?.to_str().ok();
    match text("grpc-status") {
        Some("0") => None,
        Some(code) => {
            let message = percent_decode_str(text("grpc-message").unwrap_or("no message"));
            Some(format!("status {code} ({})", message.decode_utf8_lossy()))
        }
        None => Some("the response has no grpc-status".into()),
    }
}
