//! Refuses the query parameters that would change a result, but that a route cannot apply.
//!
//! Unknown parameters are ignored, as in Consul. So are `near` where a result has no order of nodes,
//! and `dc` on `/v1/agent`, because clients send the same options with every request.
//!
//! `agent/health` accepts `passing`, because only a passing result has the status 200. A `near` that names no member is
//! ignored. Only `tag` and `node-meta` can be repeated; otherwise the first value counts.

use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;

use super::Written;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::query::{Parameters, parse_flag};

/// The parameters of features that rumord lacks, each with its accepted default.
const UNSUPPORTED: [(&str, &str); 6] = [
    ("ns", "default"),
    ("partition", "default"),
    ("peer", ""),
    ("segment", "_all"),
    ("sg", ""),
    ("sameness-group", ""),
];

/// Rejects a write that is meant for another namespace, partition or the like.
pub(super) struct DefaultNamespace;

impl<S: Sync> FromRequestParts<S> for DefaultNamespace {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, ApiError> {
        // `Parameters` limits the length of values, and would refuse the long `note` of a TTL check's update.
        let pairs = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri).unwrap_or_default();
        refuse_unsupported(|name| {
            let pair = pairs.iter().find(|(key, _)| key == name);
            pair.map(|(_, value)| value.as_str())
        })?;
        Ok(DefaultNamespace)
    }
}

/// Fails if `first`, which returns the first value of a parameter, asks for a missing feature.
pub(super) fn refuse_unsupported<'a>(first: impl Fn(&'static str) -> Option<&'a str>) -> Written {
    for (name, harmless) in UNSUPPORTED {
        if first(name).is_some_and(|given| !given.is_empty() && given != harmless) {
            return Err(ApiError::parameter(name, "not supported; omit it"));
        }
    }
    Ok(())
}

/// Fails if `query` selects results with a parameter that is not among the `applied` ones.
pub(super) fn refuse_unapplied(query: &Parameters, applied: &[&str]) -> Written {
    let is_set = |name| query.all(name).any(|value| !value.is_empty());
    let selectors = [
        (
            "passing",
            parse_flag("passing", query.all("passing").next())?,
        ),
        ("tag", is_set("tag")),
        ("node-meta", is_set("node-meta")),
        ("filter", is_set("filter")),
    ];

    for (name, is_given) in selectors {
        if is_given && !applied.contains(&name) {
            let remedy = if applied.contains(&"filter") {
                "this route cannot apply it; use filter instead"
            } else {
                "this route cannot apply it; omit it"
            };
            return Err(ApiError::parameter(name, remedy));
        }
    }
    Ok(())
}
