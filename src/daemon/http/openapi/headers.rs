//! Descriptions of response headers.

#[cfg(feature = "daemon")]
mod agent;

use serde_json::{Value, json};

#[cfg(feature = "daemon")]
pub(crate) use self::agent::{CHALLENGE, CONSUL_INDEX, LOCATION, REPLAYED, RESOURCE_ETAG};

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
