//! Limits a repeated warning to one a minute.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::util::mutex::locked;

const INTERVAL: Duration = Duration::from_secs(60);

/// The time of the last warning.
#[derive(Default)]
pub(crate) struct Throttle(Mutex<Option<Instant>>);

impl Throttle {
    /// Whether to log now. Returning `true` starts a new interval.
    pub(crate) fn is_due(&self) -> bool {
        let mut last = locked(&self.0);
        let is_due = last.is_none_or(|last| last.elapsed() >= INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}
