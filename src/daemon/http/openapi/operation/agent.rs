//! Request bodies, writes and response shapes that only the agent's own routes have.

use serde_json::json;
use utoipa::ToSchema;

use super::{JSON, Operation, array};
use crate::daemon::credentials::scope::Scope;
use crate::daemon::http::openapi::headers;

impl Operation {
    /// Adds a required JSON request body.
    pub(crate) fn body<T: ToSchema>(self) -> Self {
        let mut operation = self.optional_body::<T>();
        operation.fields["requestBody"]["required"] = true.into();
        operation.error(415, "The Content-Type is not application/json.")
    }

    pub(crate) fn optional_body<T: ToSchema>(mut self) -> Self {
        self.fields["requestBody"]["content"][JSON]["schema"] = self.components.add::<T>();
        self.error(408, "The body did not arrive in time.")
            .error(413, "The body is too large.")
    }

    pub(crate) fn json_or_null<T: ToSchema>(mut self, status: u16, text: &str) -> Self {
        let schema = json!({"oneOf": [self.components.add::<T>(), {"type": "null"}]});
        self.response(status, text).content(status, JSON, schema)
    }

    pub(crate) fn json_list<T: ToSchema>(mut self, status: u16, text: &str) -> Self {
        let schema = array(self.components.add::<T>());
        self.response(status, text).content(status, JSON, schema)
    }

    /// Adds authentication. Any read is also allowed by the scope `read`.
    pub(crate) fn scope(mut self, scope: Scope, is_read: bool) -> Self {
        let read = (is_read && scope != Scope::Read).then_some(Scope::Read);
        let mut security = vec![json!({})];
        for scope in read.into_iter().chain([scope]).map(Scope::as_str) {
            security.extend([json!({"token": [scope]}), json!({"certificate": [scope]})]);
        }
        self.fields["security"] = security.into();
        self.error(401, "The token is missing or invalid.")
            .error(403, "The client lacks a certificate or the scope.")
            .header(&[401], headers::CHALLENGE)
    }

    /// Adds the refusals that apply to every write.
    pub(crate) fn write(self) -> Self {
        self.error(403, "The write is disabled or cross-origin.")
    }

    /// Adds the header and the responses of idempotency keys.
    pub(crate) fn idempotent(mut self) -> Self {
        self.parameters
            .push(json!({"$ref": "#/components/parameters/IdempotencyKey"}));
        let successes: Vec<_> = self
            .responses
            .range(..300)
            .map(|(&status, _)| status)
            .collect();
        self.error(409, "A request with this idempotency key is in progress.")
            .error(410, "The original response was too large to replay.")
            .error(422, "The idempotency key was used for another request.")
            .error(429, "The idempotency key store is full.")
            .error(503, "The node has stopped or cannot write to its store.")
            .header(&successes, headers::REPLAYED)
            .header(&[409, 429], headers::RETRY_AFTER)
    }
}
