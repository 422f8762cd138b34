//! `POST /v1/queries`: sends a query and streams the replies.
//!
//! A *query*, as in Serf, asks the selected members to run a handler and send back its output.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use serde::Deserialize;
use tokio::sync::mpsc;
use tokio::time::timeout;
use utoipa::ToSchema;

use super::events::accepts;
use super::events::publish::payload;
use super::events::stream::{Chunks, KEEP_ALIVE};
use crate::api;
use crate::daemon::http::budgets::held::hold;
use crate::daemon::http::budgets::work::{Cause, Lane, Meter};
use crate::daemon::http::budgets::{Budgets, NO_RESPONSE_MEMORY};
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::body::RequiredBody;
use crate::daemon::http::extract::pattern::{Dialect, Pattern};
use crate::daemon::http::extract::values;
use crate::daemon::http::middleware::idempotency::key_of;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::state::App;
use crate::daemon::services::cluster_catalog::retirement;
use crate::json::thousandths;
use crate::member::{NameHash, Tags};
use crate::node::{
    MemberView, Query, QueryError, QueryOutcome, QueryReplies, QueryReply, Selection,
};
use crate::util::task::spawn_boxed;
use crate::util::value;

/// Limits on tag filters: their number, and the size of each as text and when compiled.
pub(super) const PATTERNS_MAX: usize = 16;
const PATTERN_BYTES_MAX: usize = 1024;
const COMPILED_BYTES_MAX: usize = 1 << 20;
/// A reply up to this size is sent even if memory is short.
const SMALL_REPLY_BYTES: usize = 1024;
/// The maximum timeout with an `Idempotency-Key` header. A running request reserves its key for only a minute, so a
/// retry after that would send the query a second time.
const KEYED_TIMEOUT_MAX: Duration = Duration::from_secs(50);

/// The text around the replies in one response format.
struct Framing {
    media_type: &'static str,
    start: &'static str,
    separator: &'static str,
    end: &'static str,
}

const DOCUMENT: Framing = Framing {
    media_type: "application/json",
    start: "{\"replies\":[\n",
    separator: ",",
    end: "]}\n",
};
const LINES: Framing = Framing {
    media_type: "application/x-ndjson",
    start: "",
    separator: "",
    end: "",
};

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct QueryBody {
    /// Selects the handler. At most 128 bytes, without control characters.
    #[schema(min_length = 1, max_length = 128)]
    name: String,
    /// A string, or any other JSON value, which is delivered as its source text. At most 65536
    /// bytes.
    #[serde(default, deserialize_with = "values::optional_text")]
    #[schema(value_type = Option<Value>)]
    payload: Option<String>,
    /// A binary payload, in place of `payload`.
    #[schema(content_encoding = "base64")]
    payload_base64: Option<String>,
    /// The members to ask. By default, all that are alive or suspect.
    #[serde(default, deserialize_with = "values::list")]
    nodes: Vec<String>,
    /// Up to 16 tag keys, each with a regular expression that must match the whole value.
    #[serde(default, deserialize_with = "values::tags")]
    #[schema(value_type = std::collections::BTreeMap<String, String>)]
    tags: Tags,
    /// A service that the members must offer.
    service: Option<String>,
    /// The maximum wait, up to 5m, or 50s with an idempotency key.
    #[serde(default, deserialize_with = "values::optional_text")]
    #[schema(default = "10s")]
    timeout: Option<String>,
}

pub(crate) async fn send(
    State(app): State<App>,
    headers: HeaderMap,
    RequiredBody(body): RequiredBody<QueryBody>,
) -> Result<Response, ApiError> {
    // `DELETE /v1/services/NAME` works by sending this query. That route needs the admin scope, which a client could
    // bypass by sending the query from here.
    if body.name == retirement::QUERY {
        let detail = "this query name is reserved; use DELETE /v1/services/NAME";
        return Err(ApiError::new(StatusCode::BAD_REQUEST, detail));
    }

    let has_idempotency_key = key_of(&headers)?.is_some();
    let (mut query, patterns) = body.into_query(has_idempotency_key)?;
    if !patterns.is_empty() {
        // A client's regular expressions may be slow, so they run in a queue of their own, with limited processor time.
        let owner = app.clone();
        let job = move |meter: &Meter| matching(&owner.node.snapshot().members, &patterns, meter);
        let matched = app
            .renderer
            .workers
            .run(Lane::Pattern, Cause::Request, job)
            .await?;
        query = query.with_filter(move |member| matched.contains(&member.name.hash()));
    }

    // The request counts against the limit on long-running reads until its last reply is written.
    let permit = app.budgets.hold(&app.budgets.blocked)?;
    let replies = app.node.query(query).await.map_err(refusal)?;
    let framing = if accepts(&headers, LINES.media_type) {
        &LINES
    } else {
        &DOCUMENT
    };

    // The channel has room for every reply, the start, the end and one keep-alive line. A slow client's replies thus
    // wait here, where they count against the memory budget.
    let (chunks, body) = mpsc::channel(replies.pending().len() + 3);
    // The replies end when the node stops, so this does not delay a shutdown.
    spawn_boxed(async move {
        // An error means that the client has gone.
        let _ = write(replies, framing, &app.budgets, chunks).await;
        drop(permit);
    });

    let head = [(header::CONTENT_TYPE, framing.media_type)];
    Ok((head, Chunks(body)).into_response())
}

pub(crate) fn send_doc() -> Operation {
    Operation::new("sendQuery", "Send a query and collect the responses")
        .description(
            "The response is streamed, and ends as soon as every selected member is accounted \
             for. With Accept: application/x-ndjson, each reply is a line of its own; empty lines \
             keep the connection open. With an Idempotency-Key, the response is buffered instead.",
        )
        .body::<QueryBody>()
        .json::<api::QueryReplies>(200, "The query was sent.")
        .content(200, LINES.media_type, string())
        .error(429, "There are too many queries. Nothing was sent.")
        .error(503, "This node is not ready. Nothing was sent.")
}

/// Sends the replies to `chunks` as they arrive. Fails if the client has gone.
async fn write(
    mut replies: QueryReplies,
    framing: &Framing,
    budgets: &Budgets,
    chunks: mpsc::Sender<Bytes>,
) -> Result<(), mpsc::error::SendError<Bytes>> {
    chunks.send(framing.start.into()).await?;
    let mut separator = "";
    loop {
        match timeout(KEEP_ALIVE, replies.next()).await {
            Ok(Some(reply)) => {
                chunks.send(encode(reply, separator, budgets)).await?;
                separator = framing.separator;
            }
            Ok(None) => return chunks.send(framing.end.into()).await,
            // An empty line keeps a quiet connection open. None is needed while earlier chunks are unread.
            Err(_) if chunks.capacity() < chunks.max_capacity() => {}
            Err(_) => chunks.send("\n".into()).await?,
        }
    }
}

/// Encodes a reply as one line. A large reply that the memory budget has no room for becomes a failure.
fn encode(reply: QueryReply, separator: &str, budgets: &Budgets) -> Bytes {
    let line = |json: &api::QueryReply| {
        // Plain fields always serialize, on one line.
        let json = serde_json::to_string(json).unwrap_or_default();
        Bytes::from([separator, &json, "\n"].concat())
    };
    let mut json = api::QueryReply::from(reply);
    let whole = line(&json);
    match budgets.responses.try_take(whole.len()) {
        Some(permit) => hold(whole, permit),
        None if whole.len() <= SMALL_REPLY_BYTES => whole,
        None => {
            // This only counts the shortage. The response has begun, so it is too late for an error status.
            drop(budgets.refuse(NO_RESPONSE_MEMORY));
            let reason = "the response was discarded because too many are unread; read faster";
            json.status = QueryOutcome::Failed(String::new()).as_str().into();
            (json.payload, json.payload_base64) = (None, None);
            json.error = Some(reason.into());
            line(&json)
        }
    }
}

impl QueryBody {
    /// The query, and the tag patterns that [`matching`] has yet to apply.
    pub(crate) fn into_query(self, has_idempotency_key: bool) -> Result<(Query, Tags), ApiError> {
        let query = Query::new(self.name).with_payload(payload(self.payload, self.payload_base64)?);
        let mut query = self.nodes.into_iter().fold(query, Query::with_node);
        if let Some(text) = self.timeout {
            query = query.with_timeout(parse_timeout(&text, has_idempotency_key)?);
        }
        if let Some(service) = self.service {
            query = query.with_selection(Selection::all().with_service(service));
        }
        if self.tags.len() > PATTERNS_MAX {
            return Err(invalid(format!(
                "a query may filter by at most {PATTERNS_MAX} tags"
            )));
        }
        Ok((query, self.tags))
    }
}

fn parse_timeout(text: &str, has_idempotency_key: bool) -> Result<Duration, ApiError> {
    match value::duration(text) {
        Ok(timeout) if has_idempotency_key && timeout > KEYED_TIMEOUT_MAX => Err(invalid(format!(
            "with an idempotency key, the timeout may be at most {KEYED_TIMEOUT_MAX:?}"
        ))),
        Ok(timeout) => Ok(timeout),
        Err(_) => Err(invalid(format!(
            "invalid timeout {text:?}: expected a duration with a unit, such as 5s"
        ))),
    }
}

/// The members whose tags match all `patterns`.
pub(crate) fn matching(
    members: &[MemberView],
    patterns: &Tags,
    meter: &Meter,
) -> Result<BTreeSet<NameHash>, ApiError> {
    let mut matching: BTreeSet<_> = members.iter().map(|member| member.name.hash()).collect();
    for (key, text) in patterns {
        let pattern = match text.len() {
            ..=PATTERN_BYTES_MAX => {
                Pattern::new(text, Dialect::WholeText, COMPILED_BYTES_MAX, meter)
            }
            _ => Err(format!("the limit is {PATTERN_BYTES_MAX} bytes")),
        };
        let pattern = pattern.map_err(|reason| {
            invalid(format!(
                "invalid regular expression for tag {key:?}: {reason}"
            ))
        })?;

        for member in members {
            let is_match = member.tag(key).map(|value| pattern.is_match(value, meter));
            if is_match.transpose()? != Some(true) {
                matching.remove(&member.name.hash());
            }
        }
    }
    Ok(matching)
}

fn invalid(detail: String) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, detail)
}

pub(super) fn refusal(error: QueryError) -> ApiError {
    let with_status = |status| ApiError::new(status, error.to_string());
    match error {
        QueryError::InvalidName | QueryError::InvalidTimeout | QueryError::UnknownMember(_) => {
            with_status(StatusCode::BAD_REQUEST)
        }
        QueryError::PayloadTooLarge(_) => with_status(StatusCode::PAYLOAD_TOO_LARGE),
        QueryError::RateLimited => with_status(StatusCode::TOO_MANY_REQUESTS).with_retry_after(1),
        QueryError::NotReady | QueryError::Stopped => with_status(StatusCode::SERVICE_UNAVAILABLE),
    }
}

impl From<QueryReply> for api::QueryReply {
    fn from(reply: QueryReply) -> Self {
        let mut json = api::QueryReply {
            member: reply.member.to_string(),
            status: reply.outcome.as_str().into(),
            elapsed_ms: thousandths(reply.elapsed.as_secs_f64() * 1000.0),
            payload: None,
            payload_base64: None,
            error: None,
        };
        match reply.outcome {
            QueryOutcome::Response(bytes) => match String::from_utf8(bytes) {
                Ok(text) => json.payload = Some(text),
                Err(error) => json.payload_base64 = Some(BASE64.encode(error.as_bytes())),
            },
            QueryOutcome::Failed(reason) => json.error = Some(reason),
            _ => {}
        }
        json
    }
}
