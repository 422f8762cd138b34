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

impl Error {
    /// The error of the socket or of TLS, if one is the cause.
    pub(crate) fn io_cause(&self) -> Option<&io::Error> {
        match self {
            Error::Connect(error) | Error::Tls(error) => Some(error),
            Error::Protocol(error) => iter::successors(error.source(), |&cause| cause.source())
                .find_map(|cause| cause.downcast_ref()),
            Error::Resolve(_) | Error::Timeout(_) => None,
        }
    }

    /// Whether the server has sent something other than HTTP.
    pub(crate) fn is_not_http(&self) -> bool {
        matches!(self, Error::Protocol(error) if error.downcast_ref().is_some_and(hyper::Error::is_parse))
    }
}

/// The message of `error`, followed by those of its causes. hyper's own messages omit the I/O error.
fn with_causes(error: &(dyn StdError + Send + Sync)) -> String {
    let causes = iter::successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
