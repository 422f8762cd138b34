//! The result of a failed delivery attempt.

use std::time::Duration;

use crate::store::outbox::Target;

/// Maximum bytes of a handler's stderr or a webhook's response that are kept with an error.
pub(super) const EXCERPT_BYTES_MAX: usize = 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    /// One line for the log and the outbox listing.
    pub(crate) error: String,
    pub(super) retry: Retry,
}

/// When a failed delivery may be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retry {
    /// After the usual exponential backoff.
    Backoff,
    /// The receiver asked for no requests during this time.
    After(Duration),
    /// The same request would fail again.
    Never,
}

impl Failure {
    pub(super) fn retryable(error: impl ToString) -> Self {
        Failure {
            error: error.to_string(),
            retry: Retry::Backoff,
        }
    }

    /// The pause before the next attempt, after this many failed `attempts`. Returns `None` if there is no next one.
    pub(super) fn next_pause(&self, target: &Target, attempts: u32) -> Option<Duration> {
        let backoff = target.pause_after(attempts)?;
        match self.retry {
            Retry::Backoff => Some(backoff),
            Retry::After(delay) => Some(backoff.max(delay)),
            Retry::Never => None,
        }
    }

    /// Returns the delay that the receiver asked for.
    pub(super) fn retry_after(&self) -> Option<Duration> {
        match self.retry {
            Retry::After(delay) => Some(delay),
            Retry::Backoff | Retry::Never => None,
        }
    }
}

/// Appends a target's `output` to `summary`, as one line without control characters.
pub(super) fn with_excerpt(summary: String, output: &[u8]) -> String {
    let text = String::from_utf8_lossy(output);
    let lines: Vec<&str> = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .collect();
    if lines.is_empty() {
        return summary;
    }
    format!(
        "{summary}: {}",
        lines.join(" | ").replace(char::is_control, " ")
    )
}
