//! The reasons for which a request gets no response.

use std::error::Error as StdError;
use std::time::Duration;
use std::{io, iter};

use hyper::http;
use thiserror::Error;

/// A failed connection or request.
///
/// The text is logged and shown to API clients. It never contains a URL's path, query or
/// credentials, which can be secrets.
#[derive(Debug, Error)]
pub(crate) enum Error {
    #[error("cannot resolve the host: {0}")]
    Resolve(String),
    #[error("{0}")]
    Connect(io::Error),
    #[error("TLS handshake failed: {0}")]
    Tls(io::Error),
    #[error("timed out after {0:?}")]
    Timeout(Duration),
    /// The exchange broke off, or a message was invalid or too large.
    #[error("{}", with_causes(.0.as_ref()))]
    Protocol(Box<dyn StdError + Send + Sync>),
}

impl From<hyper::Error> for Error {
    fn from(error: hyper::Error) -> Self {
        Error::Protocol(error.into())
    }
}

impl From<http::Error> for Error {
    fn from(error: http::Error) -> Self {
        Error::Protocol(error.into())
    }
}

/// hyper's own messages omit the IO error.
fn with_causes(error: &(dyn StdError + Send + Sync)) -> String {
    let causes = iter::successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
