//! The wait of a run that keeps nothing, before its first event.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::member::Generation;

/// The second that names a run that keeps nothing. One that crashed in it may have had the same
/// name: had it sent events, others would take those of this run for repeats of them. So none is
/// sent before that second is over.
#[derive(Debug, Clone, Copy)]
pub struct FirstSecond {
    ends: Instant,
}

impl FirstSecond {
    /// That of a run that starts now, under the clock's `generation`.
    #[must_use]
    pub fn of(generation: Generation) -> Self {
        let second = Duration::from_secs(1);
        let gone = SystemTime::now().duration_since(UNIX_EPOCH);
        let next = Duration::from_secs(generation.0).saturating_add(second);
        let left = next.saturating_sub(gone.unwrap_or_default());
        FirstSecond {
            ends: Instant::now() + left.min(second),
        }
    }

    /// That of a run whose store gave it a generation that no earlier run had: it is over.
    #[must_use]
    pub fn passed() -> Self {
        FirstSecond {
            ends: Instant::now(),
        }
    }

    /// Waits until it is over.
    pub async fn over(self) {
        tokio::time::sleep_until(self.ends.into()).await;
    }
}
