//! Push schedules: how many peers receive a message in each round.
//!
//! A member sends a change in a few rounds. Each round goes to some of its successors on the *ring*, which is the
//! list of active members in the order of their name hashes, and to some random members. The successors ensure that
//! every member is sent a copy, and the random peers carry the change across the ring quickly.

/// Above this size the first round must be wider to reach every member at 10 % loss.
pub const LARGE_CLUSTER: usize = 2000;
/// The loss rate from which more copies are sent.
const LOSSY: f64 = 0.15;
/// The arguments of `round` are the random peers, the successors, and the successors that earlier rounds have
/// covered.
const DEFAULT_ROUNDS: &[Round] = &[round(2, 3, 0), round(1, 2, 3), round(0, 2, 5)];
const LARGE_ROUNDS: &[Round] = &[round(3, 4, 0), round(0, 2, 4), round(0, 2, 6)];
const LOSSY_ROUNDS: &[Round] = &[round(4, 4, 0), round(2, 4, 4)];
/// The schedule for forwarding a change of tags or services at low loss. It usually ends after the first round, which
/// suffices: at 1 % loss, a member misses the copies of all three predecessors once in a million times. A member sends
/// the later rounds only if it has received fewer than three copies. Few members do, so those rounds are wide.
pub const ROUTINE_ROUNDS: &[Round] = &[round(1, 3, 0), round(2, 4, 3), round(0, 4, 7)];
/// The number of rounds in the longest schedule.
pub const ROUNDS_MAX: usize = 3;

/// Peers of one round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Round {
    /// Random members.
    pub random: usize,
    /// Next members on the ring.
    pub ring: usize,
    /// Ring members that earlier rounds have covered.
    pub ring_offset: usize,
}

impl Round {
    pub fn peers(self) -> usize {
        self.random + self.ring
    }

    pub fn is_first(self) -> bool {
        self.ring_offset == 0
    }

    /// The round with `count` fewer peers, but at least one. Random peers are dropped first.
    pub fn without(self, count: usize) -> Self {
        let peers = self.peers().saturating_sub(count).max(1);
        let ring = self.ring.min(peers);
        round(peers - ring, ring, self.ring_offset)
    }
}

const fn round(random: usize, ring: usize, ring_offset: usize) -> Round {
    Round {
        random,
        ring,
        ring_offset,
    }
}

/// The rounds for a cluster of `active` members at an observed `loss`.
#[must_use]
pub fn rounds(active: usize, loss: f64) -> &'static [Round] {
    if loss >= LOSSY {
        LOSSY_ROUNDS
    } else if active > LARGE_CLUSTER {
        LARGE_ROUNDS
    } else {
        DEFAULT_ROUNDS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_continue_on_the_ring_where_the_last_one_stopped() {
        for schedule in [
            rounds(10, 0.0),
            rounds(3000, 0.0),
            rounds(10, 0.3),
            ROUTINE_ROUNDS,
        ] {
            let mut covered = 0;
            for round in schedule {
                assert_eq!(round.ring_offset, covered);
                covered += round.ring;
            }
            assert!(schedule.len() <= ROUNDS_MAX);
        }
    }
}
