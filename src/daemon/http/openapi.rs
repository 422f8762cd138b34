//! Generates the OpenAPI document.
//!
//! Schemas are derived from the handlers' request and response types, whose doc comments become
//! the descriptions. Each handler has a `_doc` function beside it that returns its [`Operation`].

mod components;
pub(crate) mod headers;
mod operation;

use serde_json::{Value, json};

use self::components::Components;
pub(crate) use self::operation::{Operation, QueryNames, integer, string, strings};

/// A sample response for each operation id. The contract test validates them.
const EXAMPLES: &str = include_str!("openapi/examples.json");

const DESCRIPTION: &str = "Read one rumord node's view of the cluster and control that node. \
                           Reads are served from a snapshot and do not wait for the protocol. \
                           Errors are problem documents (RFC 9457). Lists are sorted, times are \
                           RFC 3339 in UTC, and durations have a unit, such as 500ms or 5m. \
                           Unknown query parameters are rejected with 400. On a loopback address, \
                           the Host header must name the loopback interface. On other addresses, \
                           writes are enabled only if tokens or client certificates are \
                           configured; once they are, every write needs one, with the scope \
                           that its security requirement names. The scope admin includes all \
                           others. Changes of keys and voters always need credentials. By default, \
                           reads need them only beyond loopback, for events, the history and \
                           deliveries; see the setting http_reads.";
const TOKEN: &str = "A token from the node's http_token_file. The token's name in that file is \
                     the principal, to which idempotency keys belong. Its scopes services and \
                     locks may be limited to some names.";
const CERTIFICATE: &str = "A client certificate issued by a CA in the node's tls_client_ca. The \
                           principal is the first of these that it has: URI, DNS name, common \
                           name, or `sha256:` and its digest.";
const IDEMPOTENCY_KEY: &str = "Makes the request safe to retry. The key has 1-255 visible ASCII \
                               characters, optionally quoted, and is scoped to the authenticated \
                               principal. The first request runs to completion even if its client \
                               disconnects. A retry with the same method, target and body gets \
                               the stored status, body, Content-Type, Location and ETag, plus \
                               Idempotency-Replayed: true; 201 becomes 200, so exactly one \
                               request sees 201. While the first request is running, a retry \
                               waits up to 2 s and then gets 409. Reusing the key for a different \
                               request gives 422. Responses are stored for 24 h, across restarts \
                               with a data directory, except for 401, 403, 408, 409, 412, 413, 415, 429 \
                               and 5xx. If the response exceeded 64 KiB, a retry gets 410. The \
                               node stores up to 100,000 keys and 64 MiB; beyond that, a new key \
                               gets 429.";

/// Builds the document from each route's method, path and operation.
pub(crate) fn document(
    routes: impl Iterator<Item = (&'static str, &'static str, Operation)>,
) -> serde_json::Result<Value> {
    let examples: Value = serde_json::from_str(EXAMPLES)?;
    let mut components = Components::default();
    let mut paths = json!({});
    for (method, path, operation) in routes {
        // OpenAPI has no syntax for wildcards, so `{*name}` becomes `{name}`.
        paths[path.replace('*', "")][method] = operation.finish(&examples, &mut components);
    }
    let schemas = components.referenced_by(&paths);

    Ok(json!({
        "openapi": "3.1.0",
        "info": {"title": "rumord", "version": "1", "description": DESCRIPTION},
        "paths": paths,
        "components": {
            "schemas": schemas,
            "parameters": {
                "IdempotencyKey": {
                    "name": "Idempotency-Key",
                    "in": "header",
                    "description": IDEMPOTENCY_KEY,
                    // A key of 255 characters must fit even if it is quoted and each character is escaped.
                    "schema": {"type": "string", "minLength": 1, "maxLength": 514},
                },
            },
            "securitySchemes": {
                "token": {"type": "http", "scheme": "bearer", "description": TOKEN},
                "certificate": {"type": "mutualTLS", "description": CERTIFICATE},
            },
        },
    }))
}
