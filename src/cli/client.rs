//! A blocking client of the agent's HTTP API.

mod admin;
mod reread;
mod tls;

use std::io::{BufRead, BufReader, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use clap::{Args, ValueHint};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::ClientConfig;
use serde::de::DeserializeOwned;
use serde_json::Value;
use ureq::http::{HeaderValue, Method, Response};
use ureq::{Agent, Body};
use zeroize::Zeroizing;

pub(super) use self::reread::Affinity;
use self::reread::Source;
use super::auth::{Auth, HEADING};
use super::local::{LocalAgent, Warn, default_config, is_denied};
use super::output::print_stderr;
use super::url::{self, AgentUrl};
use super::{EXIT_CONFIG, EXIT_FAILED, EXIT_UNREACHABLE, EXIT_USAGE, Failure};
use crate::daemon::credentials::redact::redact;
use crate::daemon::credentials::secret::Secret;
use crate::daemon::settings::client_address;

const DEFAULT_URL: &str = "http://127.0.0.1:7481";
const URL_VARIABLE: &str = "RUMORD_HTTP";
const HTTP: &str = "http://";
const HTTPS: &str = "https://";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for plain reads. A busy agent queues them for a few seconds.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Retries of a read that a busy agent has refused, and the pause before each.
const BUSY_RETRIES: usize = 3;
const BUSY_PAUSE: Duration = Duration::from_secs(1);
/// Added to the wait time of a blocking query to get its timeout.
const BLOCKING_MARGIN: Duration = Duration::from_secs(5);
/// Enough for a table of several hundred thousand members.
const RESPONSE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// The flags that every client command takes.
#[derive(Args, Clone, Debug)]
pub(super) struct Target {
    /// Agent to contact, as HOST:PORT or a URL [default: 127.0.0.1:7481] [env: RUMORD_HTTP]
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    http: Option<String>,
    /// Take the address, certificate and token from the local agent's settings [default:
    /// /etc/rumord/rumord.toml, if no address is given] [env: RUMORD_CONFIG]
    #[arg(long, value_name = "PATH", value_hint = ValueHint::AnyPath, help_heading = HEADING)]
    config: Vec<PathBuf>,
    #[command(flatten)]
    auth: Auth,
    #[arg(skip)]
    wants_admin: bool,
}

/// A client for one agent. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Client {
    endpoint: Arc<ArcSwap<Endpoint>>,
    /// Set if the endpoint is read again after a failure.
    source: Option<Arc<Source>>,
    patience: Patience,
}

/// An agent's address, with the credentials for it.
#[derive(Debug)]
struct Endpoint {
    base: String,
    agent: Agent,
    token: Option<Secret>,
    /// Whether the running agent has named this address.
    is_confirmed: bool,
    /// The remedy for missing credentials, if this user may not read the local agent's.
    sudo_hint: Option<String>,
}

/// The retry policy for reads that a busy agent refuses, beyond [`BUSY_RETRIES`].
#[derive(Clone, Copy, Debug)]
pub(super) enum Patience {
    /// No longer, for commands that print one answer.
    None,
    /// Until the command's own deadline.
    Until(Instant),
    /// Until the agent answers, for commands that run until they are interrupted.
    Unlimited,
}

impl Patience {
    /// The patience of a command that has a `--watch` flag.
    pub(super) fn of_watch(watch: bool) -> Self {
        match watch {
            true => Patience::Unlimited,
            false => Patience::None,
        }
    }

    fn lasts(self) -> bool {
        match self {
            Patience::None => false,
            Patience::Until(deadline) => Instant::now() < deadline,
            Patience::Unlimited => true,
        }
    }
}

/// A request for [`Client::send`].
pub(super) struct Request<'a> {
    method: Method,
    path: &'a str,
    body: Option<String>,
    header: Option<(&'static str, &'a str)>,
    /// The time that the agent may take to answer.
    wait: Duration,
}

impl<'a> Request<'a> {
    fn new(method: Method, path: &'a str, body: Option<&Value>, wait: Duration) -> Self {
        Request {
            method,
            path,
            body: body.map(Value::to_string),
            header: None,
            wait,
        }
    }

    pub(super) fn get(path: &'a str, wait: Duration) -> Self {
        Self::new(Method::GET, path, None, wait)
    }

    pub(super) fn put(path: &'a str, body: &Value, wait: Duration) -> Self {
        Self::new(Method::PUT, path, Some(body), wait)
    }

    pub(super) fn post(path: &'a str, body: &Value, wait: Duration) -> Self {
        Self::new(Method::POST, path, Some(body), wait)
    }

    pub(super) fn delete(path: &'a str, wait: Duration) -> Self {
        Self::new(Method::DELETE, path, None, wait)
    }

    pub(super) fn header(self, name: &'static str, value: Option<&'a str>) -> Self {
        let header = Some(name).zip(value);
        Request { header, ..self }
    }
}

/// An HTTP response.
pub(super) struct Answer {
    /// The HTTP status code.
    pub(super) status: u16,
    /// The body, or null if it is not JSON.
    pub(super) body: Value,
    /// The `ETag` header, for use in `If-Match`.
    pub(super) etag: Option<String>,
    /// A likely explanation, in case the response is not from an agent or asks for credentials.
    pub(super) hint: Option<String>,
}

impl Target {
    /// The same target, for a client that prefers the admin token. That is valid for reads, keys and voters.
    pub(super) fn as_admin(&self) -> Target {
        Target {
            wants_admin: true,
            ..self.clone()
        }
    }

    /// Builds a client from the flags, falling back to environment variables and defaults.
    ///
    /// # Errors
    /// The address is invalid, or a token, certificate or key file is unusable.
    pub(super) fn client(&self) -> Result<Client, Failure> {
        self.endpoint(print_stderr).map(Client::of)
    }

    /// Like [`Target::client`], for a command that may outlast its credentials. The client reads them
    /// again after a failure.
    pub(super) fn rereading_client(&self) -> Result<Client, Failure> {
        self.client_with(Affinity::SameAgent)
    }

    /// Like [`Target::rereading_client`], with a choice of the agents that changed settings may lead to.
    pub(super) fn client_with(&self, affinity: Affinity) -> Result<Client, Failure> {
        let source = || Arc::new(Source::new(self.clone(), affinity));
        Ok(Client {
            source: self.can_reread().then(source),
            ..self.client()?
        })
    }

    fn endpoint(&self, warn: Warn) -> Result<Endpoint, Failure> {
        let local = self.local_agent(warn)?;
        let base = match (&self.http, &local) {
            (None, Some(local)) => local.url(),
            _ => select_base(self.url()?),
        };
        let login = local.as_ref().map(|local| &local.login);
        // The token of an agent with TLS is never sent without it.
        let login = login.filter(|it| !it.has_tls() || base.starts_with(HTTPS));

        let admin = (self.wants_admin && !self.auth.is_chosen()).then(|| {
            let of_local = local.as_ref().filter(|local| local.url() == base);
            let named = of_local.and_then(|local| local.admin_token.clone());
            named
                .map(|token| (base.clone(), token))
                .or_else(|| admin::find(&base))
        });
        let (base, token) = match admin.flatten() {
            Some((base, token)) => (base, Some(token)),
            None => (base, self.auth.token(login)?),
        };

        let denied_file = match &local {
            Some(local) => local.denied_file.clone(),
            None if self.has_address() => None,
            None => Some(default_config()).filter(|path| is_denied(path)),
        };
        let sudo_hint = denied_file.map(|path| {
            format!(
                "this user may not read {}, so run the command with sudo",
                path.display()
            )
        });

        let tls = base.starts_with(HTTPS).then(|| self.auth.tls(login));
        let tls = tls.transpose().map_err(|failure| match &sudo_hint {
            Some(hint) => Failure::new(failure.code, format!("{hint} ({})", failure.message)),
            None => failure,
        })?;
        Ok(Endpoint {
            is_confirmed: local.as_ref().is_some_and(|local| local.is_running),
            sudo_hint,
            ..Endpoint::new(base, tls, token)
        })
    }

    /// Whether [`Target::client`] can be called again.
    pub(super) fn can_reread(&self) -> bool {
        self.auth.can_reread() && self.config.iter().all(|it| it.is_file() || it.is_dir())
    }

    /// The local agent's token goes to another address only if `--config` asks for it.
    fn local_agent(&self, warn: Warn) -> Result<Option<LocalAgent>, Failure> {
        if !self.config.is_empty() {
            let url = self
                .http
                .as_ref()
                .and_then(|_| self.url().ok()?.base.parse().ok());
            let port = url.and_then(|it: http::Uri| it.port_u16());
            return LocalAgent::read(&self.config, port, warn).map(Some);
        }
        Ok(if self.has_address() {
            None
        } else {
            LocalAgent::find(warn)
        })
    }

    fn has_address(&self) -> bool {
        self.http.is_some() || std::env::var_os(URL_VARIABLE).is_some_and(|url| !url.is_empty())
    }

    fn url(&self) -> Result<AgentUrl, Failure> {
        let variable = std::env::var_os(URL_VARIABLE).filter(|url| !url.is_empty());
        let (text, source, code) = match (&self.http, &variable) {
            (None, Some(url)) => (url.to_string_lossy(), URL_VARIABLE, EXIT_CONFIG),
            (flag, _) => (
                flag.as_deref().unwrap_or(DEFAULT_URL).into(),
                "--http",
                EXIT_USAGE,
            ),
        };
        url::parse(client_address(&text)).map_err(|reason| {
            Failure::new(
                code,
                format!("{source}: invalid address {text:?}: {reason}"),
            )
        })
    }
}

/// Uses the fallback URL only if an agent answers there and none answers at the preferred one.
/// No token is sent while probing.
fn select_base(AgentUrl { base, fallback }: AgentUrl) -> String {
    let is_agent = |url: &String| {
        let client = Client::new(url.clone());
        let response = client.call(&Request::get("/v1/self", READ_TIMEOUT));
        let asks_for_token = response.as_ref().is_ok_and(|response| {
            let challenge = response.headers().get("WWW-Authenticate");
            challenge.is_some_and(|text| text == "Bearer realm=\"rumord\"")
        });
        let answer = client.read(response);
        asks_for_token || answer.is_ok_and(|answer| answer.body["cluster"].is_string())
    };
    fallback
        .filter(|fallback| !is_agent(&base) && is_agent(fallback))
        .unwrap_or(base)
}

impl Client {
    /// An unauthenticated client for `base`, an `http://` URL without a trailing slash.
    pub(super) fn new(base: String) -> Self {
        Self::of(Endpoint::new(base, None, None))
    }

    /// Like [`Client::new`], with the admin token of the agent there.
    pub(super) fn of_admin(base: String) -> Self {
        let token = admin::find(&base).map(|(_, token)| token);
        Self::of(Endpoint::new(base, None, token))
    }

    fn of(endpoint: Endpoint) -> Self {
        Client {
            endpoint: Arc::new(ArcSwap::from_pointee(endpoint)),
            source: None,
            patience: Patience::None,
        }
    }

    /// Sets how long reads outlast a busy agent.
    pub(super) fn with_patience(self, patience: Patience) -> Self {
        Client { patience, ..self }
    }

    /// The URL of `path` at this agent.
    pub(super) fn url(&self, path: &str) -> String {
        format!("{}{path}", self.endpoint.load().base)
    }

    /// The agent's URL for display, without credentials.
    pub(super) fn address(&self) -> String {
        redact(&self.endpoint.load().base)
    }

    /// The `Authorization` header line including its CRLF, or an empty string without a token.
    pub(super) fn authorization_line(&self) -> Zeroizing<String> {
        let line = self.endpoint.load().token.as_ref().map(|token| {
            let token = token.reveal();
            format!("Authorization: Bearer {token}\r\n")
        });
        Zeroizing::new(line.unwrap_or_default())
    }

    /// Sends `request` once, and returns the response whatever its status.
    ///
    /// # Errors
    /// The agent is unreachable.
    pub(super) fn send(&self, request: Request<'_>) -> Result<Answer, Failure> {
        self.read(self.call(&request))
    }

    fn call(&self, request: &Request<'_>) -> Result<Response<Body>, Failure> {
        match &self.source {
            Some(source) => source.call(self, request),
            None => self.endpoint.load_full().call(request),
        }
    }

    /// Reads `path`.
    ///
    /// # Errors
    /// The agent is unreachable or returned an error.
    pub(super) fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.parse(self.get_within(path, &[], READ_TIMEOUT)?)
    }

    /// Sends a blocking query, which the agent may hold for up to `wait`.
    ///
    /// # Errors
    /// The agent is unreachable or returned an error.
    pub(super) fn get_blocking<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, String)],
        wait: Duration,
    ) -> Result<T, Failure> {
        self.parse(self.send_blocking(path, query, wait)?)
    }

    /// Like [`Client::get_blocking`], but returns the response whatever its status.
    ///
    /// # Errors
    /// The agent is unreachable.
    pub(super) fn send_blocking(
        &self,
        path: &str,
        query: &[(&str, String)],
        wait: Duration,
    ) -> Result<Answer, Failure> {
        let margin = match self.patience {
            // A busy agent can queue a read at several budgets in turn.
            Patience::Unlimited => RESPONSE_TIMEOUT,
            Patience::None if wait.is_zero() => READ_TIMEOUT,
            Patience::None | Patience::Until(_) => BLOCKING_MARGIN,
        };
        self.get_within(path, query, wait + margin)
    }

    fn get_within(
        &self,
        path: &str,
        query: &[(&str, String)],
        timeout: Duration,
    ) -> Result<Answer, Failure> {
        let mut target = path.to_owned();
        for (name, value) in query {
            target.push(if target.contains('?') { '&' } else { '?' });
            target += &format!("{name}={}", path_segment(value));
        }
        let call = || self.call(&Request::get(&target, timeout));
        let is_busy = |response: &Response<Body>| {
            response.status() == 503 && response.headers().contains_key("Retry-After")
        };
        let mut response = call();
        for retry in (0..).take_while(|&retry| retry < BUSY_RETRIES || self.patience.lasts()) {
            if !response.as_ref().is_ok_and(is_busy) {
                break;
            }
            if retry == BUSY_RETRIES {
                print_stderr(&format!("{}; retrying", self.read(response)?.problem()));
            }
            std::thread::sleep(BUSY_PAUSE);
            response = call();
        }
        self.read(response)
    }

    fn parse<T: DeserializeOwned>(&self, answer: Answer) -> Result<T, Failure> {
        let answer = answer.done()?;
        serde_json::from_value(answer.body).map_err(|error| self.unexpected(&error.to_string()))
    }

    /// Sends a POST, and passes each line of JSON to `on_line` as it arrives. The agent may take
    /// `wait` to finish.
    ///
    /// # Errors
    /// The agent is unreachable or returned an error, or `on_line` failed.
    pub(super) fn post_lines(
        &self,
        path: &str,
        body: &Value,
        wait: Duration,
        mut on_line: impl FnMut(Value) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let request = Request::post(path, body, wait + RESPONSE_TIMEOUT);
        let response = match self.call(&request.header("Accept", Some("application/x-ndjson"))) {
            Ok(response) if response.status().is_success() => response,
            refused => return self.read(refused)?.done().map(drop),
        };
        for line in BufReader::new(response.into_body().into_reader()).lines() {
            let line = line.map_err(|error| self.unreachable(&error.into()))?;
            if !line.is_empty() {
                let value = serde_json::from_str(&line);
                on_line(value.map_err(|error| self.unexpected(&error.to_string()))?)?;
            }
        }
        Ok(())
    }

    fn read(&self, result: Result<Response<Body>, Failure>) -> Result<Answer, Failure> {
        let mut response = result?;
        let status = response.status().as_u16();
        let etag = response.headers().get("ETag");
        let etag = etag.and_then(|tag| tag.to_str().ok()).map(str::to_owned);
        let body = response
            .body_mut()
            .with_config()
            .limit(RESPONSE_BYTES_MAX)
            .read_to_vec();
        let bytes = body.map_err(|error| self.unreachable(&error))?;
        let body = serde_json::from_slice(&bytes).unwrap_or(Value::Null);

        let endpoint = self.endpoint.load();
        let hint = match status {
            401 | 403 if body["detail"].is_string() => {
                let hint = endpoint.sudo_hint.clone();
                hint.filter(|_| endpoint.token.is_none())
            }
            _ => url::port_hint(&endpoint.base),
        };
        Ok(Answer {
            status,
            body,
            etag,
            hint,
        })
    }

    fn unreachable(&self, error: &ureq::Error) -> Failure {
        self.endpoint.load().unreachable(error)
    }

    fn unexpected(&self, reason: &str) -> Failure {
        let base = &self.endpoint.load().base;
        let hint = url::port_hint(base).unwrap_or_else(|| "check --http".into());
        let message = format!("unexpected response from {base} ({reason}); {hint}");
        Failure::new(EXIT_FAILED, message)
    }
}

impl Endpoint {
    fn new(base: String, tls: Option<ClientConfig>, token: Option<Secret>) -> Self {
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            // Ignore proxy variables: they are meant for internet traffic.
            .proxy(None)
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .user_agent(concat!("rumord/", env!("CARGO_PKG_VERSION")))
            .build();
        Endpoint {
            base,
            agent: match tls {
                Some(tls) => tls::agent(config, tls),
                None => config.into(),
            },
            token,
            is_confirmed: false,
            sudo_hint: None,
        }
    }

    fn call(&self, request: &Request<'_>) -> Result<Response<Body>, Failure> {
        self.try_call(request)
            .map_err(|error| self.unreachable(&error))
    }

    fn try_call(&self, request: &Request<'_>) -> Result<Response<Body>, ureq::Error> {
        let mut head = http::Request::builder()
            .method(&request.method)
            .uri(format!("{}{}", self.base, request.path));
        if let Some(token) = &self.token {
            let text = Zeroizing::new(format!("Bearer {}", token.reveal()));
            let mut value = HeaderValue::from_str(&text).map_err(http::Error::from)?;
            value.set_sensitive(true);
            head = head.header("Authorization", value);
        }
        if let Some((name, value)) = request.header {
            head = head.header(name, value);
        }
        match &request.body {
            Some(body) => self.run(
                head.header("Content-Type", "application/json").body(body)?,
                request.wait,
            ),
            None => self.run(head.body(())?, request.wait),
        }
    }

    fn run(
        &self,
        request: http::Request<impl ureq::AsSendBody>,
        wait: Duration,
    ) -> Result<Response<Body>, ureq::Error> {
        let config = self
            .agent
            .configure_request(request)
            .timeout_recv_response(Some(wait));
        self.agent.run(
            config
                .timeout_recv_body(Some(wait.max(RESPONSE_TIMEOUT)))
                .build(),
        )
    }

    fn unreachable(&self, error: &ureq::Error) -> Failure {
        let base = &self.base;
        if let Some(hint) = &self.sudo_hint
            && is_untrusted(error)
        {
            let message = format!("cannot verify the agent at {base}: {hint}, or pass --ca-file");
            return Failure::new(EXIT_UNREACHABLE, message);
        }
        if let Some(reason) = tls_error(error) {
            let remedy = "use --ca-file to trust the agent's CA or, on its host, sudo and --config, and \
                          --client-cert if it requires a client certificate";
            let message = format!("TLS connection to {base} failed ({reason}); {remedy}");
            return Failure::new(EXIT_UNREACHABLE, message);
        }
        let reason = match error {
            ureq::Error::Io(error) => error.to_string(),
            ureq::Error::Timeout(_) => "timed out".into(),
            error => error.to_string(),
        };
        let hint = url::port_hint(base);
        let remedy = match error {
            // The reply was not HTTP.
            ureq::Error::Protocol(_) if base.starts_with(HTTP) => self
                .sudo_hint
                .as_deref()
                .unwrap_or("if it uses TLS, pass --http https://HOST:PORT"),
            error if is_host_unreachable(error) => hint.as_deref().unwrap_or(
                "check --http, and that the host is up and its firewall admits this port",
            ),
            ureq::Error::Timeout(_) => {
                "it accepted the connection, so it may be overloaded or paused"
            }
            _ => hint
                .as_deref()
                .unwrap_or("start one with `rumord agent`, or check --http"),
        };
        let message = format!("cannot reach an agent at {base} ({reason}); {remedy}");
        Failure::new(EXIT_UNREACHABLE, message)
    }
}

impl Answer {
    /// Turns a non-2xx response into an error.
    ///
    /// # Errors
    /// The message of the agent's problem document.
    pub(super) fn done(self) -> Result<Self, Failure> {
        if (200..300).contains(&self.status) {
            return Ok(self);
        }
        Err(Failure::new(EXIT_FAILED, self.problem()))
    }

    /// Whether the same request may succeed later.
    pub(super) fn is_temporary_failure(&self) -> bool {
        matches!(self.status, 408 | 429 | 500..)
    }

    /// The message of a problem document, on one line.
    pub(super) fn problem(&self) -> String {
        let text = |field: &str| self.body.get(field).and_then(Value::as_str);
        let message = match (text("title"), text("detail")) {
            (_, Some(detail)) => match (self.status, &self.hint) {
                (401 | 403, Some(hint)) => format!("{hint} ({detail})"),
                _ => detail.to_owned(),
            },
            (Some(title), None) => title.to_owned(),
            (None, None) => {
                let hint = self.hint.as_deref().unwrap_or("check --http");
                format!("unexpected HTTP status {}; {hint}", self.status)
            }
        };
        super::output::escape(&message)
    }
}

/// Whether the host has not answered, so that nothing is known about its agent.
fn is_host_unreachable(error: &ureq::Error) -> bool {
    match error {
        ureq::Error::Timeout(ureq::Timeout::Connect | ureq::Timeout::Resolve) => true,
        ureq::Error::Io(error) => matches!(
            error.kind(),
            ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable
        ),
        _ => false,
    }
}

/// Whether `error` would not occur if the client could read the local agent's certificate.
fn is_untrusted(error: &ureq::Error) -> bool {
    use rustls::CertificateError::{NotValidForName, NotValidForNameContext, Other, UnknownIssuer};

    let ureq::Error::Io(error) = error else {
        return false;
    };
    matches!(
        error.get_ref().and_then(|inner| inner.downcast_ref()),
        Some(rustls::Error::InvalidCertificate(
            UnknownIssuer | NotValidForName | NotValidForNameContext { .. } | Other(_)
        ))
    )
}

/// The cause of `error`, if it is a TLS or certificate failure.
fn tls_error(error: &ureq::Error) -> Option<String> {
    let ureq::Error::Io(error) = error else {
        return None;
    };
    Some(match error.get_ref()?.downcast_ref()? {
        rustls::Error::General(problem) => problem.clone(),
        rustls::Error::InvalidCertificate(rustls::CertificateError::ExpiredContext { .. }) => {
            "the certificate has expired; renew it and send the agent SIGHUP".into()
        }
        other => other.to_string(),
    })
}

/// The API path of a member. An empty name would address the whole member list instead.
pub(super) fn member_path(name: &str) -> Result<String, Failure> {
    match name.trim() {
        "" => Err(Failure::new(
            EXIT_FAILED,
            "no member name given; `rumord members` lists the names",
        )),
        name => Ok(format!("/v1/members/{}", path_segment(name))),
    }
}

/// Percent-encodes `name` so that it is always exactly one path segment.
pub(super) fn path_segment(name: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'_').remove(b'-');
    let only_dots = name.bytes().all(|byte| byte == b'.');
    let reserved = if only_dots {
        NON_ALPHANUMERIC
    } else {
        RESERVED
    };
    utf8_percent_encode(name, reserved).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Serves `body` to one request, and returns the server's URL.
    fn serve_once(body: &'static str) -> String {
        serve(0, Duration::ZERO, body)
    }

    /// Answers `refusals` requests as a busy agent does, and the next one with `body`, each after
    /// `delay`.
    fn serve(refusals: usize, delay: Duration, body: &'static str) -> String {
        use std::io::Write;
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("loopback");
        let url = format!("http://{}", listener.local_addr().expect("bound"));
        let busy = std::iter::repeat_n("503 Busy\r\nRetry-After: 1", refusals);
        std::thread::spawn(move || {
            busy.chain(["200 OK"]).try_for_each(|head| {
                let (mut stream, _) = listener.accept().expect("a client");
                BufReader::new(&stream)
                    .lines()
                    .map_while(Result::ok)
                    .find(String::is_empty);
                std::thread::sleep(delay);
                let length = body.len();
                write!(
                    stream,
                    "HTTP/1.1 {head}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
                )
            })
        });
        url
    }

    #[test]
    fn the_fallback_is_used_only_if_it_is_the_only_agent() {
        let agent = r#"{"cluster": "default"}"#;
        for (first, second, falls_back) in [
            (agent, agent, false),
            ("<p>", agent, true),
            ("<p>", "<p>", false),
        ] {
            let (base, fallback) = (serve_once(first), serve_once(second));
            let selected = select_base(AgentUrl {
                base,
                fallback: Some(fallback.clone()),
            });
            assert_eq!(selected == fallback, falls_back);
        }
    }

    #[test]
    fn only_a_host_that_answers_is_said_to_lack_an_agent() {
        let client = Client::new("http://192.0.2.1:7481".to_owned());
        let io = |kind: ErrorKind| ureq::Error::Io(kind.into());
        for (error, remedy) in [
            (ureq::Error::Timeout(ureq::Timeout::Connect), "host is up"),
            (io(ErrorKind::HostUnreachable), "host is up"),
            (io(ErrorKind::NetworkUnreachable), "host is up"),
            (io(ErrorKind::ConnectionRefused), "start one"),
        ] {
            let message = client.endpoint.load().unreachable(&error).message;
            assert!(message.contains(remedy), "{message}");
        }
    }

    #[test]
    fn only_a_patient_client_outlasts_a_busy_agent() {
        let read = |patience| {
            let client = Client::new(serve(BUSY_RETRIES + 1, Duration::ZERO, "7"));
            client.with_patience(patience).get::<u8>("/").ok()
        };
        let later = Instant::now() + Duration::from_secs(600);
        std::thread::scope(|scope| {
            for (patience, expected) in [
                (Patience::None, None),
                (Patience::Until(Instant::now()), None),
                (Patience::Until(later), Some(7)),
                (Patience::Unlimited, Some(7)),
            ] {
                scope.spawn(move || assert_eq!(read(patience), expected, "{patience:?}"));
            }
        });
    }

    #[test]
    fn a_streaming_command_waits_for_a_read_that_the_agent_has_queued() {
        let url = serve(0, BLOCKING_MARGIN + Duration::from_secs(1), "7");
        let client = Client::new(url).with_patience(Patience::Unlimited);
        assert_eq!(client.get_blocking("/", &[], Duration::ZERO), Ok(7));
    }

    #[test]
    fn an_unreachable_agent_is_reported_with_a_remedy() {
        let address = "127.0.0.1:1";
        let client = Client::new(format!("http://{address}"));
        let failure = client
            .get::<Value>("/v1/members")
            .expect_err("nobody there");
        assert_eq!(failure.code, EXIT_UNREACHABLE);
        assert!(failure.message.contains(address), "{}", failure.message);
        assert!(
            failure.message.contains("rumord agent"),
            "{}",
            failure.message
        );
    }

    #[test]
    fn a_name_stays_one_segment_of_the_path() {
        assert_eq!(path_segment("n-1.a_B"), "n-1.a_B");
        assert_eq!(path_segment("../self"), "..%2Fself");
        assert_eq!(path_segment(".."), "%2E%2E");
        assert_eq!(path_segment("a?b"), "a%3Fb");
    }
}
