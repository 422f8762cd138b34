//! The errors of an election, and the failures that it waits out.

use crate::daemon::locks::LockError;

/// The reason why a call on an election failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ElectionError {
    /// A name, value or TTL is outside the limits of a lock.
    #[error("{0}")]
    Invalid(String),
    /// The voters did not serve the request. The text has the cause and the remedy.
    #[error("{0}")]
    Unavailable(String),
    /// The node or its runtime has stopped.
    #[error("the node has stopped")]
    Stopped,
}

impl ElectionError {
    pub(super) fn unavailable(cause: impl ToString) -> Self {
        ElectionError::Unavailable(cause.to_string())
    }
}

/// Logs each cause of a series of failures once.
#[derive(Default)]
pub(super) struct Outage(Option<String>);

impl Outage {
    pub(super) fn report(&mut self, election: &str, cause: impl ToString) {
        let cause = cause.to_string();
        if self.0.as_ref() != Some(&cause) {
            tracing::warn!(election, cause, "a request to the voters failed; retrying");
            self.0 = Some(cause);
        }
    }

    /// Reports `error`, or fails if no retry can succeed. That is so if the voters belong to another group than the one
    /// that this node has used before.
    pub(super) fn tolerate(
        &mut self,
        election: &str,
        error: LockError,
    ) -> Result<(), ElectionError> {
        if matches!(error, LockError::Pinned { .. }) {
            return Err(ElectionError::unavailable(error));
        }
        self.report(election, error);
        Ok(())
    }

    pub(super) fn end(&mut self) {
        self.0 = None;
    }
}
