//! `X-Consul-Index`: the time at which this agent saw a result change, on one scale for all agents.
//!
//! A *watcher* is a client that repeats a blocking query with the index of its last response. Some ignore a response
//! unless its index is higher than theirs, even after they have moved to another agent. A higher index from another
//! agent (a *foreign* one) does not prove that the watcher is up to date, because clocks differ and agents learn of
//! changes at different times. Such a watcher therefore gets the result again with an index that is *raised* just above
//! its own, on which it then blocks. Only that watcher sees the raised index, so no client or wrong clock can move the
//! scale.
//!
//! A request blocks if this agent issued its index at or after the result's last change. Two agents can issue
//! the same index if they see changes in the same tenth of a millisecond. Each then takes the other's for its
//! own, so a watcher that moves between them with an outdated result keeps it until the next change.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;
use std::time::Duration;

use crate::util::mutex::locked;

/// The index of the Unix epoch, from which indexes count tenths of a millisecond. No release may lower it, because
/// watchers keep their indexes.
pub(super) const EPOCH: u64 = 50_000_000_000_000;
/// The highest index that is raised. A client with a higher one gets the result's own index at once. Clients in Lua
/// print only 14 digits exactly, and the scale stays within those until 2128.
const RAISED_MAX: u64 = 99_999_999_000_000;
/// A foreign index is raised by up to this much, so that two agents rarely choose the same.
const RAISE_MAX: u64 = 10_000;
/// How long a higher foreign index blocks. This paces a watcher whose requests alternate between
/// agents, and bounds the delay of a change that it has missed.
const FOREIGN_WAIT: Duration = Duration::from_secs(1);
/// The number of recently issued indexes that are always remembered.
const REMEMBERED: usize = 16_384;

/// The indexes that this agent has issued.
#[derive(Default)]
pub(crate) struct Indexes {
    /// Maps each issued index to the true index of the result that it was sent with, which is never higher. When the
    /// first map is full, it replaces the second, so the oldest entries are forgotten.
    issued: Mutex<[HashMap<u64, u64>; 2]>,
    /// Chooses the amount by which this agent raises a foreign index.
    raises: RandomState,
}

/// The index of a request, and what it proves.
#[derive(Clone, Copy, Default)]
pub(crate) struct Held {
    index: u64,
    /// The holder has seen all changes up to this index. It is 0 for a foreign index, which proves nothing.
    seen: u64,
}

impl Indexes {
    /// Interprets a client's `index` for a result that last changed at `current`.
    pub(crate) fn held(&self, index: u64, current: u64) -> Held {
        let seen = find(&locked(&self.issued), index);
        // The result's own index counts as issued here even if it has been forgotten.
        let seen = seen.unwrap_or(if index == current { index } else { 0 });
        Held { index, seen }
    }

    /// The index to send with a result that last changed at `current`. It exceeds the client's,
    /// unless the client already has that result.
    pub(crate) fn issue(&self, held: Held, current: u64) -> u64 {
        let mut issued = locked(&self.issued);
        let (index, seen) = if held.seen >= current {
            // The client is up to date, and keeps its index.
            (held.index, held.seen)
        } else if held.index < current || held.index > RAISED_MAX {
            (current, current)
        } else {
            // The client may lack the result, but would ignore `current`, which is not above its own index. The raise
            // depends only on that index, so watchers with the same one share the raised one. An index that this agent
            // has issued needs no random step, and only grows by 1.
            let mut raised = match held.seen {
                0 => held.index + 1 + self.raises.hash_one(held.index) % RAISE_MAX,
                _ => held.index + 1,
            };
            // An index that was issued for another result cannot be used again.
            while find(&issued, raised).is_some_and(|seen| seen != current) {
                raised += 1;
            }
            (raised, current)
        };
        // A later change may happen to get an index that was issued as a raised one. Its earlier holders have not seen
        // that change, so the index keeps the lower meaning.
        let seen = find(&issued, index).map_or(seen, |earlier| earlier.min(seen));
        if issued[0].len() >= REMEMBERED {
            issued[1] = std::mem::take(&mut issued[0]);
        }
        issued[0].insert(index, seen);
        index
    }

    /// The index to send with a response that never blocks.
    pub(crate) fn issue_latest(&self, current: u64) -> u64 {
        self.issue(Held::default(), current)
    }
}

fn find(issued: &[HashMap<u64, u64>; 2], index: u64) -> Option<u64> {
    issued.iter().find_map(|map| map.get(&index).copied())
}

impl Held {
    /// How much of `wait` to block for, if the result last changed at `current`. `None` means to answer at once.
    pub(crate) fn patience(self, current: u64, wait: Duration) -> Option<Duration> {
        match self.seen {
            // A foreign index that will be raised.
            0 if (current..=RAISED_MAX).contains(&self.index) => Some(wait.min(FOREIGN_WAIT)),
            seen => (seen >= current).then_some(wait),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: Duration = Duration::from_secs(60);
    const NOW: u64 = EPOCH + 18_000_000_000_000;

    /// How long a request with `index` blocks, and the index of its response.
    fn request(indexes: &Indexes, index: u64, current: u64) -> (Option<Duration>, u64) {
        let held = indexes.held(index, current);
        (held.patience(current, WAIT), indexes.issue(held, current))
    }

    #[test]
    fn a_watcher_from_a_clock_that_is_ahead_blocks_and_sees_every_change() {
        for skew in [1, 10_000, 10_000 * 86_400 * 365] {
            let indexes = Indexes::default();
            let (patience, mut index) = request(&indexes, NOW + skew, NOW);
            assert!(patience == Some(FOREIGN_WAIT) && index > NOW + skew);
            for current in NOW..NOW + 3 {
                assert_eq!(request(&indexes, index, current), (Some(WAIT), index));
                let (patience, next) = request(&indexes, index, current + 1);
                assert!(patience.is_none() && next > index);
                index = next;
            }
            assert_eq!(request(&indexes, 0, NOW + 3), (None, NOW + 3), "others");
        }
    }

    #[test]
    fn a_change_at_the_time_of_a_raised_index_is_not_missed() {
        let indexes = Indexes::default();
        let (_, raised) = request(&indexes, NOW + 5, NOW);
        assert_eq!(request(&indexes, 0, raised), (None, raised));
        let (patience, next) = request(&indexes, raised, raised);
        assert!(patience.is_none() && next > raised);
        assert_eq!(request(&indexes, next, raised), (Some(WAIT), next));
    }

    #[test]
    fn an_index_beyond_14_digits_is_reset_at_once() {
        for index in [10_u64.pow(14) - 1, 1 << 53, u64::MAX] {
            assert_eq!(request(&Indexes::default(), index, NOW), (None, NOW));
        }
        let (_, highest) = request(&Indexes::default(), RAISED_MAX, NOW);
        assert!(RAISED_MAX < highest && highest < 10_u64.pow(14));
    }

    #[test]
    fn memory_is_bounded_and_a_results_own_index_always_blocks() {
        let indexes = Indexes::default();
        for current in NOW..NOW + 5 * REMEMBERED as u64 {
            request(&indexes, 0, current);
        }
        assert!(
            locked(&indexes.issued)
                .iter()
                .all(|it| it.len() <= REMEMBERED)
        );
        assert_eq!(request(&indexes, NOW, NOW), (Some(WAIT), NOW));
    }
}
