//! Backoff and log throttling for `accept` errors, such as running out of file descriptors.

use std::io;
use std::time::Duration;

use tokio::time::{Instant, sleep};

/// Delay after an error, which would otherwise recur at once.
const PAUSE: Duration = Duration::from_millis(50);
/// Minimum interval between log lines.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Handles the `accept` errors of one listener.
#[derive(Debug)]
pub struct Refusals {
    what: &'static str,
    logged_at: Option<Instant>,
    /// Errors since the last log line.
    unlogged: u64,
}

impl Refusals {
    /// `what` names the connection in the log, such as "a gossip connection".
    #[must_use]
    pub const fn new(what: &'static str) -> Self {
        Refusals {
            what,
            logged_at: None,
            unlogged: 0,
        }
    }

    /// Logs `error`, at most once a minute, and pauses briefly.
    pub async fn endure(&mut self, error: &io::Error) {
        if let Some(refused) = self.note(Instant::now()) {
            let what = self.what;
            tracing::warn!(%error, refused, "cannot accept {what} (logged at most once a minute)");
        }
        sleep(PAUSE).await;
    }

    /// Counts an error. If a log line is due, returns the number of errors it covers.
    fn note(&mut self, now: Instant) -> Option<u64> {
        self.unlogged += 1;
        let quiet = |logged_at: Instant| now.saturating_duration_since(logged_at) < LOG_INTERVAL;
        if self.logged_at.is_some_and(quiet) {
            return None;
        }
        self.logged_at = Some(now);
        Some(std::mem::take(&mut self.unlogged))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_summarised_once_a_minute() {
        let mut refusals = Refusals::new("a gossip connection");
        let begun = Instant::now();
        let at = |ms: u64| begun + Duration::from_millis(ms);
        assert_eq!(refusals.note(at(0)), Some(1));
        for refusal in 1..1200 {
            assert_eq!(refusals.note(at(50 * refusal)), None);
        }
        assert_eq!(refusals.note(at(60_000)), Some(1200));
        assert_eq!(refusals.note(at(60_050)), None);
    }
}
