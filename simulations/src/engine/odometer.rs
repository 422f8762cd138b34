//! Counts the time that all worlds of this process have simulated.
//!
//! A run ends when its conditions hold, so its length is unknown in advance. This count shows that a
//! long run advances. No world reads it.

use std::sync::atomic::{AtomicU64, Ordering};

use rumord::time::Instant;

static SECONDS: AtomicU64 = AtomicU64::new(0);

/// The simulated seconds so far.
#[must_use]
pub fn seconds() -> u64 {
    SECONDS.load(Ordering::Relaxed)
}

/// Counts the second boundaries that a world passes between two instants.
pub(super) fn advance(from: Instant, to: Instant) {
    let second = |instant: Instant| instant.as_nanos() / 1_000_000_000;
    if second(to) > second(from) {
        SECONDS.fetch_add(second(to) - second(from), Ordering::Relaxed);
    }
}
