//! What is wrong now, and what went wrong earlier.

pub(super) mod history;
pub(crate) mod problems;
