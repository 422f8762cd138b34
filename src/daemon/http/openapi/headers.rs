//! Descriptions of response headers.

use serde_json::{Value, json};

pub(crate) struct Header {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    pub(super) schema: fn() -> Value,
}

pub(crate) const INDEX: Header = Header {
    name: "X-Rumord-Index",
    description: "The table's index.",
    schema: || json!({"type": "integer", "minimum": 0}),
};

pub(crate) const TABLE_ETAG: Header = Header {
    name: "ETag",
    description: "A weak ETag: measurements such as phi change without changing it.",
    schema: || json!({"type": "string"}),
};

pub(crate) const FILE_ETAG: Header = Header {
    name: "ETag",
    description: "Identifies the version of the file.",
    schema: || json!({"type": "string"}),
};

pub(crate) const METADATA_ETAG: Header = Header {
    name: "ETag",
    description: "Changes with this node's tags, services and maintenance. Use it in If-Match.",
    schema: || json!({"type": "string"}),
};

pub(crate) const RETRY_AFTER: Header = Header {
    name: "Retry-After",
    description: "Seconds to wait before retrying.",
    schema: || json!({"type": "integer"}),
};

pub(crate) const CONSUL_INDEX: Header = Header {
    name: "X-Consul-Index",
    description: "The time of the result's last change, or more if the request's index is higher. \
                  X-Consul-KnownLeader is always true and X-Consul-LastContact is always 0.",
    schema: || json!({"type": "integer", "minimum": 1}),
};

pub(crate) const LOCATION: Header = Header {
    name: "Location",
    description: "The path of the created resource.",
    schema: || json!({"type": "string"}),
};

pub(crate) const REPLAYED: Header = Header {
    name: "Idempotency-Replayed",
    description: "Present if this is a stored response to an earlier request with the same key.",
    schema: || json!({"const": "true"}),
};

pub(crate) const CHALLENGE: Header = Header {
    name: "WWW-Authenticate",
    description: "A Bearer challenge (RFC 6750).",
    schema: || json!({"type": "string"}),
};

pub(crate) const RESOURCE_ETAG: Header = Header {
    name: "ETag",
    description: "Changes only with this resource, and not with its health. Use it in If-Match.",
    schema: || json!({"type": "string"}),
};
