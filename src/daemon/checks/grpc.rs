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
use hyper_util::rt::TokioExecutor;
use percent_encoding::percent_decode_str;
use tokio::task::JoinSet;

use super::connect::{Endpoint, Tls};
use super::outcome::OUTPUT_BYTES_MAX;
use super::{CheckSpec, InvalidField, Status, describe};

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
    endpoint: Endpoint,
    /// Empty for the server as a whole.
    service: String,
    tls: Option<Tls>,
}

impl GrpcCheck {
    pub(super) fn new(target: &str, spec: &CheckSpec) -> Result<Self, InvalidField> {
        let (address, service) = target.split_once('/').unwrap_or((target, ""));
        Ok(GrpcCheck {
            endpoint: Endpoint::parse("grpc", address)?,
            service: service.to_owned(),
            tls: spec.grpc_use_tls.then(|| Tls::new(spec)).transpose()?,
        })
    }

    pub(super) async fn run(&self) -> Result<(Status, String), String> {
        let stream = self.endpoint.open(self.tls.as_ref(), b"h2").await?;
        let handshake = http2::handshake(TokioExecutor::new(), stream).await;
        let (mut sender, connection) = handshake.map_err(describe)?;
        // Dropping the set closes the connection.
        let mut tasks = JoinSet::new();
        tasks.spawn(connection);

        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let request = Request::post(format!("{scheme}://{}{METHOD}", self.endpoint))
            .header(CONTENT_TYPE, "application/grpc")
            .header(TE, "trailers")
            .body(Full::new(encode_request(&self.service)))
            .map_err(describe)?;
        let response = sender.send_request(request).await.map_err(describe)?;
        let (head, body) = response.into_parts();
        if !head.status.is_success() {
            return Err(format!("HTTP {}", head.status));
        }
        let body = Limited::new(body, OUTPUT_BYTES_MAX).collect().await;
        let body = body.map_err(|error| error.to_string())?;
        // A call that fails before any message has its status in the headers.
        call_status(body.trailers().unwrap_or(&head.headers))?;
        match body.to_bytes().get(PREFIX_BYTES..) {
            Some([STATUS_KEY, 1, ..]) => Ok((Status::Passing, "SERVING".into())),
            Some([STATUS_KEY, 2, ..]) => Err("NOT_SERVING".into()),
            _ => Err("UNKNOWN".into()),
        }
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
    while length >= 0x80 {
        message.push(length as u8 | 0x80);
        length >>= 7;
    }
    message.push(length as u8);
    message.extend(service.bytes());
    let length = (message.len() as u32).to_be_bytes();
    [&[0][..], &length[..], &message[..]].concat().into()
}

fn call_status(trailers: &HeaderMap) -> Result<(), String> {
    let text = |name: &str| trailers.get(name)?.to_str().ok();
    match text("grpc-status") {
        Some("0") => Ok(()),
        Some(code) => {
            let message = percent_decode_str(text("grpc-message").unwrap_or("no message"));
            Err(format!("status {code} ({})", message.decode_utf8_lossy()))
        }
        None => Err("the response has no grpc-status".into()),
    }
}
