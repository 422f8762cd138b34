//! The operator's choices about answers.

use std::time::Duration;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Policy {
    /// Whether instances with a warning are omitted.
    pub(crate) only_passing: bool,
    /// Whether an oversized answer is shortened without setting TC.
    pub(crate) trim: bool,
    /// The TTL of all records in positive answers.
    pub(crate) ttl: Duration,
}
