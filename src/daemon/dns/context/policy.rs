//! The operator's choices about answers.

use std::num::NonZeroU16;
use std::time::Duration;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Policy {
    /// Whether instances with a warning are omitted.
    pub(crate) only_passing: bool,
    /// Whether an oversized answer is shortened without setting TC.
    pub(crate) trim: bool,
    /// The TTL of all records, and of the empty answers for a name that has addresses.
    pub(crate) ttl: Duration,
    /// The most addresses that the zone supplies to an A or AAAA answer.
    pub(crate) addresses_max: Option<NonZeroU16>,
}
