//! Chooses the generation for a new run: the Unix time in seconds, or the previous one plus one.

use std::path::Path;

use super::error::StoreError;
use crate::protocol::RELEASE_UNIX_SECONDS;

/// Peers reject a generation more than one day ahead of their clock.
const GENERATION_LEAD_SECONDS_MAX: u64 = 24 * 3600;

/// Returns the generation that follows `last` at Unix time `now`.
///
/// # Errors
/// Fails if `last` is so far ahead of the clock that peers would reject it.
pub(super) fn next_generation(last: u64, now: u64, path: &Path) -> Result<u64, StoreError> {
    let latest = now
        .max(RELEASE_UNIX_SECONDS)
        .saturating_add(GENERATION_LEAD_SECONDS_MAX);
    if last > latest {
        return Err(StoreError::Poisoned {
            path: path.into(),
            generation: last,
            ahead_days: (last - now) / (24 * 3600),
        });
    }
    Ok(now.max(last.saturating_add(1)))
}
