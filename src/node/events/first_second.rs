//! Delays the first event of a node that has no persistent store.

use std::time::Duration;

use tokio::time::Instant;

use crate::member::Generation;
use crate::node::clock::TimeSource;

/// The second from which a node without a persistent store takes its generation. A process that
/// crashed within that second had the same generation, and peers would drop the new process's
/// events as duplicates. No process therefore publishes before the second has ended.
#[derive(Debug, Clone, Copy)]
pub struct FirstSecond {
    ends: Instant,
}

impl FirstSecond {
    /// The first second of a process that starts now, with `generation` taken from the clock.
    #[must_use]
    pub fn of(generation: Generation) -> Self {
        Self::timed_by(TimeSource::System, generation)
    }

    pub(in crate::node) fn timed_by(time: TimeSource, generation: Generation) -> Self {
        let second = Duration::from_secs(1);
        let next = Duration::from_secs(generation.0).saturating_add(second);
        let left = next.saturating_sub(time.since_epoch());
        FirstSecond {
            ends: Instant::now() + left.min(second),
        }
    }

    /// No delay, for a process whose store guarantees a unique generation.
    #[must_use]
    pub fn passed() -> Self {
        FirstSecond {
            ends: Instant::now(),
        }
    }

    /// Waits until the second has ended.
    pub async fn over(self) {
        tokio::time::sleep_until(self.ends).await;
    }
}
