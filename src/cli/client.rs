//! A blocking client of the agent's HTTP API.

mod admin;
mod auth;
mod endpoint;
mod items;
pub(super) mod local;
mod message;
pub(super) mod problems;
pub(super) mod reconnect;
pub(super) mod requests;
mod reread;
mod target;
pub(super) mod unit;
mod unreachable;
mod url;

use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::{Deserializer, Value};

pub(super) use self::endpoint::block_on;
use self::endpoint::{Endpoint, RESPONSE_TIMEOUT, Response};
pub(super) use self::message::{Answer, Request};
pub(super) use self::reread::Affinity;
use self::reread::Source;
pub(super) use self::target::Target;
use super::output::print_stderr;
use super::{EXIT_FAILED, Failure};
use crate::daemon::credentials::redact::redact;

/// Timeout for plain reads. A busy agent queues them for a few seconds.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Retries of a read that a busy agent has refused, and the pause before each.
const BUSY_RETRIES: usize = 3;
const BUSY_PAUSE: Duration = Duration::from_secs(1);
/// Added to the wait time of a blocking query (a long poll) to get its timeout, so that the agent has time to answer.
const BLOCKING_MARGIN: Duration = Duration::from_secs(5);

/// A client for one agent. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Client {
    endpoint: Arc<ArcSwap<Endpoint>>,
    /// Where to read the address and credentials again after a failure. `None` if they are read only once.
    source: Option<Arc<Source>>,
    patience: Patience,
}

/// How long a client keeps retrying a read that a busy agent refuses, after the first [`BUSY_RETRIES`].
#[derive(Clone, Copy, Debug)]
pub(super) enum Patience {
    /// No further retries, for commands that print one answer.
    None,
    /// Until the command's own deadline.
    Until(Instant),
    /// Until the agent answers, for commands that run until they are interrupted.
    Unlimited,
}

impl Patience {
    /// The patience of a command that has a `--watch` flag.
    pub(super) fn of_watch(watch: bool) -> Self {
        if watch {
            Patience::Unlimited
        } else {
            Patience::None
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

impl Target {
    /// Builds a client from the flags, falling back to environment variables and defaults.
    ///
    /// # Errors
    /// The address is invalid, or a token, certificate or key file is unusable.
    pub(super) fn client(&self) -> Result<Client, Failure> {
        self.endpoint().map(Client::of)
    }

    /// Like [`Target::client`], for a command that may outlast its credentials. The client reads them
    /// again after a failure.
    pub(super) fn rereading_client(&self) -> Result<Client, Failure> {
        self.client_with(Affinity::SameAgent)
    }

    /// Like [`Target::rereading_client`], but `affinity` says whether changed settings may lead the client to another
    /// agent.
    pub(super) fn client_with(&self, affinity: Affinity) -> Result<Client, Failure> {
        let source = || Arc::new(Source::new(self.clone(), affinity));
        Ok(Client {
            source: self.can_reread().then(source),
            ..self.client()?
        })
    }
}

impl Client {
    /// An unauthenticated client for `base`, an `http://` URL without a trailing slash.
    pub(super) fn new(base: String) -> Self {
        Self::of(Endpoint::new(base, None, None))
    }

    /// Like [`Client::new`], with the admin token that the agent there gives to root and to its own user. That token
    /// allows reads, and changes of the gossip keys and of the agents that grant locks.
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

    /// Whether the address came from the running agent, and not from flags or files that may name another agent.
    pub(super) fn is_confirmed(&self) -> bool {
        self.endpoint.load().is_confirmed
    }

    /// The URL of `path` at this agent.
    pub(super) fn url(&self, path: &str) -> String {
        format!("{}{path}", self.endpoint.load().base)
    }

    /// The agent's URL for display, without credentials.
    pub(super) fn address(&self) -> String {
        redact(&self.endpoint.load().base)
    }

    /// Sends `request` once, and returns the response whatever its status.
    ///
    /// # Errors
    /// The agent is unreachable.
    pub(super) fn send(&self, request: Request<'_>) -> Result<Answer, Failure> {
        self.read(self.call(&request))
    }

    /// Like [`Client::send`], for many requests at once inside [`block_on`]. Returns the status and the
    /// unparsed body.
    ///
    /// # Errors
    /// The agent is unreachable.
    pub(super) async fn exchange(&self, request: Request<'_>) -> Result<(u16, Vec<u8>), Failure> {
        let response = self.endpoint.load_full().call(&request).await?;
        Ok((response.status, response.bytes().await?))
    }

    fn call(&self, request: &Request<'_>) -> Result<Response, Failure> {
        match &self.source {
            Some(source) => source.call(self, request),
            None => block_on(self.endpoint.load_full().call(request)),
        }
    }

    /// Reads `path`.
    ///
    /// # Errors
    /// The agent is unreachable or returned an error.
    pub(super) fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.parse(self.open(path, &[], READ_TIMEOUT)?)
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
        self.parse(self.open(path, query, self.blocking_timeout(wait))?)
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
        self.read(self.open(path, query, self.blocking_timeout(wait)))
    }

    fn blocking_timeout(&self, wait: Duration) -> Duration {
        let margin = match self.patience {
            // A busy agent can queue one read several times, once for each of its resource limits.
            Patience::Unlimited => RESPONSE_TIMEOUT,
            // A query that does not wait is a plain read.
            Patience::None if wait.is_zero() => READ_TIMEOUT,
            Patience::None | Patience::Until(_) => BLOCKING_MARGIN,
        };
        wait + margin
    }

    /// Sends a GET, and repeats it while the agent is busy.
    fn open(
        &self,
        path: &str,
        query: &[(&str, String)],
        timeout: Duration,
    ) -> Result<Response, Failure> {
        let mut target = path.to_owned();
        for (name, value) in query {
            target.push(if target.contains('?') { '&' } else { '?' });
            target += &format!("{name}={}", path_segment(value));
        }
        let call = || self.call(&Request::get(&target, timeout));
        let is_busy = |response: &Response| {
            response.status == 503 && response.headers.contains_key("Retry-After")
        };
        let mut response = call();
        for retry in (0..).take_while(|&retry| retry < BUSY_RETRIES || self.patience.lasts()) {
            if !response.as_ref().is_ok_and(is_busy) {
                break;
            }
            // From here on only the client's patience keeps it trying, so it tells the user once why it is waiting.
            if retry == BUSY_RETRIES {
                print_stderr(&format!("{}; retrying", self.read(response)?.problem()));
            }
            std::thread::sleep(BUSY_PAUSE);
            response = call();
        }
        response
    }

    /// Turns a non-2xx response into an error.
    fn accept(&self, response: Response) -> Result<Response, Failure> {
        if (200..300).contains(&response.status) {
            return Ok(response);
        }
        let problem = self.read(Ok(response))?.problem();
        Err(Failure::new(EXIT_FAILED, problem))
    }

    /// Deserialises the body directly, because a `Value` in between would take ten times its memory.
    fn parse<T: DeserializeOwned>(&self, response: Response) -> Result<T, Failure> {
        let body = block_on(self.accept(response)?.bytes())?;
        serde_json::from_slice(&body).map_err(|error| self.unexpected(&error.to_string()))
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
        let request = request.header("Accept", Some("application/x-ndjson"));
        let mut response = self.accept(self.call(&request)?)?;
        let mut pass_on = |lines: &[u8]| {
            let mut values = Deserializer::from_slice(lines).into_iter();
            values.try_for_each(|value| {
                on_line(value.map_err(|error| self.unexpected(&error.to_string()))?)
            })
        };

        let mut pending = Vec::new();
        while let Some(chunk) = block_on(response.chunk())? {
            pending.extend_from_slice(&chunk);
            if let Some(end) = pending.iter().rposition(|&byte| byte == b'\n') {
                pass_on(pending.drain(..=end).as_slice())?;
            }
        }
        // The last line may lack its newline.
        pass_on(&pending)
    }

    /// Reads the whole response, whatever its status, and adds the hint to show if it turns out to be an error.
    fn read(&self, result: Result<Response, Failure>) -> Result<Answer, Failure> {
        let response = result?;
        let status = response.status;
        let etag = response.headers.get("ETag");
        let etag = etag.and_then(|tag| tag.to_str().ok()).map(str::to_owned);
        let bytes = block_on(response.bytes())?;
        let body = serde_json::from_slice(&bytes).unwrap_or(Value::Null);

        let endpoint = self.endpoint.load();
        let hint = match status {
            // Sudo helps only if the refusal comes from an agent, whose errors have a `detail`, and no token was sent.
            401 | 403 if body["detail"].is_string() => endpoint
                .sudo_hint
                .clone()
                .filter(|_| endpoint.token.is_none()),
            // Another server may have answered, because a URL without a port means 80 or 443.
            _ => url::port_hint(&endpoint.base),
        };
        Ok(Answer {
            status,
            body,
            etag,
            hint,
        })
    }

    fn unexpected(&self, reason: &str) -> Failure {
        let base = &self.endpoint.load().base;
        let hint = url::port_hint(base).unwrap_or_else(|| "check --http".into());
        let message = format!("unexpected response from {base} ({reason}); {hint}");
        Failure::new(EXIT_FAILED, message)
    }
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
    // A segment of `.` or `..` would be taken for a relative path.
    let only_dots = name.bytes().all(|byte| byte == b'.');
    let reserved = if only_dots {
        NON_ALPHANUMERIC
    } else {
        RESERVED
    };
    utf8_percent_encode(name, reserved).to_string()
}

#[cfg(test)]
mod tests;
