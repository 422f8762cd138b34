//! Parsers for the parts of a request. Each reports bad input as a problem document.

#[cfg(feature = "daemon")]
pub(super) mod body;
pub(super) mod etag;
pub(super) mod path;
pub(super) mod query;
#[cfg(feature = "daemon")]
pub(super) mod values;
