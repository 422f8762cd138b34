//! Posts an event to a webhook.
//!
//! The first 1 KiB of an error response is recorded.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use hyper::header::{DATE, HeaderName, HeaderValue, LOCATION, RETRY_AFTER};
use hyper::{HeaderMap, Method, StatusCode};
use tokio::time::Instant;

use super::failure::{EXCERPT_BYTES_MAX, Failure, Retry, with_excerpt};
use super::{SIGNATURE_HEADERS, SigningKeys};
use crate::connector::request::Response;
use crate::connector::tls::Tls;
use crate::connector::url::Url;
use crate::connector::{request, within};
use crate::daemon::credentials::redact::Echoes;
use crate::store::outbox::Call;
use crate::store::outbox::target::origin_of;

const USER_AGENT: &str = concat!("rumord/", env!("CARGO_PKG_VERSION"));
/// Upper bound for `Retry-After`, so that one wrong response cannot stop a webhook for days.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(1);

/// One delivery attempt.
pub(super) struct Request {
    pub(crate) url: String,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) keys: Option<SigningKeys>,
    pub(super) call: Call,
    pub(crate) timeout: Duration,
}

impl Request {
    pub(super) async fn send(self) -> Result<(), Failure> {
        let id = idempotency_key(&self.call);
        let url = Url::parse(&self.url).ok_or_else(|| Failure::retryable("invalid URL"))?;
        let request = request::Request {
            method: Method::POST,
            url,
            headers: self.header_map(&id).await?,
            body: self.call.body.into(),
        };
        let defaults = [
            ("accept", "*/*"),
            ("content-type", "application/json"),
            ("idempotency-key", &id),
            ("user-agent", USER_AGENT),
        ];
        let started = Instant::now();
        let response = within(self.timeout, request.send(&defaults, &Tls::default())).await;
        let response = response.map_err(Failure::retryable)?;
        if response.status.is_success() {
            return Ok(());
        }
        let time_left = self.timeout.saturating_sub(started.elapsed());
        Err(Failure {
            retry: retry_policy(response.status, &response.headers),
            error: describe(&request, response, time_left).await,
        })
    }

    /// The configured headers, and those of the signature if there are keys.
    async fn header_map(&self, id: &str) -> Result<HeaderMap, Failure> {
        let mut headers = self.headers.clone();
        if let Some(keys) = self.keys.clone() {
            let id = id.to_owned();
            let body = self.call.body.clone();
            // Signing may read a file.
            let sign = move || keys.sign(&id, SystemTime::now(), &body);
            let signed = tokio::task::spawn_blocking(sign).await;
            let values = signed
                .map_err(Failure::retryable)?
                .map_err(Failure::retryable)?;
            headers.extend(SIGNATURE_HEADERS.map(str::to_owned).into_iter().zip(values));
        }

        let parse = |(name, value)| {
            let name = HeaderName::try_from(name).map_err(Failure::retryable)?;
            let value = HeaderValue::try_from(value).map_err(Failure::retryable)?;
            Ok((name, value))
        };
        headers.into_iter().map(parse).collect()
    }
}

/// Summarises an unsuccessful response in one line, with as much of the body as arrives in time.
///
/// The path of a webhook is often its only secret, and both redirects and error pages repeat it.
/// Only the scheme and host of a redirect's target are therefore shown.
async fn describe(request: &request::Request, response: Response, timeout: Duration) -> String {
    let status = response.status;
    let summary = match status.canonical_reason() {
        Some(_) => format!("HTTP {status}"),
        None => format!("HTTP {}", status.as_u16()),
    };

    if status.is_redirection()
        && let Some(location) = response.headers.get(LOCATION)
    {
        let origin = |url: &Url| origin_of(&url.to_string());
        let place = match request.url.join(location.as_bytes()).as_ref().map(origin) {
            Some(other) if other != origin(&request.url) => other,
            Some(_) => "another path".into(),
            None => "an invalid URL".into(),
        };
        return format!(
            "{summary} to {place} (redirects are not followed; update the webhook's url)"
        );
    }

    let mut body = Vec::new();
    // One further byte shows whether the body goes on.
    let read = within(timeout, response.read(&mut body, EXCERPT_BYTES_MAX + 1)).await;
    let is_cut = read.is_err() || body.len() > EXCERPT_BYTES_MAX;
    body.truncate(EXCERPT_BYTES_MAX);

    // The error page may repeat the request's secrets, including its path.
    let mut echoes = Echoes::of(request);
    echoes.add(request.url.path());
    echoes.mask(&mut body);
    if is_cut {
        body.extend(b"...");
    }
    with_excerpt(summary, &body)
}

fn retry_policy(status: StatusCode, headers: &HeaderMap) -> Retry {
    let temporary = matches!(
        status,
        StatusCode::REQUEST_TIMEOUT
            | StatusCode::CONFLICT
            | StatusCode::TOO_EARLY
            | StatusCode::TOO_MANY_REQUESTS
    );
    match retry_after(headers) {
        // Some services rate-limit with 403, so the header counts with any status.
        Some(delay) => Retry::After(delay.min(RETRY_AFTER_MAX)),
        None if status.is_client_error() && !temporary => Retry::Never,
        None => Retry::Backoff,
    }
}

/// Parses `Retry-After` as seconds or as a date. A date is compared with the response's own `Date`
/// if there is one, so that clock skew does not matter.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok();
    if let Ok(seconds) = text(RETRY_AFTER)?.parse::<f64>() {
        return Duration::try_from_secs_f64(seconds).ok();
    }
    let date = |name| httpdate::parse_http_date(text(name)?).ok();
    let now = date(DATE).unwrap_or_else(SystemTime::now);
    Some(date(RETRY_AFTER)?.duration_since(now).unwrap_or_default())
}

/// Returns a delivery's idempotency key. Deliveries queued by 0.1.0 have none in their body. They
/// keep the event id that 0.1.0 sent, because the receiver may already have seen an attempt.
fn idempotency_key(call: &Call) -> String {
    #[derive(serde::Deserialize)]
    struct Stored {
        idempotency_key: String,
    }
    match serde_json::from_str::<Stored>(&call.body) {
        Ok(stored) => stored.idempotency_key,
        Err(_) => call.event.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::sync::mpsc;
    use std::thread;

    use base64::Engine;
    use base64::prelude::BASE64_STANDARD;

    use super::*;
    use crate::util::test_clock::{self, Frozen};

    /// Posts to a server that sends `response`. Returns the result and the request it received.
    fn post(
        userinfo: &str,
        headers: &[(&str, &str)],
        response: &str,
    ) -> (Result<(), Failure>, String) {
        post_within(support::BOUND, userinfo, headers, response)
    }

    /// Starts a delivery, and returns its thread, the server's end of the connection, and a hold on its
    /// clock.
    fn start(
        timeout: Duration,
        userinfo: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> (thread::JoinHandle<Result<(), Failure>>, TcpStream, Frozen) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bind");
        let request = Request {
            url: format!(
                "http://{userinfo}{}/hook",
                listener.local_addr().expect("bound")
            ),
            headers: headers
                .iter()
                .map(|&(name, value)| (name.into(), value.into()))
                .collect(),
            keys: None,
            call: Call {
                id: 1,
                event: 17,
                body: body.into(),
                attempts: 0,
            },
            timeout,
        };
        let (hold, held) = mpsc::channel();
        let client = thread::spawn(move || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_all().build().expect("a runtime");
            runtime.block_on(async {
                hold.send(test_clock::freeze()).expect("the test waits");
                request.send().await
            })
        });
        (
            client,
            support::accept(&listener),
            held.recv().expect("a hold"),
        )
    }

    fn post_within(
        timeout: Duration,
        userinfo: &str,
        headers: &[(&str, &str)],
        response: &str,
    ) -> (Result<(), Failure>, String) {
        let (client, mut stream, frozen) = start(timeout, userinfo, headers, r#"{"id":17}"#);
        let (mut received, mut buffer) = (Vec::new(), [0; 4096]);
        while !received.ends_with(b"}") {
            let read = stream.read(&mut buffer).expect("read");
            assert_ne!(read, 0, "incomplete request");
            received.extend_from_slice(&buffer[..read]);
        }
        stream.write_all(response.as_bytes()).expect("write");
        drop(frozen);
        (
            client.join().expect("no panic"),
            String::from_utf8(received).expect("text"),
        )
    }

    fn failure(head: &str, body: &str) -> Failure {
        let response = format!(
            "HTTP/1.1 {head}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        post("", &[], &response).0.expect_err(head)
    }

    const NO_CONTENT: &str = "HTTP/1.1 204 No Content\r\n\r\n";

    #[test]
    fn request_has_the_body_and_the_configured_headers() {
        let (result, request) = post("u:p@", &[("Authorization", "Bearer t")], NO_CONTENT);
        assert_eq!(result, Ok(()));
        for part in [
            "POST /hook HTTP/1.1",
            "content-type: application/json\r\n",
            "content-length: 9\r\n",
            "user-agent: rumord/",
            "authorization: Bearer t\r\n",
            "\r\n\r\n{\"id\":17}",
        ] {
            assert!(request.contains(part), "{part} in {request}");
        }
        assert!(!request.contains("Basic"), "{request}");
    }

    #[test]
    fn an_early_response_does_not_truncate_the_body() {
        // The body exceeds the socket buffers.
        let body = "x".repeat(32 << 20);
        let (client, mut stream, _) = start(support::BOUND, "", &[], &body);
        stream.write_all(NO_CONTENT.as_bytes()).unwrap();
        let received = std::io::read_to_string(stream).unwrap();
        assert!(received.ends_with(&body), "{} bytes", received.len());
        assert_eq!(client.join().unwrap(), Ok(()));
    }

    #[test]
    fn delivery_queued_before_an_upgrade_keeps_its_event_id_as_key() {
        let (_, request) = post("", &[], NO_CONTENT);
        assert!(request.contains("idempotency-key: 17\r\n"), "{request}");
    }

    #[test]
    fn url_credentials_are_percent_decoded() {
        for (userinfo, decoded) in [("a%40b:p%2F%3A+%C3%A9@", "a@b:p/:+é"), ("token@", "token:")] {
            let (_, request) = post(userinfo, &[], NO_CONTENT);
            let expected = format!("Basic {}\r\n", BASE64_STANDARD.encode(decoded));
            assert!(request.contains(&expected), "{request}");
            assert_eq!(request.matches("authorization").count(), 1);
        }
    }

    #[test]
    fn status_and_retry_after_decide_the_retry() {
        let after = |seconds| Retry::After(Duration::from_secs(seconds));
        for (head, expected) in [
            ("503 X", Retry::Backoff),
            ("429 X", Retry::Backoff),
            ("404 X", Retry::Never),
            ("429 X\r\nRetry-After: 120", after(120)),
            ("403 X\r\nRetry-After: 5", after(5)),
            ("503 X\r\nRetry-After: 99999999999", after(3600)),
            ("503 X\r\nRetry-After: soon", Retry::Backoff),
            ("503 X\r\nRetry-After: -1", Retry::Backoff),
            (
                "503 X\r\nRetry-After: Sun, 06 Nov 1994 08:49:37 GMT",
                after(0),
            ),
            (
                "503 X\r\nRetry-After: Sun, 06 Nov 1994 08:49:37 GMT\r\n\
                 Date: Sun, 06 Nov 1994 08:49:07 GMT",
                after(30),
            ),
        ] {
            assert_eq!(failure(head, "").retry, expected, "{head}");
        }
    }

    #[test]
    fn error_body_is_shown_on_one_line_and_truncated() {
        let error = failure("503 X", "{\n  \"error\": \"busy\"\n}").error;
        assert_eq!(
            error,
            r#"HTTP 503 Service Unavailable: { | "error": "busy" | }"#
        );
        let error = failure("599 X", &format!("bad\x1b {}", "é".repeat(3000))).error;
        assert!(error.starts_with("HTTP 599: bad  éé"), "{error}");
        assert!(error.ends_with("...") && error.len() < 1100, "{error}");
    }

    #[test]
    fn timeout_while_reading_the_body_keeps_the_status() {
        let response = "HTTP/1.1 404 X\r\nContent-Length: 99\r\n\r\nno such";
        let (result, _) = post_within(Duration::from_millis(500), "", &[], response);
        let failure = result.expect_err("not found");
        assert_eq!(failure.error, "HTTP 404 Not Found: no such...");
        assert_eq!(failure.retry, Retry::Never);
    }

    #[test]
    fn redirect_shows_only_the_origin_of_its_location() {
        for (location, expected) in [
            ("/hunter2/?token=hunter2", "another path"),
            ("https://u:hunter2@new:8443/hunter2", "https://new:8443"),
            ("ftp://new/hunter2", "an invalid URL"),
        ] {
            let error = failure(&format!("308 X\r\nLocation: {location}"), "").error;
            assert!(
                error.contains(&format!("to {expected} (redirects")),
                "{error}"
            );
        }
    }

    #[test]
    fn error_body_does_not_repeat_the_credentials() {
        let body = "Bearer 0123456789 a@password dTphQHBhc3N3b3Jk 01234567";
        let length = body.len();
        let response = format!("HTTP/1.1 401 X\r\nContent-Length: {length}\r\n\r\n{body}");
        let headers = [("X-Key", "Bearer 0123456789")];
        let failure = post("u:a%40password@", &headers, &response).0.unwrap_err();
        let masked = "Bearer ********** ********** **************** ********";
        assert_eq!(failure.error, format!("HTTP 401 Unauthorized: {masked}"));
    }
}
