//! Extends the pause tolerance of members that were wrongly declared dead.
//!
//! The *pause tolerance* is the time for which a suspect may stay silent before it can be declared dead. A member that
//! once paused for longer is likely to do so again, so each false death doubles its tolerance for a while. Members that
//! return in a group are not counted, since that indicates a partition.

use std::time::Duration;

use crate::member::NameHash;
use crate::time::Instant;
use crate::util::sorted::SortedMap;

/// The time for which a false death counts.
const REMEMBERED: Duration = Duration::from_secs(600);
/// The maximum number of tracked members. It is a generous bound on memory.
const MEMBERS_MAX: usize = 1024;
/// Members that return within this time of each other may form a group.
const GROUP_WITHIN: Duration = Duration::from_secs(10);
/// They do if there are several, and they are more than one in this many members of the cluster.
const GROUP_ONE_IN: usize = 8;

/// The false deaths of one member.
#[derive(Clone, Copy, Debug)]
struct Survivor {
    deaths: u32,
    back_at: Instant,
}

/// The recent false deaths of all members.
#[derive(Clone, Debug, Default)]
pub struct FlapHistory {
    survivors: SortedMap<NameHash, Survivor>,
}

impl FlapHistory {
    /// Records that `member` returned from death in the same generation.
    pub fn survived(&mut self, member: NameHash, now: Instant) {
        self.survivors
            .retain(|_, survivor| now.since(survivor.back_at) < REMEMBERED);
        if self.survivors.len() >= MEMBERS_MAX && !self.survivors.contains_key(&member) {
            return;
        }

        let before = self
            .survivors
            .get(&member)
            .map_or(0, |survivor| survivor.deaths);
        let survivor = Survivor {
            deaths: before.saturating_add(1),
            back_at: now,
        };
        self.survivors.insert(member, survivor);
    }

    /// Clears the history of a restarted member.
    pub fn forget(&mut self, member: NameHash) {
        self.survivors.remove(&member);
    }

    /// The multiplier for the pause tolerance of `member` in a cluster of size `cluster`. The caller caps it.
    #[must_use]
    pub fn factor(&self, member: NameHash, now: Instant, cluster: usize) -> u32 {
        let Some(survivor) = self.survivors.get(&member) else {
            return 1;
        };

        let returned_together = |other: &&Survivor| {
            let earlier = other.back_at.min(survivor.back_at);
            let later = other.back_at.max(survivor.back_at);
            later.since(earlier) < GROUP_WITHIN
        };
        let group = self.survivors.values().filter(returned_together).count();
        let forgotten = now.since(survivor.back_at) >= REMEMBERED;
        if forgotten || group > (cluster / GROUP_ONE_IN).max(1) {
            return 1;
        }
        1_u32.checked_shl(survivor.deaths).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn who(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    fn at(seconds: u32) -> Instant {
        Instant::ORIGIN + seconds * SECOND
    }

    #[test]
    fn the_tolerance_doubles_with_every_survived_death_for_ten_minutes() {
        let mut patience = FlapHistory::default();
        let factor = |patience: &FlapHistory, now| patience.factor(who(1), now, 20);
        assert_eq!(factor(&patience, at(0)), 1);
        for (death, expected) in [(1, 2), (2, 4), (3, 8), (4, 16)] {
            patience.survived(who(1), at(100 * death));
            let found = factor(&patience, at(100 * death + 1));
            assert_eq!(found, expected, "death {death}");
        }
        assert_eq!(factor(&patience, at(999)), 16);
        assert_eq!(factor(&patience, at(1000)), 1);
        patience.survived(who(1), at(1000));
        assert_eq!(factor(&patience, at(1001)), 2);
        patience.forget(who(1));
        assert_eq!(factor(&patience, at(1001)), 1);
    }

    #[test]
    fn a_healed_partition_extends_no_tolerance() {
        let mut patience = FlapHistory::default();
        for member in 0..10 {
            patience.survived(who(member), at(100));
        }
        patience.survived(who(20), at(150));
        for (member, expected) in [(3, 1), (20, 2)] {
            let found = patience.factor(who(member), at(160), 20);
            assert_eq!(found, expected, "{member}");
        }
        assert_eq!(patience.factor(who(20), at(160), 2), 2);
    }

    #[test]
    fn the_history_is_bounded() {
        let mut patience = FlapHistory::default();
        for member in 0..5000 {
            patience.survived(who(member), at(member as u32 / 10));
        }
        assert_eq!(patience.survivors.len(), MEMBERS_MAX);
    }
}
