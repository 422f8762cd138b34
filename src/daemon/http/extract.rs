//! Parsers for the parts of a request. Each reports bad input as a problem document.

pub(crate) mod body;
pub(super) mod etag;
pub(crate) mod path;
pub(crate) mod pattern;
pub(crate) mod query;
pub(super) mod values;
