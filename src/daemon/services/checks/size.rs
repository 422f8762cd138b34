//! Limits on the size of a check that is registered over HTTP.
//!
//! The registration gets status 400 if a field exceeds its limit. The limit on `notes` is the only one that applies in
//! configuration files too, so `definition.rs` enforces it.
//!
//! | Field | Limit |
//! |---|---|
//! | `http`, `tcp`, `grpc` | 16 KiB |
//! | `headers` | 256 values, 64 KiB |
//! | `body` | 256 KiB |
//! | `notes` | 4 KiB |
//! | `method`, `tls_server_name`, durations | 256 bytes |

use std::collections::BTreeMap;

use super::{CheckSpec, InvalidField};

const KIB: usize = 1024;
const ADDRESS_BYTES_MAX: usize = 16 * KIB;
/// For methods, durations and server names.
const WORD_BYTES_MAX: usize = 256;
const BODY_BYTES_MAX: usize = 256 * KIB;
const HEADERS_MAX: usize = 256;
const HEADERS_BYTES_MAX: usize = 64 * KIB;
/// The memory that a header takes in addition to its text.
const HEADER_OVERHEAD_BYTES: usize = 128;

impl CheckSpec {
    /// Refuses oversized fields before they are parsed or quoted in an error.
    pub(super) fn validate_sizes(&self) -> Result<(), InvalidField> {
        for (field, text, limit) in [
            ("http", &self.http, ADDRESS_BYTES_MAX),
            ("tcp", &self.tcp, ADDRESS_BYTES_MAX),
            ("grpc", &self.grpc, ADDRESS_BYTES_MAX),
            ("body", &self.body, BODY_BYTES_MAX),
            ("method", &self.method, WORD_BYTES_MAX),
            ("tls_server_name", &self.tls_server_name, WORD_BYTES_MAX),
            ("ttl", &self.ttl, WORD_BYTES_MAX),
            ("interval", &self.interval, WORD_BYTES_MAX),
            ("timeout", &self.timeout, WORD_BYTES_MAX),
            ("deregister_after", &self.deregister_after, WORD_BYTES_MAX),
        ] {
            within(field, text.as_ref().map_or(0, String::len), "bytes", limit)?;
        }
        within("headers", count(&self.headers), "headers", HEADERS_MAX)?;
        let headers = self.headers.iter();
        let bytes = headers.map(|(name, values)| name.len() + total_bytes(values));
        within("headers", bytes.sum(), "bytes", HEADERS_BYTES_MAX)
    }

    /// The bytes that the definition counts for in the agent's limit on the total size of check definitions.
    pub(super) fn size(&self) -> usize {
        let saved = serde_json::to_vec(self).map_or(0, |json| json.len());
        saved + HEADER_OVERHEAD_BYTES * count(&self.headers)
    }
}

/// Each value counts as a header, and so does a name without values.
fn count(headers: &BTreeMap<String, Vec<String>>) -> usize {
    headers.values().map(|values| values.len().max(1)).sum()
}

fn total_bytes(texts: &[String]) -> usize {
    texts.iter().map(String::len).sum()
}

fn within(field: &'static str, count: usize, unit: &str, limit: usize) -> Result<(), InvalidField> {
    if count <= limit {
        return Ok(());
    }
    let problem = format!("{count} {unit} exceed the limit of {limit}; remove some");
    Err(InvalidField::new(field, problem))
}
