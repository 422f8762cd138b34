//! The reason a swarm run failed.

use std::fmt;

use rumord::time::Instant;

/// Why a run has failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The invariant that does not hold.
    pub invariant: String,
    /// The time of the violation.
    pub at: Instant,
    /// Details of the violation.
    pub detail: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = self.at.since(Instant::ORIGIN);
        write!(f, "{} at {at:?}: {}", self.invariant, self.detail)
    }
}
