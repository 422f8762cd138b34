//! Headers that only the agent's own routes send.

use serde_json::json;

use super::Header;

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
