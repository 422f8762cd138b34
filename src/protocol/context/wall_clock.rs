//! Decides whether a generation lies implausibly far in the future.
//!
//! Generations are Unix seconds, and one from a clock that is years ahead would outrank every later
//! start of that member. A node therefore rejects generations more than a day ahead of its clock.
//!
//! The local clock may be the wrong one, as on a host that boots at 1970. So the node also keeps a
//! lower bound on the cluster's time, and uses it when the clock is more than a day behind it. The
//! bound comes from the node's own generation, from the seed that admits it, or from a quorum of
//! members. Gossip from a single member never raises it.

use std::time::Duration;

use crate::member::{Generation, NameHash};
use crate::time::Instant;
use crate::util::sorted::SortedMap;

/// Seconds that a generation may be ahead of the clock.
pub const GENERATION_AHEAD_MAX: u64 = 24 * 3600;
/// Generations after the year 2106 are never taken as evidence of the time.
const TRUSTED_MAX: Generation = Generation(u32::MAX as u64);
/// Caps the quorum, because a majority of a large cluster would take too long to hear from.
const QUORUM_MAX: usize = 8;
/// The Unix time of this release. An earlier wall clock is treated as showing this time.
pub const RELEASE_UNIX_SECONDS: u64 = 1_795_996_800;

/// A Unix time that advances with the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Reading {
    since_epoch: Duration,
    at: Instant,
}

impl Reading {
    fn seconds(self, now: Instant) -> u64 {
        (self.since_epoch + now.since(self.at)).as_secs()
    }
}

/// The local wall clock and a lower bound on the cluster's.
#[derive(Clone, Debug)]
pub struct WallClock {
    local: Reading,
    cluster: Reading,
    /// The latest rejected generation that each member has sent; fewer than [`QUORUM_MAX`].
    votes: SortedMap<NameHash, Generation>,
}

impl WallClock {
    /// Creates a clock that has not been set, for a node that starts with `generation`.
    #[must_use]
    pub fn new(now: Instant, generation: Generation) -> Self {
        let unset = Reading {
            since_epoch: Duration::ZERO,
            at: now,
        };
        let mut clock = WallClock {
            local: unset,
            cluster: unset,
            votes: SortedMap::new(),
        };
        clock.trust(now, generation);
        clock
    }

    /// Sets the local clock.
    pub fn set(&mut self, now: Instant, since_epoch: Duration) {
        self.local = Reading {
            since_epoch,
            at: now,
        };
    }

    /// The local clock in Unix seconds, or `None` if it has not been set.
    #[must_use]
    pub fn seconds(&self, now: Instant) -> Option<u64> {
        (!self.local.since_epoch.is_zero()).then(|| self.local.seconds(now))
    }

    /// Takes `generation` as a lower bound on the cluster's time.
    pub fn trust(&mut self, now: Instant, generation: Generation) {
        if generation <= TRUSTED_MAX && generation.0 > self.cluster.seconds(now) {
            self.cluster = Reading {
                since_epoch: Duration::from_secs(generation.0),
                at: now,
            };
            self.votes.clear();
        }
    }

    /// Records that `member` has accepted `generation`. Once a quorum has accepted generations that
    /// this node rejects, the lowest of them is trusted.
    pub fn vote(
        &mut self,
        now: Instant,
        member: NameHash,
        generation: Generation,
        cluster_size: usize,
    ) {
        if !self.is_ahead(now, generation) {
            return;
        }
        self.votes.insert(member, generation);
        // The quorum is a majority, but never a single member.
        if self.votes.len() >= (cluster_size / 2 + 1).clamp(2, QUORUM_MAX) {
            let lowest = self
                .votes
                .iter()
                .map(|(_, &vote)| vote)
                .fold(generation, Ord::min);
            self.votes.clear();
            self.trust(now, lowest);
        }
    }

    /// Whether `generation` must be rejected. It is compared with the time rather than with the
    /// member's previous generation, which may be years old (scylladb/scylladb#5164).
    #[must_use]
    pub fn is_ahead(&self, now: Instant, generation: Generation) -> bool {
        let limit = self.local.seconds(now).max(RELEASE_UNIX_SECONDS) + GENERATION_AHEAD_MAX;
        // The cluster's time replaces the local clock only if that is more than a day behind it.
        match self.cluster.seconds(now) {
            cluster if cluster > limit => generation.0 > cluster + GENERATION_AHEAD_MAX,
            _ => generation.0 > limit,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::member;
    use super::*;

    const NOW: Instant = Instant::ORIGIN;

    fn day(number: u64) -> Generation {
        Generation(RELEASE_UNIX_SECONDS + number * GENERATION_AHEAD_MAX)
    }

    #[test]
    fn only_a_quorum_overrules_the_clock_and_its_lowest_vote_counts() {
        let mut clock = WallClock::new(NOW, day(0));
        for voter in [1, 1, 1, 2] {
            clock.vote(NOW, member(voter), day(5000), 5);
        }
        assert!(clock.is_ahead(NOW, day(30)));
        clock.vote(NOW, member(3), day(30), 5);
        assert!(!clock.is_ahead(NOW, day(31)));
        assert!(clock.is_ahead(NOW, day(32)));
    }

    #[test]
    fn acceptable_and_absurd_generations_leave_the_limit_unchanged() {
        let mut clock = WallClock::new(NOW, day(1));
        clock.trust(NOW, Generation(u64::MAX));
        assert!(clock.is_ahead(NOW, day(2)));
    }
}
