//! `http` and `https` URLs.
//!
//! [`Uri`] parses them. Like servers, it accepts characters that RFC 3986 does not, such as the
//! brackets in `?id[]=1`, and they are sent as written. `fluent_uri` resolves relative references.

use std::fmt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use fluent_uri::UriRef;
use hyper::Uri;
use hyper::http::uri::Authority;
use percent_encoding::{
    AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode_str, percent_encode, utf8_percent_encode,
};

use super::Endpoint;

/// Bytes that are percent-encoded for the request, besides those above ASCII.
const UNSENDABLE: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');
/// The characters that `join` escapes to hide them from `fluent_uri`, which needs only `/`, `.` and `?` to resolve a
/// relative reference.
const OPAQUE: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'?');

/// An absolute URL. It displays without its credentials and query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Url {
    uri: Uri,
    endpoint: Endpoint,
    /// `USER[:PASSWORD]`. It is kept separately because [`Uri`] ignores its case in comparisons, and would treat two
    /// different passwords as equal.
    userinfo: Option<String>,
}

impl Url {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let uri: Uri = text.parse().ok()?;
        let authority = uri.authority()?;
        let userinfo = authority.as_str().rsplit_once('@');
        Some(Url {
            endpoint: Endpoint::of(authority, Some(default_port(&uri)?))?,
            userinfo: userinfo.map(|(userinfo, _)| userinfo.to_owned()),
            uri,
        })
    }

    /// Percent-encodes the bytes that a request cannot contain, such as spaces.
    pub(crate) fn escape(text: &[u8]) -> String {
        percent_encode(text, UNSENDABLE).to_string()
    }

    /// Resolves the value of a `Location` header against this URL.
    pub(crate) fn join(&self, location: &[u8]) -> Option<Self> {
        // `fluent_uri` rejects characters that servers accept, so it gets escaped text without a fragment, and its
        // result is unescaped. Only a colon that ends a scheme stays visible, because it makes a reference absolute.
        // For example, `http://host:81/a[1]#top` becomes `http://host%3A81/a%5B1%5D`.
        let escape = |text: &str| {
            let text = text.split_once('#').map_or(text, |(rest, _)| rest);
            let is_scheme = |prefix: &str| prefix.bytes().all(|byte| byte.is_ascii_alphabetic());
            let scheme_colons = usize::from(text.split(':').next().is_some_and(is_scheme));
            let escaped = utf8_percent_encode(text, OPAQUE).to_string();
            escaped.replacen("%3A", ":", scheme_colons)
        };
        let base = fluent_uri::Uri::parse(escape(&self.uri.to_string())).ok()?;
        let reference = escape(&Self::escape(location));
        let resolved = UriRef::parse(reference).ok()?.resolve_against(&base).ok()?;
        Self::parse(&percent_decode_str(resolved.as_str()).decode_utf8().ok()?)
    }

    /// Whether the URL names its host. If not, it refers to `localhost`.
    pub(crate) fn has_host(&self) -> bool {
        self.uri.host() != Some("")
    }

    pub(crate) fn has_same_host(&self, other: &Url) -> bool {
        self.endpoint.host == other.endpoint.host
    }

    pub(crate) fn path(&self) -> &str {
        self.uri.path()
    }

    /// The parts that may be secret, and so must be masked in output: the values of the query, and the credentials both
    /// as written and as sent.
    pub(crate) fn secrets(&self) -> impl Iterator<Item = String> {
        let pairs = self.uri.query().unwrap_or_default().split('&');
        let values = pairs.map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value));
        let credentials = self.userinfo.clone().into_iter().chain(self.basic_auth());
        values.map(str::to_owned).chain(credentials)
    }

    pub(super) fn is_https(&self) -> bool {
        self.uri.scheme_str() == Some("https")
    }

    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The host, and the port unless it is the default.
    pub(crate) fn host_header(&self) -> String {
        if default_port(&self.uri) == Some(self.endpoint.port) {
            return self.endpoint.host.clone();
        }
        self.endpoint.to_string()
    }

    /// The path and the query.
    pub(crate) fn target(&self) -> String {
        let query = self.uri.query().map(|query| format!("?{query}"));
        format!("{}{}", self.uri.path(), query.unwrap_or_default())
    }

    /// The `Authorization` value for the URL's credentials, which are percent-decoded.
    pub(crate) fn basic_auth(&self) -> Option<String> {
        let userinfo = self.userinfo.as_ref()?;
        let mut credentials: Vec<u8> = percent_decode_str(userinfo).collect();
        // Basic authentication needs the colon even without a password.
        if !userinfo.contains(':') {
            credentials.push(b':');
        }
        Some(format!("Basic {}", BASE64_STANDARD.encode(credentials)))
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = self.uri.scheme_str().unwrap_or_default();
        write!(f, "{scheme}://{}{}", self.host_header(), self.uri.path())
    }
}

fn default_port(uri: &Uri) -> Option<u16> {
    match uri.scheme_str()? {
        "http" => Some(80),
        "https" => Some(443),
        _ => None,
    }
}

impl Endpoint {
    /// Parses `HOST:PORT`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        // `Authority` would accept credentials, which an endpoint cannot have.
        if text.contains('@') {
            return None;
        }
        Self::of(&text.parse().ok()?, None)
    }

    /// Returns `None` if the port is invalid, or is missing and has no default.
    fn of(authority: &Authority, default_port: Option<u16>) -> Option<Self> {
        let host = authority.host();
        // `Authority` reports an invalid port as a missing one. It is really missing only if nothing follows the host.
        let port = match authority.port_u16() {
            None if authority.as_str().ends_with(host) => default_port,
            port => port,
        };
        Some(Endpoint::new(host, port.filter(|&port| port != 0)?))
    }
}
