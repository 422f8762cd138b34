//! HTTP and HTTPS checks.
//!
//! A check is critical if the response has a malformed status line or `Content-Length`, or uses chunked encoding with
//! HTTP/1.0. It ignores a malformed header line, such as one without a colon.
//!
//! The output omits an HTML error page.

use std::fmt;
use std::time::Duration;

use hyper::header::{HeaderName, HeaderValue, LOCATION};
use hyper::{HeaderMap, Method, StatusCode};
use tokio::time::Instant;

use super::{Certificates, CheckSpec, InvalidField, MARKER_HEADER, Page};
use crate::connector::request::{Request, Response};
use crate::connector::tls::Tls;
use crate::connector::url::Url;
use crate::connector::{Endpoint, Error, within};
use crate::daemon::credentials::redact::{Echoes, header_name};
use crate::member::Health;
use crate::util::text::decode_lossy;

const REDIRECTS_MAX: usize = 10;
const DEFAULT_HEADERS: [(&str, &str); 4] = [
    ("accept", "text/plain, text/*, */*"),
    ("connection", "close"),
    (MARKER_HEADER, "1"),
    ("user-agent", "rumord health check"),
];

/// The request that an HTTP check sends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HttpCheck {
    request: Request,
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
                let problem = format!("{:?} has an invalid name or value", header_name(name));
                InvalidField::new("headers", problem)
            };
            let name = HeaderName::try_from(name).map_err(|_| invalid())?;
            for value in values {
                let value = HeaderValue::try_from(value).map_err(|_| invalid())?;
                headers.try_append(&name, value).map_err(|_| invalid())?;
            }
        }
        // The marker tells an agent that a request comes from a check, so a definition must not override it.
        headers.remove(MARKER_HEADER);

        let request = Request {
            method,
            url,
            headers,
            body: spec.body.clone().unwrap_or_default().into(),
        };
        Ok(HttpCheck {
            request,
            tls: spec.tls()?,
            follow_redirects: !spec.disable_redirects,
        })
    }

    pub(super) fn endpoint(&self) -> &Endpoint {
        self.request.url.endpoint()
    }

    /// Returns the health and the output. A response whose body is still arriving is left in `rest`.
    pub(super) async fn run(
        &self,
        limit: Duration,
        certificates: &Certificates,
        rest: &mut Option<Page>,
    ) -> Result<(Health, String), Error> {
        let deadline = Instant::now() + limit;
        let response = within(limit, self.final_response(deadline, certificates)).await?;
        let code = response.status;
        let status = match code {
            _ if code.is_success() => Health::Passing,
            StatusCode::TOO_MANY_REQUESTS => Health::Warning,
            _ => Health::Critical,
        };

        // The status decides, even if the body is slow or breaks off.
        let (mut body, page) = Page::read(response, deadline).await;
        *rest = page;

        // The service may echo the request's credentials, and every API client can read the output.
        Echoes::of(&self.request).mask(&mut body);
        let body = String::from_utf8_lossy(&body);
        // An error page would fill every list of problems with markup.
        if status != Health::Passing && (body.trim().is_empty() || is_html_document(&body)) {
            return Ok((status, code.to_string()));
        }
        Ok((status, format!("{code} Output: {body}")))
    }

    async fn final_response(
        &self,
        deadline: Instant,
        certificates: &Certificates,
    ) -> Result<Response, Error> {
        let failure = |problem: String| Error::Protocol(problem.into());
        let tls = certificates.client(&self.tls);
        let mut request = self.request.clone();
        for _ in 0..=REDIRECTS_MAX {
            let response = request.send(&DEFAULT_HEADERS, &tls).await?;
            let code = response.status;
            let is_followed = code.is_redirection() && self.follow_redirects;
            if !is_followed {
                return Ok(response);
            }
            let Some(location) = response.headers.get(LOCATION) else {
                return Ok(response);
            };
            let url = request.url.join(location.as_bytes());
            let url = url.ok_or_else(|| failure(format!("{code} with an invalid Location")))?;
            redirect(&mut request, code, url);
            // The redirect's body is read briefly, so that the service gets no broken pipe. Reading cannot go on in the
            // background, because a run may hold only one connection. The share is so small that all redirects together
            // spend at most half of the timeout on this.
            let now = Instant::now();
            let share = deadline.duration_since(now) / (2 * REDIRECTS_MAX as u32);
            Page::read(response, now + share).await;
        }
        Err(failure(format!("stopped after {REDIRECTS_MAX} redirects")))
    }
}

/// Whether `body` is a whole page. The media type does not tell, because frameworks give `text/html` to plain messages.
fn is_html_document(body: &str) -> bool {
    let text = decode_lossy(body.as_bytes()).to_ascii_lowercase();
    text.trim_start().starts_with('<')
        && (text.contains("<html") || text.contains("<!doctype html"))
}

/// Turns `request` into the one that follows a redirect to `url`.
fn redirect(request: &mut Request, code: StatusCode, url: Url) {
    if !url.has_same_host(&request.url) {
        // Any configured header may be a credential.
        request.headers.clear();
    }
    // Only 307 and 308 ask for the same method and body again.
    if !matches!(code.as_u16(), 307 | 308) && request.method != Method::HEAD {
        request.method = Method::GET;
        request.body.clear();
    }
    request.url = url;
}

/// Omits the URL's credentials and query, because every API client can read a check's output.
impl fmt::Display for HttpCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.request.method, self.request.url)
    }
}
