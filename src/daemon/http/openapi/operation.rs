//! A builder for the description of one route.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use utoipa::ToSchema;

use super::components::Components;
use super::headers::{Header, RETRY_AFTER};
use crate::api;
use crate::daemon::credentials::scope::Scope;
use crate::daemon::http::error;
use crate::daemon::http::openapi::headers;

const JSON: &str = "application/json";

/// An OpenAPI operation. Errors that come from middleware and extractors are added automatically.
pub(crate) struct Operation {
    id: &'static str,
    fields: Value,
    parameters: Vec<Value>,
    responses: BTreeMap<u16, Value>,
    query_names: QueryNames,
    /// The functions that add its schemas. They are costly, and only the whole document needs them.
    schemas: Vec<fn(&mut Components)>,
}

/// The query parameters that a route accepts.
pub(crate) enum QueryNames {
    Only(Vec<&'static str>),
    Any,
}

impl Operation {
    pub(crate) fn new(id: &'static str, summary: &str) -> Self {
        let operation = Operation {
            id,
            fields: json!({"operationId": id, "summary": summary}),
            parameters: Vec::new(),
            responses: BTreeMap::new(),
            query_names: QueryNames::Only(Vec::new()),
            schemas: vec![Components::add::<api::ErrorDocument<'static>>],
        };
        operation
            .error(400, "The request is invalid.")
            .error(403, "The Host header is not allowed.")
            .error(503, "The memory or processor time for requests is in use.")
            .header(&[503], RETRY_AFTER)
    }

    pub(crate) fn description(mut self, text: &str) -> Self {
        self.fields["description"] = text.into();
        self
    }

    /// Marks a route that accepts any query string, and so never returns 400.
    pub(crate) fn without_input(mut self) -> Self {
        self.responses.remove(&400);
        self.ignoring_unknown_parameters()
    }

    pub(crate) fn ignoring_unknown_parameters(mut self) -> Self {
        self.query_names = QueryNames::Any;
        self
    }

    pub(crate) fn into_query_names(self) -> QueryNames {
        self.query_names
    }

    pub(crate) fn path(self, name: &'static str, schema: Value, text: &str) -> Self {
        self.parameter(json!({"in": "path", "required": true}), name, schema, text)
    }

    pub(crate) fn query(self, name: &'static str, schema: Value, text: &str) -> Self {
        self.parameter(json!({"in": "query"}), name, schema, text)
    }

    /// Adds a query parameter that is a comma-separated list of `T`.
    pub(crate) fn query_list<T: ToSchema>(mut self, name: &'static str, text: &str) -> Self {
        let schema = array(self.schema::<T>());
        self.parameter(json!({"in": "query", "explode": false}), name, schema, text)
    }

    /// Adds a query parameter that needs no value.
    pub(crate) fn flag(self, name: &'static str, text: &str) -> Self {
        let fields = json!({"in": "query", "allowEmptyValue": true});
        self.parameter(fields, name, string(), text)
    }

    pub(crate) fn request_header(self, name: &'static str, schema: Value, text: &str) -> Self {
        self.parameter(json!({"in": "header"}), name, schema, text)
    }

    fn parameter(
        mut self,
        mut fields: Value,
        name: &'static str,
        schema: Value,
        text: &str,
    ) -> Self {
        if fields["in"] == "query"
            && let QueryNames::Only(names) = &mut self.query_names
        {
            names.push(name);
        }
        fields["name"] = name.into();
        fields["schema"] = schema;
        fields["description"] = text.into();
        self.parameters.push(fields);
        self
    }

    /// Adds a response. Descriptions given for the same status are joined.
    pub(crate) fn response(mut self, status: u16, text: &str) -> Self {
        let description = &mut self.responses.entry(status).or_default()["description"];
        *description = match description.as_str() {
            Some(earlier) => format!("{earlier}\n\n{text}").into(),
            None => text.into(),
        };
        self
    }

    /// Adds a media type to the response with this status.
    pub(crate) fn content(mut self, status: u16, media_type: &str, schema: Value) -> Self {
        self.responses.entry(status).or_default()["content"][media_type]["schema"] = schema;
        self
    }

    pub(crate) fn json<T: ToSchema>(mut self, status: u16, text: &str) -> Self {
        let schema = self.schema::<T>();
        self.response(status, text).content(status, JSON, schema)
    }

    /// Adds a response with a problem document.
    pub(crate) fn error(self, status: u16, text: &str) -> Self {
        let schema = Components::reference::<api::ErrorDocument<'_>>();
        self.response(status, text)
            .content(status, error::KIND, schema)
    }

    /// Adds a header to the responses with these statuses.
    pub(crate) fn header(mut self, statuses: &[u16], header: Header) -> Self {
        for &status in statuses {
            self.responses.entry(status).or_default()["headers"][header.name] =
                json!({"description": header.description, "schema": (header.schema)()});
        }
        self
    }

    /// Returns a reference to the schema of `T`, which the document will contain.
    fn schema<T: ToSchema>(&mut self) -> Value {
        self.schemas.push(Components::add::<T>);
        Components::reference::<T>()
    }

    /// Returns the operation object and adds its schemas to `components`.
    pub(super) fn finish(mut self, examples: &Value, components: &mut Components) -> Value {
        for add in self.schemas {
            add(components);
        }
        // The operation's example applies to each of its successful responses.
        if let Some(example) = examples.get(self.id) {
            for (_, response) in self.responses.range_mut(..300) {
                response["content"][JSON]["example"] = example.clone();
            }
        }
        self.fields["parameters"] = self.parameters.into();
        self.fields["responses"] = json!(self.responses);
        self.fields
    }
}

pub(crate) fn string() -> Value {
    json!({"type": "string"})
}

/// A list of strings. As a query parameter, one that may be repeated.
pub(crate) fn strings() -> Value {
    array(string())
}

pub(crate) fn integer(minimum: u64) -> Value {
    json!({"type": "integer", "minimum": minimum})
}

fn array(items: Value) -> Value {
    json!({"type": "array", "items": items})
}

impl Operation {
    /// Adds a required JSON request body.
    pub(crate) fn body<T: ToSchema>(self) -> Self {
        let mut operation = self.optional_body::<T>();
        operation.fields["requestBody"]["required"] = true.into();
        operation.error(415, "The Content-Type is not application/json.")
    }

    pub(crate) fn optional_body<T: ToSchema>(mut self) -> Self {
        self.fields["requestBody"]["content"][JSON]["schema"] = self.schema::<T>();
        self.error(408, "The body did not arrive in time.")
            .error(413, "The body is too large.")
    }

    pub(crate) fn json_or_null<T: ToSchema>(mut self, status: u16, text: &str) -> Self {
        let schema = json!({"oneOf": [self.schema::<T>(), {"type": "null"}]});
        self.response(status, text).content(status, JSON, schema)
    }

    pub(crate) fn json_list<T: ToSchema>(mut self, status: u16, text: &str) -> Self {
        let schema = array(self.schema::<T>());
        self.response(status, text).content(status, JSON, schema)
    }

    /// Lists the alternative ways to be authorized: a token or a certificate with `scope`. Any read is also allowed by
    /// the scope `read`.
    pub(crate) fn scope(mut self, scope: Scope, is_read: bool, allows_anonymous: bool) -> Self {
        let read = (is_read && scope != Scope::Read).then_some(Scope::Read);
        // In OpenAPI, the empty requirement means that credentials are optional.
        let mut security = Vec::from_iter(allows_anonymous.then(|| json!({})));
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
            .header(&[409, 429], RETRY_AFTER)
    }
}
