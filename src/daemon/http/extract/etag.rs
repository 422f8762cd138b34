//! Conditional reads with `If-None-Match`.

use axum::http::{HeaderMap, header};

/// Whether `If-None-Match` matches `tag`, by weak comparison (RFC 9110 13.1.2).
pub(crate) fn is_not_modified(headers: &HeaderMap, tag: &str) -> bool {
    let opaque = |tag: &str| tag.trim().trim_start_matches("W/").to_owned();
    headers
        .get_all(header::IF_NONE_MATCH)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|list| list.split(','))
        .any(|held| held.trim() == "*" || opaque(held) == opaque(tag))
}
