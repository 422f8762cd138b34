//! The member table as JSON: representation and filtering.

pub(super) mod filter;
pub(super) mod json;
