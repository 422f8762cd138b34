//! Request and response types for idempotency keys.
//!
//! The first request with a key *claims* it for a limited time, its lease, and then stores its response. A retry with
//! the same key gets that response. The limits below are generous bounds on disk space and memory.

use tokio::sync::oneshot;

use crate::node::{Accepted, Draft, Place};

/// Maximum stored idempotency keys. At the limit, requests with a new key are refused.
pub const KEYS_MAX: u64 = 100_000;
/// Maximum total size of stored keys and responses, in bytes.
pub const KEY_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Maximum retries that wait for an original request. Further ones get [`Outcome::Running`].
pub(super) const PARKED_MAX: usize = 1024;

/// A request with an idempotency key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Keyed {
    /// The authenticated principal that owns the key; empty without authentication.
    pub scope: String,
    /// The text that the client chose, and repeats in each retry.
    pub key: String,
    /// A SHA-256 hash of the request's method, path, query and body.
    pub fingerprint: [u8; 32],
}

/// A fencing token for one attempt at a request. It keeps an attempt whose lease has expired from
/// storing a response for its successor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Token(pub u64);

/// A stored HTTP response.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Answer {
    /// HTTP status code.
    pub status: u16,
    /// The headers to replay.
    pub headers: Vec<(String, String)>,
    /// The body to replay.
    pub body: Vec<u8>,
}

impl Answer {
    /// A problem document (RFC 9457).
    #[must_use]
    pub fn error(status: u16, title: &str, detail: &str) -> Self {
        let document = serde_json::json!({
            "type": "about:blank", "title": title, "status": status, "detail": detail,
        });
        Answer {
            status,
            headers: vec![("content-type".into(), "application/problem+json".into())],
            body: document.to_string().into_bytes(),
        }
    }

    /// Returns the response for a key that already belongs to a different event in the cluster.
    #[must_use]
    pub fn key_reused() -> Self {
        let detail = "this idempotency key was already used in the cluster for an event with a different \
             name, payload or delivery mode; use a new key for each event";
        Self::error(422, "Unprocessable Entity", detail)
    }
}

/// The result of submitting a request to the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The key was claimed. Process the request, then complete it with this token.
    Begun(Token),
    /// The request was processed by this call.
    Done(Answer),
    /// The request was processed earlier, with this response.
    Replayed(Answer),
    /// The key belongs to another request.
    OtherRequest,
    /// A request with this key is in progress.
    Running,
    /// The key table or the writer's queue is full.
    Full,
    /// The write failed and the request had no effect.
    Failed(String),
}

/// A user event submitted by a client.
pub struct Post {
    /// The client's key.
    pub keyed: Option<Keyed>,
    /// The event, or a validation error to store under the key.
    pub draft: Result<Draft, Answer>,
    /// A slot in the send queue, or a temporary refusal that is not stored.
    pub place: Result<Place, Answer>,
    /// Builds the HTTP response.
    pub render: fn(&Verdict) -> Answer,
}

/// The result of posting an event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The event is in the log.
    Accepted(Accepted),
    /// The key already belongs to a different event.
    KeyReused,
}

/// The channel on which the writer replies.
pub(super) type Reply = oneshot::Sender<Outcome>;
