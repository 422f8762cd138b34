//! Connections that the system refuses, for want of file descriptors for instance: without a pause
//! it would refuse again at once, and a line for each would fill the log.

use std::io;
use std::time::Duration;

use tokio::time::{Instant, sleep};

/// Pause after a refusal.
const PAUSE: Duration = Duration::from_millis(50);
/// At most one line is logged in this time.
const TOLD_EVERY: Duration = Duration::from_secs(60);

/// Refusals at one listener.
#[derive(Debug)]
pub struct Refusals {
    /// What is refused, with its article.
    what: &'static str,
    told: Option<Instant>,
    /// Those that were not told.
    untold: u64,
}

impl Refusals {
    /// None yet; `what` is refused, such as "a stream".
    #[must_use]
    pub const fn new(what: &'static str) -> Self {
        Refusals {
            what,
            told: None,
            untold: 0,
        }
    }

    /// Takes one: logs it, unless one was logged within the last minute, and waits for a moment.
    pub async fn endure(&mut self, error: &io::Error) {
        if let Some(refused) = self.note(Instant::now()) {
            let what = self.what;
            tracing::warn!(%error, refused, "cannot accept {what}; said once a minute at most");
        }
        sleep(PAUSE).await;
    }

    /// How many there were since the last that was told, this one included, if it is to be told.
    fn note(&mut self, now: Instant) -> Option<u64> {
        self.untold += 1;
        let quiet = |told: Instant| now.saturating_duration_since(told) < TOLD_EVERY;
        if self.told.is_some_and(quiet) {
            return None;
        }
        self.told = Some(now);
        Some(std::mem::take(&mut self.untold))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_a_minute_says_how_many_there_were() {
        let mut refusals = Refusals::new("a stream");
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
