//! A single HTTP request to a URL, on a connection of its own.

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, HOST};
use hyper::{HeaderMap, Method, StatusCode};

use super::url::Url;
use super::{Connection, Encryption, Error};

/// An upper bound on the headers that hyper adds to a request.
const HYPER_HEADERS: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) method: Method,
    pub(crate) url: Url,
    /// These replace the headers that are derived from the URL and the body.
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

/// A response whose body has not been read.
pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    body: Incoming,
    /// Keeps the socket open while the body is read.
    _connection: Connection,
}

impl Request {
    /// Sends the request. `defaults` are headers that apply unless the request sets them. A redirect is returned like
    /// any other response. `tls` applies if the URL's scheme is `https`.
    pub(crate) async fn send(
        &self,
        defaults: &[(&str, &str)],
        tls: &dyn Encryption,
    ) -> Result<Response, Error> {
        let mut request = hyper::Request::builder()
            .method(&self.method)
            .uri(self.url.target())
            .header(HOST, self.url.host_header());
        for &(name, value) in defaults {
            request = request.header(name, value);
        }
        if let Some(credentials) = self.url.basic_auth() {
            request = request.header(AUTHORIZATION, credentials);
        }
        // hyper omits a length of zero, and some servers then respond with 411.
        if matches!(self.method, Method::POST | Method::PUT | Method::PATCH) {
            request = request.header(CONTENT_LENGTH, self.body.len());
        }
        let mut request = request.body(Full::new(self.body.clone()))?;
        // `HeaderMap` panics if it outgrows its limit, so room for these headers and hyper's own is reserved first.
        let headers = request.headers_mut();
        let reserved = headers.try_reserve(self.headers.keys_len() + HYPER_HEADERS);
        reserved.map_err(|_| Error::Protocol("the request has too many headers".into()))?;
        headers.extend(self.headers.clone());

        let tls = self.url.is_https().then_some(tls);
        let mut connection = Connection::open(self.url.endpoint(), tls).await?;
        let (head, body) = connection.send(request).await?.into_parts();
        Ok(Response {
            status: head.status,
            headers: head.headers,
            body,
            _connection: connection,
        })
    }
}

impl Response {
    /// Appends the body to `buffer` until the body ends or `buffer` has at least `length` bytes. After an
    /// error or a cancellation, `buffer` has what arrived.
    pub(crate) async fn read(mut self, buffer: &mut Vec<u8>, length: usize) -> Result<(), Error> {
        while buffer.len() < length
            && let Some(chunk) = self.chunk().await?
        {
            buffer.extend_from_slice(&chunk);
        }
        Ok(())
    }

    /// The next part of the body, or `None` at its end. Cancelling this loses nothing.
    pub(crate) async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        let frame = self.body.frame().await.transpose()?;
        // A frame of trailers has no data, and gives an empty part.
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}
