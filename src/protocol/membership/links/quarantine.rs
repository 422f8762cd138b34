//! The quarantine of a node that was evicted for packet loss.
//!
//! An eviction raises the member's eviction count (`strikes`), and only the member can declare
//! itself alive at that count. It first waits for a time that doubles with each eviction, and then
//! verifies that most of its probes are answered again.

use std::time::Duration;

use crate::time::{Instant, doubled};

/// The lengths of the first and of the longest quarantine. The doubling keeps a member with a lasting fault from
/// flapping.
const SHORTEST: Duration = Duration::from_secs(60);
const LONGEST: Duration = Duration::from_mins(32);
/// The probes of one recovery test: the total, the batch size and the acks required. Two thirds must be answered, well
/// above the 42 % below which a member is evicted, so that one which returns is not evicted again at once.
const PROBES: usize = 40;
const PROBES_AT_ONCE: usize = 4;
const ANSWERS_MIN: usize = 27;
/// The time to wait for the last acks.
const PATIENCE: Duration = Duration::from_secs(2);

/// The state of this node between its eviction and its return.
#[derive(Clone, Debug)]
pub struct Quarantine {
    ends: Instant,
    /// The probes sent and answered in the current recovery test.
    asked: usize,
    answered: usize,
    last_asked: Instant,
}

/// The next action during quarantine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    Wait,
    /// Probe up to this many members, and pass the actual number to [`Quarantine::asked`].
    Ask(usize),
    /// Enough probes were answered to return.
    Return,
}

impl Quarantine {
    /// Starts the quarantine for the eviction count `strikes`.
    #[must_use]
    pub fn new(strikes: u16, now: Instant) -> Self {
        Quarantine {
            ends: now + doubled(SHORTEST, strikes.saturating_sub(1).into(), LONGEST),
            asked: 0,
            answered: 0,
            last_asked: now,
        }
    }

    /// The time at which the recovery test starts.
    #[must_use]
    pub fn ends(&self) -> Instant {
        self.ends
    }

    /// Records sent probes. A small cluster allows fewer per batch, so its test takes longer.
    pub fn asked(&mut self, probes: usize, now: Instant) {
        self.asked += probes;
        self.last_asked = now;
    }

    /// Records an ack.
    pub fn answered(&mut self) {
        self.answered += 1;
    }

    /// Returns the next action. Call this once per period.
    pub fn step(&mut self, now: Instant) -> Step {
        if now < self.ends {
            return Step::Wait;
        }
        if self.asked < PROBES {
            return Step::Ask(PROBES_AT_ONCE.min(PROBES - self.asked));
        }
        if now.since(self.last_asked) < PATIENCE {
            return Step::Wait;
        }
        if self.answered >= ANSWERS_MIN {
            return Step::Return;
        }

        // The test has failed, so the next one starts.
        self.asked = 0;
        self.answered = 0;
        Step::Wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Runs a quarantine in a large cluster with the given acks per ten probes, and returns its
    /// end.
    fn run(strikes: u16, answered: usize, most: u32) -> Option<u32> {
        run_among(100, (strikes, answered), most)
    }

    fn run_among(members: usize, (strikes, answered): (u16, usize), most: u32) -> Option<u32> {
        let mut quarantine = Quarantine::new(strikes, Instant::ORIGIN);
        let mut asked = 0;
        for second in 0..most {
            let now = Instant::ORIGIN + second * SECOND;
            match quarantine.step(now) {
                Step::Wait => {}
                Step::Ask(probes) => {
                    let probes = probes.min(members);
                    quarantine.asked(probes, now);
                    for _ in 0..probes {
                        asked += 1;
                        if asked % 10 < answered {
                            quarantine.answered();
                        }
                    }
                }
                Step::Return => return Some(second),
            }
        }
        None
    }

    #[test]
    fn quarantine_grows_with_each_eviction_up_to_half_an_hour() {
        assert_eq!(run(1, 10, 4000), Some(71));
        assert_eq!(run(2, 10, 4000), Some(131));
        assert_eq!(run(6, 10, 4000), Some(32 * 60 + 11));
        assert_eq!(run(u16::MAX, 10, 4000), Some(32 * 60 + 11));
    }

    /// The test must be able to collect enough acks from only one or two peers.
    #[test]
    fn a_small_cluster_takes_its_member_back() {
        assert_eq!(run_among(3, (1, 10), 4000), Some(75));
        assert_eq!(run_among(2, (1, 10), 4000), Some(81));
        assert_eq!(run_among(1, (1, 10), 4000), Some(101));
        assert_eq!(
            run_among(0, (1, 10), 4000),
            None,
            "nobody says that it is well"
        );
        assert_eq!(run_among(2, (1, 4), 4000), None);
    }

    #[test]
    fn a_node_that_is_still_lossy_stays_in_quarantine() {
        assert_eq!(run(1, 4, 4000), None);
        assert_eq!(run(1, 7, 4000), Some(71));
    }
}
