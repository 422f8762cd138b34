//! The `Idempotency-Key` header, which makes writes safe to retry.
//!
//! A key is bound to the authenticated client and to one request's method, target and body. The first request
//! claims the key, runs in its own task so that a disconnect cannot cancel it, and stores its
//! response for retries. Failures that may be temporary are not stored; see [`is_final`].
//!
//! The route that publishes events records the key itself, together with the event; see `KeyMode`.

use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::daemon::http::agent::Agent;
use crate::daemon::http::budgets::held::Charge;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::body::collect;
use crate::daemon::http::state::App;
use crate::store::digest::fingerprint;
use crate::store::{Answer, Keyed, Outcome, Token};
use crate::telemetry::counters::KeyOutcome;
use crate::util::task::spawn_boxed;

/// The request header, and the response header that marks a replay.
const KEY: &str = "idempotency-key";
const REPLAYED: &str = "idempotency-replayed";
/// Longest key, in bytes.
const KEY_BYTES_MAX: usize = 255;
/// How long a retry waits for the first request.
const RETRY_WAIT: Duration = Duration::from_secs(2);
/// The largest response body that is stored.
const ANSWER_BYTES_MAX: usize = 64 * 1024;
/// The largest response body that is buffered.
const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// `Retry-After` values for a request in progress and for a full key store.
const RUNNING_RETRY_SECONDS: u32 = 1;
const FULL_RETRY_SECONDS: u32 = 60;
/// The response headers that are replayed.
const STORED_HEADERS: [HeaderName; 3] = [header::CONTENT_TYPE, header::LOCATION, header::ETAG];

/// The name of the authenticated client. Each has idempotency keys of its own. Empty if authentication is off.
#[derive(Clone, Default, Debug)]
pub(crate) struct Principal(pub(crate) String);

/// The way in which a route records its idempotency key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyMode {
    /// The middleware claims the key before the handler runs, and completes it afterwards.
    Leased,
    /// The handler stores the [`Keyed`] in the same transaction as its effect.
    Transacted,
}

/// The middleware's per-route state.
#[derive(Clone)]
pub(crate) struct Idempotency {
    pub(crate) app: Agent,
    /// How the route records its keys.
    pub(crate) once: KeyMode,
    /// The route's body limit, in bytes.
    pub(crate) body_max: usize,
}

/// Runs a request at most once per key.
pub(crate) async fn once(
    State(rule): State<Idempotency>,
    mut request: Request,
    next: Next,
) -> Response {
    let key = match key_of(request.headers()) {
        Ok(Some(key)) => key,
        Ok(None) => return next.run(request).await,
        Err(error) => {
            rule.app.metrics.counter(KeyOutcome::Malformed).increment(1);
            return error.into_response();
        }
    };

    let principal = request.extensions().get::<Principal>();
    let scope = principal.cloned().unwrap_or_default().0;
    let body = std::mem::take(request.body_mut());
    let bytes = match collect(body, rule.body_max).await {
        Ok(bytes) => bytes,
        Err(error) => return error.into_response(),
    };
    let keyed = Keyed {
        scope,
        key,
        fingerprint: fingerprint_of(&request, &bytes),
    };
    *request.body_mut() = Body::from(bytes);

    if rule.once == KeyMode::Transacted {
        request.extensions_mut().insert(keyed);
        return next.run(request).await;
    }

    // The task outlives a disconnected client, and shutdown waits for this lock.
    let working = rule.app.working.clone().read_owned().await;
    // The request's share of the memory budget must last as long as that task.
    let charge = request.extensions().get::<Charge>().cloned();
    let work = async move {
        let response = lease(App::clone(&rule.app), keyed, request, next).await;
        drop((working, charge));
        response
    };
    let task = spawn_boxed(work);
    task.await.unwrap_or_else(|_| interrupted().into_response())
}

fn fingerprint_of(request: &Request, body: &Bytes) -> [u8; 32] {
    let uri = request.uri();
    let target = uri
        .path_and_query()
        .map_or(uri.path(), |target| target.as_str());
    fingerprint(request.method().as_str(), target, body)
}

/// Runs the handler if this request can claim the key. Otherwise responds with the stored response, or the reason why
/// there is none.
async fn lease(app: App, keyed: Keyed, request: Request, next: Next) -> Response {
    match app.store.begin(keyed.clone(), RETRY_WAIT).await {
        Outcome::Begun(token) => settle(app, keyed, token, next.run(request).await).await,
        outcome => respond(&app, outcome),
    }
}

/// Stores a final response, or releases the key so that a retry runs again. `token` proves this request's claim to the
/// key.
async fn settle(app: App, keyed: Keyed, token: Token, response: Response) -> Response {
    let (parts, body) = response.into_parts();
    // Only the members' streamed replies to `POST /v1/queries` can exceed the limit. Their handlers have run by now, so
    // the error is stored as the final response, and a retry does not run them again.
    let Ok(bytes) = to_bytes(body, RESPONSE_BYTES_MAX).await else {
        let detail = "the request was executed, but its response is too large for a request with \
                      an idempotency key; omit the key";
        let answer = Answer::error(410, "Gone", detail);
        app.store.complete(keyed, token, answer.clone()).await;
        return to_response(answer, Attempt::First);
    };
    if is_final(parts.status) {
        app.metrics.counter(KeyOutcome::Executed).increment(1);
        let answer = answer(parts.status, &parts.headers, &bytes);
        if !app.store.complete(keyed, token, answer).await {
            tracing::warn!("failed to store the response for an idempotency key");
        }
    } else {
        app.metrics.counter(KeyOutcome::Abandoned).increment(1);
        app.store.abandon(keyed, token).await;
    }
    Response::from_parts(parts, Body::from(bytes))
}

/// Whether a response with this status is replayed to retries. The others may have a different outcome next time, for
/// example after a change of credentials, headers or load.
pub(crate) fn is_final(status: StatusCode) -> bool {
    !status.is_server_error()
        && !matches!(
            status,
            StatusCode::UNAUTHORIZED
                | StatusCode::FORBIDDEN
                | StatusCode::REQUEST_TIMEOUT
                | StatusCode::CONFLICT
                | StatusCode::PRECONDITION_FAILED
                | StatusCode::PAYLOAD_TOO_LARGE
                | StatusCode::UNSUPPORTED_MEDIA_TYPE
                | StatusCode::TOO_MANY_REQUESTS
        )
}

/// The form in which a response is stored. One that is too large is replaced by an error, which only retries see.
fn answer(status: StatusCode, headers: &HeaderMap, body: &Bytes) -> Answer {
    if body.len() > ANSWER_BYTES_MAX {
        let detail = format!(
            "the original request completed with status {}, but its response was too large to \
             store; read the resource to see the result",
            status.as_u16()
        );
        return Answer::error(410, "Gone", &detail);
    }
    let pair = |name: &HeaderName| {
        let value = headers.get(name)?.to_str().ok()?;
        Some((name.as_str().to_owned(), value.to_owned()))
    };
    Answer {
        status: status.as_u16(),
        headers: STORED_HEADERS.iter().filter_map(pair).collect(),
        body: body.to_vec(),
    }
}

/// Converts the store's outcome to a response.
pub(crate) fn respond(app: &App, outcome: Outcome) -> Response {
    let error = match outcome {
        Outcome::Done(answer) => return to_response(answer, Attempt::First),
        Outcome::Replayed(answer) => {
            app.metrics.counter(KeyOutcome::Replayed).increment(1);
            return to_response(answer, Attempt::Replay);
        }
        Outcome::OtherRequest => {
            app.metrics.counter(KeyOutcome::OtherRequest).increment(1);
            let detail = "this idempotency key was used for another request with a different \
                          method, path or body; use a new key";
            ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, detail)
        }
        Outcome::Running => {
            app.metrics.counter(KeyOutcome::Running).increment(1);
            let detail = "the first request with this idempotency key is still in progress; \
                          retry it";
            ApiError::new(StatusCode::CONFLICT, detail).with_retry_after(RUNNING_RETRY_SECONDS)
        }
        Outcome::Full => {
            app.metrics.counter(KeyOutcome::Full).increment(1);
            let detail = "the idempotency key store is full; retry later or omit the key";
            let error = ApiError::new(StatusCode::TOO_MANY_REQUESTS, detail);
            error.with_retry_after(FULL_RETRY_SECONDS)
        }
        Outcome::Failed(reason) => {
            let detail = format!(
                "cannot write to the store ({reason}); the request was not applied, unless the agent \
                 stops before its disk recovers, so retry with the same idempotency key"
            );
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, detail)
        }
        // Only `lease` receives this outcome, and handles it.
        Outcome::Begun(_) => interrupted(),
    };
    error.into_response()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    First,
    Replay,
}

/// Builds the response. A replay turns 201 into 200, so that exactly one request sees 201.
fn to_response(answer: Answer, attempt: Attempt) -> Response {
    let status = StatusCode::from_u16(answer.status).unwrap_or(StatusCode::OK);
    let mut response = Response::new(Body::from(answer.body));
    *response.status_mut() = match (status, attempt) {
        (StatusCode::CREATED, Attempt::Replay) => StatusCode::OK,
        (status, _) => status,
    };

    let headers = response.headers_mut();
    for (name, value) in answer.headers {
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::try_from(value)) {
            headers.insert(name, value);
        }
    }
    if attempt == Attempt::Replay {
        headers.insert(REPLAYED, HeaderValue::from_static("true"));
    }
    response
}

fn interrupted() -> ApiError {
    let detail = "the request was interrupted and may have been applied; see the agent's log";
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, detail)
}

/// Reads the key, quoted or not. Identical duplicates, which proxies may add, are accepted.
pub(crate) fn key_of(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    let mut found: Option<String> = None;
    for value in headers.get_all(KEY) {
        let text = value
            .to_str()
            .map_err(|_| invalid_key("contains non-ASCII characters"))?;
        for key in parse(text)? {
            match &found {
                Some(other) if *other != key => {
                    return Err(invalid_key("is given twice with different values"));
                }
                _ => found = Some(key),
            }
        }
    }
    Ok(found)
}

/// Parses one header line, in which a proxy may have joined several values.
fn parse(line: &str) -> Result<Vec<String>, ApiError> {
    let mut keys = Vec::new();
    let mut rest = line.trim();
    loop {
        let (key, remainder) = match rest.strip_prefix('"') {
            Some(quoted) => unquote(quoted)?,
            // An unquoted key may contain commas, so split only at a comma and a space.
            None => {
                let end = rest.find(", ").unwrap_or(rest.len());
                (rest[..end].trim().to_owned(), &rest[end..])
            }
        };
        keys.push(check(key)?);
        let remainder = remainder.trim();
        match remainder.strip_prefix(',') {
            Some(next) => rest = next.trim(),
            None if remainder.is_empty() => return Ok(keys),
            None => return Err(invalid_key("has text after its closing quote")),
        }
    }
}

/// Parses a quoted string (RFC 8941), and returns it with the remaining text.
fn unquote(quoted: &str) -> Result<(String, &str), ApiError> {
    let mut key = String::new();
    let mut characters = quoted.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '"' => return Ok((key, &quoted[at + 1..])),
            '\\' => match characters.next() {
                Some((_, escaped @ ('"' | '\\'))) => key.push(escaped),
                _ => return Err(invalid_key("contains an invalid escape sequence")),
            },
            character => key.push(character),
        }
    }
    Err(invalid_key("has no closing quote"))
}

fn check(key: String) -> Result<String, ApiError> {
    if key.is_empty() {
        return Err(invalid_key("is empty"));
    }
    if key.len() > KEY_BYTES_MAX {
        return Err(invalid_key("is longer than 255 characters"));
    }
    if !key.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(invalid_key("contains a space or control character"));
    }
    Ok(key)
}

fn invalid_key(what: &str) -> ApiError {
    let detail = format!(
        "Idempotency-Key {what}; expected 1-255 visible ASCII characters, optionally in double \
         quotes"
    );
    ApiError::new(StatusCode::BAD_REQUEST, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(lines: &[&[u8]]) -> Result<Option<String>, ()> {
        let mut headers = HeaderMap::new();
        for line in lines {
            headers.append(KEY, HeaderValue::from_bytes(line).expect("a header"));
        }
        key_of(&headers).map_err(drop)
    }

    /// ietf-wg-httpapi/idempotency PR#10, josipmusa/idempotency4j#20, granit-fx/granit-dotnet
    /// PR#1151: quoted or not, blank, too long, and sent twice by a proxy.
    #[test]
    fn key_syntax_is_validated() {
        let long = "k".repeat(256);
        let fits = &long[..255];
        let quoted = format!("\"{fits}\"");
        let one = |text: &str| Ok(Some(text.to_owned()));
        assert_eq!(key(&[]), Ok(None));
        for (lines, expected) in [
            (&[b"k".as_slice()][..], one("k")),
            (&[b"\"k\""], one("k")),
            (&[b" k "], one("k")),
            (&[b"\"a\\\"b\\\\c\""], one("a\"b\\c")),
            (&[b"\"a,b\""], one("a,b")),
            (&[b"k", b"\"k\""], one("k")),
            (&[b"k, k"], one("k")),
            (&[fits.as_bytes()], one(fits)),
            (&[quoted.as_bytes()], one(fits)),
            (&[b""], Err(())),
            (&[b"   "], Err(())),
            (&[b"\"\""], Err(())),
            (&[long.as_bytes()], Err(())),
            (&[b"a", b"b"], Err(())),
            (&[b"a,b"], one("a,b")),
            (&[b"a,"], one("a,")),
            (&[b"a, b"], Err(())),
            (&[b"\"a\",b"], Err(())),
            (&[b"a b"], Err(())),
            (&[b"\"a b\""], Err(())),
            (&[b"\"a"], Err(())),
            (&[b"\"a\"b"], Err(())),
            (&[b"\"a\\n\""], Err(())),
            (&["é".as_bytes()], Err(())),
        ] {
            assert_eq!(key(lines), expected, "{lines:?}");
        }
    }

    #[test]
    fn temporary_failures_are_not_stored() {
        for (status, remembered) in [
            (200, true),
            (201, true),
            (204, true),
            (400, true),
            (404, true),
            (422, true),
            (401, false),
            (403, false),
            (408, false),
            (409, false),
            (412, false),
            (413, false),
            (415, false),
            (429, false),
            (500, false),
            (502, false),
            (503, false),
        ] {
            let status = StatusCode::from_u16(status).expect("valid");
            assert_eq!(is_final(status), remembered, "{status}");
        }
    }

    #[test]
    fn an_oversized_response_is_replayed_as_gone() {
        let body = Bytes::from(vec![b'x'; ANSWER_BYTES_MAX + 1]);
        let remembered = answer(StatusCode::OK, &HeaderMap::new(), &body);
        assert_eq!(remembered.status, 410);
        assert!(String::from_utf8_lossy(&remembered.body).contains("status 200"));
        let mut headers = HeaderMap::new();
        headers.insert(header::LOCATION, HeaderValue::from_static("/v1/events/3"));
        headers.insert(header::SET_COOKIE, HeaderValue::from_static("secret=1"));
        let small = answer(StatusCode::CREATED, &headers, &body.slice(..3));
        let location = ("location".to_owned(), "/v1/events/3".to_owned());
        assert_eq!((small.status, small.headers), (201, vec![location]));
    }
}
