//! Limits pings on behalf of others, so that a node cannot be used as a scanner or amplifier.

use std::time::Duration;

use crate::member::NameHash;
use crate::time::{Instant, LeakyBucket};
use crate::util::sorted::SortedMap;

/// The maximum number of concurrent pings for others.
pub const RELAYING_MAX: usize = 128;
/// The interval and burst size per requester: 128 requests a second. They let a requester with the maximum of 64
/// suspicions ask this node in every probe round of each.
const ASKER_PAUSE: Duration = Duration::from_micros(7_812);
pub const ASKER_BURST: u32 = 512;
/// The interval and burst size for all requesters. When a quarter of a large cluster crashes, a
/// relay gets a few hundred requests per second.
const TOTAL_PAUSE: Duration = Duration::from_micros(500);
pub const TOTAL_BURST: u32 = 2_000;
/// The maximum number of tracked requesters. Idle ones are evicted.
pub const ASKERS_MAX: usize = 4_096;

/// Rate limits per requester and in total.
#[derive(Clone, Debug, Default)]
pub struct RelayLimiter {
    total: LeakyBucket,
    askers: SortedMap<NameHash, LeakyBucket>,
}

impl RelayLimiter {
    /// Whether one more ping for `asker` is allowed. If so, it is counted.
    pub fn take(&mut self, now: Instant, asker: NameHash) -> bool {
        if !self.askers.contains_key(&asker) && self.askers.len() >= ASKERS_MAX {
            self.askers.retain(|_, own| !own.level(now).is_zero());
            if self.askers.len() >= ASKERS_MAX {
                return false;
            }
        }

        let mut own = self.askers.get(&asker).copied().unwrap_or_default();
        let admitted = own.try_add(now, ASKER_PAUSE, ASKER_PAUSE * ASKER_BURST)
            && self
                .total
                .try_add(now, TOTAL_PAUSE, TOTAL_PAUSE * TOTAL_BURST);
        if admitted {
            self.askers.insert(asker, own);
        }
        admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::from_nanos(60_000_000_000);

    fn who(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    fn taken(pace: &mut RelayLimiter, now: Instant, asker: NameHash, asked: usize) -> usize {
        (0..asked).filter(|_| pace.take(now, asker)).count()
    }

    #[test]
    fn a_member_has_a_burst_and_then_a_rate() {
        let mut pace = RelayLimiter::default();
        assert_eq!(taken(&mut pace, NOW, who(1), 5_000), ASKER_BURST as usize);
        assert!(pace.take(NOW, who(2)), "others are served");
        let later = NOW + Duration::from_secs(1);
        assert_eq!(taken(&mut pace, later, who(1), 5_000), 128);
        let rested = later + Duration::from_secs(60);
        assert_eq!(
            taken(&mut pace, rested, who(1), 5_000),
            ASKER_BURST as usize
        );
    }

    /// Forged requester names must not raise the total rate.
    #[test]
    fn the_total_rate_is_limited() {
        let mut pace = RelayLimiter::default();
        let served = (0..10_000).filter(|&n| pace.take(NOW, who(n))).count();
        assert_eq!(served, TOTAL_BURST as usize);
        let later = NOW + Duration::from_secs(1);
        let served = (0..10_000).filter(|&n| pace.take(later, who(n))).count();
        assert_eq!(served, 2_000);
    }

    #[test]
    fn requesters_are_bounded_and_idle_ones_are_evicted() {
        let mut pace = RelayLimiter::default();
        let mut now = NOW;
        for n in 0..4 * ASKERS_MAX as u64 {
            now = now + Duration::from_millis(1);
            assert!(pace.take(now, who(n)), "{n}");
            assert!(pace.askers.len() <= ASKERS_MAX);
        }
    }
}
