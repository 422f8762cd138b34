//! Chooses the generation for a new run: the Unix time in seconds, or the previous one plus one.

use std::path::Path;

use super::error::StoreError;
use crate::protocol::RELEASE_UNIX_SECONDS;

/// A stored generation up to this far ahead is attributed to a slow clock, which the protocol
/// tolerates. A larger lead suggests that the clock was wrong when it was stored.
const GENERATION_LEAD_SECONDS_MAX: u64 = 365 * 24 * 3600;

/// Returns the generation that follows `last` at Unix time `now`.
///
/// # Errors
/// Fails if `last` is implausibly far ahead of the clock.
pub(super) fn next_generation(last: u64, now: u64, path: &Path) -> Result<u64, StoreError> {
    let latest = if now < RELEASE_UNIX_SECONDS {
        // The clock has not been set, so only absurd values can be recognised.
        u32::MAX.into()
    } else {
        now.saturating_add(GENERATION_LEAD_SECONDS_MAX)
    };
    if last > latest {
        return Err(StoreError::Poisoned {
            path: path.into(),
            generation: last,
            ahead_days: (last - now) / (24 * 3600),
        });
    }
    Ok(now.max(last.saturating_add(1)))
}
