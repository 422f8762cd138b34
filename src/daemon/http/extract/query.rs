//! Query string parsing and validation.

use std::time::Duration;

use axum::extract::{FromRequestParts, Query};
use axum::http::Uri;
use axum::http::request::Parts;

use crate::daemon::http::error::ApiError;
use crate::util::value;

/// Maximum length of a value. It is a generous bound, which also limits the cost of a filter.
const VALUE_BYTES_MAX: usize = 1024;

/// The query's parameters in the order given.
pub(crate) struct Parameters(Vec<(String, String)>);

impl<S: Sync> FromRequestParts<S> for Parameters {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, ApiError> {
        Parameters::of(&parts.uri)
    }
}

impl Parameters {
    pub(crate) fn of(uri: &Uri) -> Result<Self, ApiError> {
        let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(uri)
            .map_err(|error| ApiError::parameter("", &error.body_text()))?;
        match pairs
            .iter()
            .find(|(_, value)| value.len() > VALUE_BYTES_MAX)
        {
            Some((name, _)) => Err(ApiError::parameter(
                name,
                "the value exceeds 1024 bytes; shorten it",
            )),
            None => Ok(Parameters(pairs)),
        }
    }

    /// Fails for the first parameter that is not `known`.
    pub(crate) fn refuse_unknown(&self, known: &[&str]) -> Result<(), ApiError> {
        match self
            .0
            .iter()
            .find(|(name, _)| !known.contains(&name.as_str()))
        {
            Some((name, _)) if known.is_empty() => Err(ApiError::parameter(
                name,
                "this route has no query parameters",
            )),
            Some((name, _)) => {
                let remedy = format!("unknown parameter; expected one of {}", known.join(", "));
                Err(ApiError::parameter(name, &remedy))
            }
            None => Ok(()),
        }
    }

    /// Every value given under `name`.
    pub(crate) fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter(move |(key, _)| key == name)
            .map(|(_, value)| value.as_str())
    }

    /// The value given under `name`, which may be given once.
    pub(crate) fn one(&self, name: &'static str) -> Result<Option<&str>, ApiError> {
        let mut values = self.all(name);
        let first = values.next();
        match values.next() {
            Some(_) => Err(ApiError::parameter(name, "may be given only once")),
            None => Ok(first),
        }
    }

    /// A boolean parameter. It is false if absent, and true if given without a value.
    pub(crate) fn flag(&self, name: &'static str) -> Result<bool, ApiError> {
        parse_flag(name, self.one(name)?)
    }

    /// The unsigned integer under `name`.
    pub(crate) fn integer(&self, name: &'static str) -> Result<Option<u64>, ApiError> {
        let refuse = |_| ApiError::parameter(name, "expected an integer from 0 to 2^64 - 1");
        self.one(name)?
            .map(|text| text.parse().map_err(refuse))
            .transpose()
    }

    /// The duration under `name`.
    pub(crate) fn duration(&self, name: &'static str) -> Result<Option<Duration>, ApiError> {
        let refuse = |_| {
            ApiError::parameter(
                name,
                "expected a duration with a unit, such as 500ms, 30s or 5m",
            )
        };
        self.one(name)?
            .map(|text| value::duration(text).map_err(refuse))
            .transpose()
    }
}

/// Splits `KEY=VALUE`, `KEY:VALUE` or a bare `KEY` at the first separator.
pub(crate) fn split_tag(tag: &str) -> (&str, Option<&str>) {
    match tag.split_once(['=', ':']) {
        Some((key, value)) => (key, Some(value)),
        None => (tag, None),
    }
}

/// Parses the value of the boolean parameter `name`. The spellings are those of Go, which Consul's clients may send.
pub(crate) fn parse_flag(name: &str, value: Option<&str>) -> Result<bool, ApiError> {
    match value {
        Some("" | "1" | "t" | "T" | "true" | "TRUE" | "True") => Ok(true),
        None | Some("0" | "f" | "F" | "false" | "FALSE" | "False") => Ok(false),
        Some(_) => Err(ApiError::parameter(name, "expected true or false")),
    }
}
