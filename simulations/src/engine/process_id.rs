//! The identifier of a simulated process.
//!
//! It has its own module because the event store and the streams need it, and `process` imports both.

use std::fmt;

/// Identifies a process. A restarted node is a new process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ProcessId(pub(crate) usize);

impl fmt::Display for ProcessId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "p{}", self.0)
    }
}
