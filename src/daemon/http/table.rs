//! The member table as JSON: representation, filtering and caching.

pub(super) mod cache;
pub(super) mod filter;
pub(super) mod json;
