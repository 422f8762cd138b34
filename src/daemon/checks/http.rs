//! HTTP and HTTPS checks.

use std::fmt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{
    ACCEPT, AUTHORIZATION, CONNECTION, HOST, HeaderName, HeaderValue, LOCATION, USER_AGENT,
};
use hyper::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use percent_encoding::percent_decode_str;
use tokio::task::JoinSet;

use super::connect::{Endpoint, Tls};
use super::outcome::OUTPUT_BYTES_MAX;
use super::{CheckSpec, InvalidField, Status, describe};

const REDIRECTS_MAX: usize = 10;

/// The request that an HTTP check sends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HttpCheck {
    url: Url,
    method: Method,
    headers: HeaderMap,
    body: Bytes,
    tls: Tls,
    follow_redirects: bool,
}

impl HttpCheck {
    pub(super) fn new(url: &str, spec: &CheckSpec) -> Result<Self, InvalidField> {
        let url = Url::parse(url).ok_or_else(|| {
            let problem = "expected a URL such as \"http://localhost:8080/health\"";
            InvalidField::new("http", problem)
        })?;
        let method = spec.method.as_deref().unwrap_or("GET").parse();
        let method =
            method.map_err(|_| InvalidField::new("method", "expected a method such as GET"))?;
        let mut headers = HeaderMap::new();
        for (name, values) in &spec.headers {
            let invalid = || {
                let problem = format!("{name:?} has an invalid name or value");
                InvalidField::new("headers", problem)
            };
            let name = HeaderName::try_from(name).map_err(|_| invalid())?;
            for value in values {
                let value = HeaderValue::try_from(value).map_err(|_| invalid())?;
                headers.try_append(&name, value).map_err(|_| invalid())?;
            }
        }
        Ok(HttpCheck {
            url,
            method,
            headers,
            body: spec.body.clone().unwrap_or_default().into(),
            tls: Tls::new(spec)?,
            follow_redirects: !spec.disable_redirects,
        })
    }

    pub(super) async fn run(&self) -> Result<(Status, String), String> {
        let mut request = self.clone();
        for _ in 0..=REDIRECTS_MAX {
            let response = request.send().await?;
            let code = response.status();
            if let Some(location) = response.headers().get(LOCATION)
                && code.is_redirection()
                && self.follow_redirects
            {
                request.redirect(code, location)?;
                continue;
            }
            let status = match code {
                _ if code.is_success() => Status::Passing,
                StatusCode::TOO_MANY_REQUESTS => Status::Warning,
                _ => Status::Critical,
            };
            let body = String::from_utf8_lossy(response.body());
            return Ok((status, format!("{code} Output: {body}")));
        }
        Err(format!("stopped after {REDIRECTS_MAX} redirects"))
    }

    fn redirect(&mut self, code: StatusCode, location: &HeaderValue) -> Result<(), String> {
        let url = location.to_str().ok().and_then(|text| self.url.join(text));
        let url = url.ok_or_else(|| format!("{code} with an invalid Location"))?;
        if url.endpoint.host != self.url.endpoint.host {
            // Any configured header may be a credential.
            self.headers.clear();
        }
        if !matches!(code.as_u16(), 307 | 308) && self.method != Method::HEAD {
            self.method = Method::GET;
            self.body.clear();
        }
        self.url = url;
        Ok(())
    }

    /// Sends the request on a new connection and reads the start of the response body.
    async fn send(&self) -> Result<Response<Vec<u8>>, String> {
        let tls = (self.url.scheme == "https").then_some(&self.tls);
        let stream = self.url.endpoint.open(tls, b"http/1.1").await?;
        let (mut sender, connection) = http1::handshake(stream).await.map_err(describe)?;
        // Dropping the set closes the connection.
        let mut tasks = JoinSet::new();
        tasks.spawn(connection);
        let response = sender.send_request(self.request()?).await;
        let (head, mut body) = response.map_err(describe)?.into_parts();
        let mut start = Vec::new();
        while start.len() < OUTPUT_BYTES_MAX
            && let Some(Ok(frame)) = body.frame().await
        {
            start.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
        Ok(Response::from_parts(head, start))
    }

    fn request(&self) -> Result<Request<Full<Bytes>>, String> {
        let (userinfo, host) = self.url.userinfo_and_host();
        let mut request = Request::builder()
            .method(&self.method)
            .uri(format!("{}{}", self.url.path, self.url.query))
            .header(HOST, host)
            .header(ACCEPT, "text/plain, text/*, */*")
            .header(CONNECTION, "close")
            .header(USER_AGENT, "rumord health check");
        if let Some(userinfo) = userinfo {
            request = request.header(AUTHORIZATION, basic_auth(userinfo));
        }
        let body = Full::new(self.body.clone());
        let mut request = request.body(body).map_err(describe)?;
        // Configured headers replace the defaults of the same name.
        request.headers_mut().extend(self.headers.clone());
        Ok(request)
    }
}

/// Omits the URL's credentials and query, because every API client can read a check's output.
impl fmt::Display for HttpCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Url { scheme, path, .. } = &self.url;
        let (_, host) = self.url.userinfo_and_host();
        write!(f, "{} {scheme}://{host}{path}", self.method)
    }
}

/// Builds the `Authorization` value for the `USER:PASSWORD` of a URL.
pub(in crate::daemon) fn basic_auth(userinfo: &str) -> String {
    let mut credentials: Vec<u8> = percent_decode_str(userinfo).collect();
    if !userinfo.contains(':') {
        credentials.push(b':');
    }
    format!("Basic {}", BASE64_STANDARD.encode(credentials))
}

/// An absolute `http` or `https` URL.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Url {
    scheme: &'static str,
    authority: String,
    endpoint: Endpoint,
    path: String,
    /// Empty, or starts with `?`.
    query: String,
}

impl Url {
    fn parse(text: &str) -> Option<Self> {
        let uri: Uri = text.parse().ok()?;
        let (scheme, port) = match uri.scheme_str()? {
            "http" => ("http", 80),
            "https" => ("https", 443),
            _ => return None,
        };
        let query = uri.query().map(|query| format!("?{query}"));
        Some(Url {
            scheme,
            authority: uri.authority()?.to_string(),
            endpoint: Endpoint::of(uri.authority()?, Some(port))?,
            path: uri.path().to_owned(),
            query: query.unwrap_or_default(),
        })
    }

    fn userinfo_and_host(&self) -> (Option<&str>, &str) {
        match self.authority.rsplit_once('@') {
            Some((userinfo, host)) => (Some(userinfo), host),
            None => (None, &self.authority),
        }
    }

    /// Resolves a `Location` header against this URL.
    fn join(&self, location: &str) -> Option<Self> {
        let origin = format!("{}://{}", self.scheme, self.authority);
        let base = match location.as_bytes() {
            [b'/', b'/', ..] => format!("{}:", self.scheme),
            [b'/', ..] => origin,
            [b'?', ..] => origin + &self.path,
            _ if location.split(['/', '?']).next()?.contains(':') => String::new(),
            _ => origin + self.path.trim_end_matches(|c| c != '/'),
        };
        Self::parse(&(base + location))
    }
}
