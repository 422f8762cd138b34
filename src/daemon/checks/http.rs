//! HTTP and HTTPS checks.

use std::fmt;

use hyper::header::{HeaderName, HeaderValue, LOCATION};
use hyper::{HeaderMap, Method, StatusCode};

use super::outcome::OUTPUT_BYTES_MAX;
use super::{CheckSpec, InvalidField, Status};
use crate::connector::Error;
use crate::connector::request::Request;
use crate::connector::url::Url;
use crate::daemon::credentials::redact::{Echoes, header_name};

const REDIRECTS_MAX: usize = 10;
const DEFAULT_HEADERS: [(&str, &str); 3] = [
    ("accept", "text/plain, text/*, */*"),
    ("connection", "close"),
    ("user-agent", "rumord health check"),
];

/// The request that an HTTP check sends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HttpCheck {
    request: Request,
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
        let request = Request {
            method,
            url,
            headers,
            body: spec.body.clone().unwrap_or_default().into(),
            tls: spec.tls()?,
        };
        Ok(HttpCheck {
            request,
            follow_redirects: !spec.disable_redirects,
        })
    }

    pub(super) async fn run(&self) -> Result<(Status, String), Error> {
        let mut request = self.request.clone();
        for _ in 0..=REDIRECTS_MAX {
            let response = request.send(&DEFAULT_HEADERS).await?;
            let code = response.status;
            if let Some(location) = response.headers.get(LOCATION)
                && code.is_redirection()
                && self.follow_redirects
            {
                let Some(url) = request.url.join(location.as_bytes()) else {
                    return Ok((Status::Critical, format!("{code} with an invalid Location")));
                };
                redirect(&mut request, code, url);
                continue;
            }
            let status = match code {
                _ if code.is_success() => Status::Passing,
                StatusCode::TOO_MANY_REQUESTS => Status::Warning,
                _ => Status::Critical,
            };
            // The status decides, even if the body breaks off.
            let mut body = Vec::new();
            let _ = response.read(&mut body, OUTPUT_BYTES_MAX).await;
            body.truncate(OUTPUT_BYTES_MAX);
            Echoes::of(&self.request).mask(&mut body);
            let body = String::from_utf8_lossy(&body);
            return Ok((status, format!("{code} Output: {body}")));
        }
        let output = format!("stopped after {REDIRECTS_MAX} redirects");
        Ok((Status::Critical, output))
    }
}

fn redirect(request: &mut Request, code: StatusCode, url: Url) {
    if !url.has_same_host(&request.url) {
        // Any configured header may be a credential.
        request.headers.clear();
    }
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
