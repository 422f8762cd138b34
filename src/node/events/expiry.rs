//! Expires the entries of the in-memory log by the monotonic clock. Their own timestamps come from the wall clock,
//! which can be set, so the log's *head*, its last id, is noted periodically instead.

use std::collections::VecDeque;
use std::time::Duration;

use super::log::EVENT_AGE_MAX;
use crate::time::Instant;

/// The interval at which the head is noted. An entry can outlive its limit of a week by this much.
const INTERVAL: Duration = Duration::from_hours(1);

/// The log's head at earlier times, oldest first.
#[derive(Default)]
pub(in crate::node) struct Expiry(VecDeque<(Instant, u64)>);

impl Expiry {
    /// Records the current `head`. Returns the last id that has expired, if that is new.
    pub(in crate::node) fn advance(&mut self, now: Instant, head: u64) -> Option<u64> {
        if self
            .0
            .back()
            .is_none_or(|&(at, _)| now.since(at) >= INTERVAL)
        {
            self.0.push_back((now, head));
        }
        let expired = self
            .0
            .partition_point(|&(at, _)| now.since(at) > EVENT_AGE_MAX);
        self.0.drain(..expired).next_back().map(|(_, id)| id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_expire_after_a_week_of_uptime() {
        let mut expiry = Expiry::default();
        for hour in 0..400_u32 {
            let expired = expiry.advance(Instant::ORIGIN + hour * INTERVAL, hour.into());
            assert_eq!(expired, u64::from(hour).checked_sub(7 * 24 + 1));
        }
    }
}
