//! The member table as JSON: representation and filtering.

pub(crate) mod filter;
pub(crate) mod json;
