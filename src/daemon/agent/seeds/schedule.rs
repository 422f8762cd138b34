//! Decides when `join_command` runs again. Its addresses matter only to a node that needs peers.
//!
//! The command runs often while the node is alone, and ever more rarely once it has peers. A *seed* is a member at one
//! of the command's addresses.
//!
//! | Peers | Last run | Pause, before jitter |
//! |---|---|---|
//! | None | Succeeded | 5 s |
//! | None | Failed | 5 s, doubling up to 30 s |
//! | Some | Succeeded | 30 s, doubling up to an hour |
//! | Some | Failed | 30 s, doubling up to 5 minutes |

use std::time::Duration;

use crate::time::doubled;

/// The pause while the node has no peers. Host names in the join list are resolved again at the same interval.
pub(super) const SOON: Duration = Duration::from_secs(5);
/// The first pause with peers, and the longest one without.
const LATER: Duration = Duration::from_secs(30);
/// The longest pause while the node has peers and the command works.
const PAUSE_MAX: Duration = Duration::from_hours(1);
/// The longest pause after a failure. It is shorter, because the agent lists a problem until a run succeeds.
const RETRY_MAX: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(super) struct Schedule {
    /// Successful runs since the node has had its peers.
    successes: u32,
    /// Failed runs in a row.
    failures: u32,
    /// The highest number of peers since `on_contact` last started over.
    peers_max: usize,
    /// Whether the previous `Contact` had a seed.
    has_had_seed: bool,
}

/// The node's contact with its cluster.
#[derive(Clone, Copy)]
pub(super) struct Contact {
    /// The other active members.
    pub(super) peers: usize,
    /// Whether one of the command's addresses leads to a running member.
    pub(super) has_seed: bool,
}

impl Schedule {
    /// The pause after a run. `jitter`, from 0 to 1, shortens it by up to a half.
    pub(super) fn pause(&self, jitter: f64) -> Duration {
        let has_peers = self.peers_max > 0;
        let has_failed = self.failures > 0;
        if !has_peers && !has_failed {
            return SOON;
        }

        // The pause doubles with each run.
        let first = if has_peers { LATER } else { SOON };
        let (runs, longest) = if !has_failed {
            (self.successes, PAUSE_MAX)
        } else if has_peers {
            (self.failures, RETRY_MAX)
        } else {
            (self.failures, LATER)
        };
        doubled(first, runs.saturating_sub(1), longest).mul_f64(1.0 - jitter / 2.0)
    }

    pub(super) fn on_run(&mut self, has_succeeded: bool) {
        self.failures = if has_succeeded {
            0
        } else {
            self.failures.saturating_add(1)
        };
        if has_succeeded && self.peers_max > 0 {
            self.successes = self.successes.saturating_add(1);
        }
    }

    /// Starts over, and returns true, if half of the peers or all seeds are lost.
    ///
    /// The smaller side of a partition always loses half of its peers, while smaller losses are routine in a large
    /// cluster. If all seeds are lost, the hosts that replace them form a cluster of their own until this node finds
    /// and joins them.
    pub(super) fn on_contact(&mut self, contact: Contact) -> bool {
        let has_lost_peers = self.peers_max > 0 && 2 * contact.peers <= self.peers_max;
        let has_lost_seeds = self.has_had_seed && !contact.has_seed;
        if has_lost_peers || has_lost_seeds {
            *self = Schedule::default();
        }
        self.peers_max = self.peers_max.max(contact.peers);
        self.has_had_seed = contact.has_seed;
        has_lost_peers || has_lost_seeds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The longest pauses in seconds after each of `runs` runs.
    fn pauses(schedule: &mut Schedule, runs: usize, has_succeeded: bool) -> Vec<u64> {
        let run = |_| {
            schedule.on_run(has_succeeded);
            schedule.pause(0.0).as_secs()
        };
        (0..runs).map(run).collect()
    }

    fn without_seed(peers: usize) -> Contact {
        Contact {
            peers,
            has_seed: false,
        }
    }

    #[test]
    fn the_loss_of_all_seeds_starts_over_once() {
        let mut schedule = Schedule::default();
        let with_seed = Contact {
            peers: 20,
            has_seed: true,
        };
        assert!(!schedule.on_contact(with_seed));
        pauses(&mut schedule, 9, true);
        assert!(schedule.on_contact(without_seed(17)));

        // The command keeps printing strangers.
        for expected in [30, 60, 120, 240, 480, 960, 1920, 3600] {
            assert_eq!(pauses(&mut schedule, 1, true), [expected]);
            assert!(!schedule.on_contact(without_seed(17)));
        }
    }

    #[test]
    fn a_healthy_cluster_backs_off_until_half_of_the_peers_are_lost() {
        let mut schedule = Schedule::default();
        assert_eq!(pauses(&mut schedule, 3, true), [5, 5, 5]);
        assert!(!schedule.on_contact(without_seed(600)));
        let expected = [30, 60, 120, 240, 480, 960, 1920, 3600, 3600];
        assert_eq!(pauses(&mut schedule, 9, true), expected);
        assert_eq!(schedule.pause(1.0), PAUSE_MAX / 2);
        assert!(!schedule.on_contact(without_seed(301)));
        assert_eq!(schedule.pause(0.0), PAUSE_MAX);
        assert!(schedule.on_contact(without_seed(300)) && !schedule.on_contact(without_seed(300)));
        assert_eq!(pauses(&mut schedule, 2, true), [30, 60]);
        assert!(schedule.on_contact(without_seed(0)) && !schedule.on_contact(without_seed(0)));
        assert_eq!(pauses(&mut schedule, 2, true), [5, 5]);
    }

    #[test]
    fn failures_have_a_shorter_backoff_of_their_own() {
        let mut schedule = Schedule::default();
        assert_eq!(pauses(&mut schedule, 5, false), [5, 10, 20, 30, 30]);
        schedule.on_contact(without_seed(2));
        pauses(&mut schedule, 9, true);
        assert_eq!(
            pauses(&mut schedule, 6, false),
            [30, 60, 120, 240, 300, 300]
        );
        assert_eq!(pauses(&mut schedule, 1, true), [3600]);
    }
}
