//! Sends requests to one agent through [`crate::connector`], and keeps connections for later ones.

use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};
use std::{future, io, thread};

use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use http::{HeaderMap, HeaderValue};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use rustls::ClientConfig;
use tokio::runtime::{self, Handle};
use zeroize::Zeroizing;

use super::message::Request;
use super::unreachable;
use crate::cli::{EXIT_FAILED, Failure};
use crate::connector::url::Url;
use crate::connector::{Connection, Encryption, Error, within};
use crate::daemon::credentials::secret::Secret;
use crate::util::mutex::locked;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time allowed for a response's body. If `Request::wait` is longer, that applies instead.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// An older connection is not reused, because a firewall may have forgotten it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Enough for a table of several hundred thousand members.
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// An agent's address, with the credentials for it.
#[derive(Debug)]
pub(super) struct Endpoint {
    /// The agent's URL, without a trailing slash.
    pub(super) base: String,
    pub(super) tls: Option<Arc<ClientConfig>>,
    pub(super) token: Option<Secret>,
    /// Whether the address came from the running agent, and not from flags or files.
    pub(super) is_confirmed: bool,
    /// The remedy for missing credentials, if this user may not read the local agent's.
    pub(super) sudo_hint: Option<String>,
    /// The connections without a request, the most recently used one last.
    pub(super) idle: Mutex<Vec<Idle>>,
}

#[derive(Debug)]
pub(super) struct Idle {
    connection: Connection,
    since: Instant,
}

/// A response whose body has not been read. Dropping it closes its connection.
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    body: Limited<Incoming>,
    /// When the head arrived, and how long the body may take from then.
    began: Instant,
    body_timeout: Duration,
    connection: Connection,
    endpoint: Arc<Endpoint>,
}

/// Runs `requests` to their end. The caller must not be asynchronous itself.
///
/// A background thread drives the connections of all clients, even between requests. It therefore closes the connection
/// of an abandoned request at once, and notices when the agent closes an idle one.
pub(in crate::cli) fn block_on<T>(
    requests: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    static RUNTIME: LazyLock<io::Result<Handle>> = LazyLock::new(|| {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        let thread = thread::Builder::new().name("http".into());
        thread.spawn(move || runtime.block_on(future::pending::<()>()))?;
        Ok(handle)
    });

    let runtime = RUNTIME.as_ref().map_err(|error| {
        let remedy = "raise the limits on threads and open files";
        Failure::new(
            EXIT_FAILED,
            format!("cannot start the HTTP client ({error}); {remedy}"),
        )
    })?;
    runtime.block_on(requests)
}

impl Endpoint {
    pub(super) fn new(base: String, tls: Option<ClientConfig>, token: Option<Secret>) -> Self {
        Endpoint {
            base,
            tls: tls.map(Arc::new),
            token,
            is_confirmed: false,
            sudo_hint: None,
            idle: Mutex::default(),
        }
    }

    /// Sends `request` once, and waits for the head of the response.
    pub(super) async fn call(self: &Arc<Self>, request: &Request<'_>) -> Result<Response, Failure> {
        let response = self.try_call(request).await;
        response.map_err(|error| self.unreachable(&error))
    }

    async fn try_call(self: &Arc<Self>, request: &Request<'_>) -> Result<Response, Error> {
        let url = Url::parse(&format!("{}{}", self.base, request.path));
        let url = url.ok_or_else(|| Error::Protocol("the URL is invalid or too long".into()))?;
        let message = self.encode(&url, request)?;

        let mut connection = self.connection(&url).await?;
        let response = within(request.wait, connection.send(message)).await?;
        let (head, body) = response.into_parts();
        Ok(Response {
            status: head.status.as_u16(),
            headers: head.headers,
            body: Limited::new(body, RESPONSE_BYTES_MAX),
            began: Instant::now(),
            body_timeout: request.wait.max(RESPONSE_TIMEOUT),
            connection,
            endpoint: Arc::clone(self),
        })
    }

    fn encode(&self, url: &Url, request: &Request<'_>) -> http::Result<http::Request<Full<Bytes>>> {
        let mut head = http::Request::builder()
            .method(&request.method)
            .uri(url.target())
            .header(HOST, url.host_header())
            .header(ACCEPT, "*/*")
            .header(USER_AGENT, concat!("rumord/", env!("CARGO_PKG_VERSION")));

        // The credentials in a URL are for a reverse proxy, and a token takes their place.
        let bearer = self
            .token
            .as_ref()
            .map(|token| format!("Bearer {}", token.reveal()));
        if let Some(credentials) = bearer.or_else(|| url.basic_auth()) {
            let mut value = HeaderValue::from_str(&Zeroizing::new(credentials))?;
            value.set_sensitive(true);
            head = head.header(AUTHORIZATION, value);
        }
        if let Some((name, value)) = request.header {
            head = head.header(name, value);
        }
        if request.body.is_some() {
            head = head.header(CONTENT_TYPE, "application/json");
        }
        head.body(request.body.clone().unwrap_or_default().into())
    }

    /// An idle connection, or else a new one.
    async fn connection(&self, url: &Url) -> Result<Connection, Error> {
        let next_idle = || locked(&self.idle).pop();
        while let Some(mut idle) = next_idle() {
            if idle.since.elapsed() < IDLE_TIMEOUT && idle.connection.is_reusable().await {
                return Ok(idle.connection);
            }
        }

        let tls = self.tls.as_ref().map(|tls| tls as &dyn Encryption);
        Connection::open_within(CONNECT_TIMEOUT, url.endpoint(), tls).await
    }

    fn unreachable(&self, error: &Error) -> Failure {
        unreachable::explain(error, &self.base, self.sudo_hint.as_deref())
    }
}

impl Response {
    /// The next part of the body, or `None` at its end.
    pub(super) async fn chunk(&mut self) -> Result<Option<Bytes>, Failure> {
        let limit = self.body_timeout.saturating_sub(self.began.elapsed());
        let next = async { self.body.frame().await.transpose().map_err(Error::Protocol) };
        let frame = within(limit, next).await;
        let frame = frame.map_err(|error| self.endpoint.unreachable(&error))?;
        // A frame with trailers has no data, and becomes an empty chunk.
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }

    /// Reads the whole body, which frees the connection for another request.
    pub(super) async fn bytes(mut self) -> Result<Vec<u8>, Failure> {
        let mut bytes = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            bytes.extend_from_slice(&chunk);
        }
        self.release();
        Ok(bytes)
    }

    /// Frees the connection for another request. The body must have been read to its end.
    pub(super) fn release(self) {
        locked(&self.endpoint.idle).push(Idle {
            connection: self.connection,
            since: Instant::now(),
        });
    }
}
