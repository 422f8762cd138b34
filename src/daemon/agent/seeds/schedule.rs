//! Decides when `join_command` runs again. Its addresses matter only to a node that needs peers.

use std::time::Duration;

use crate::time::doubled;

/// The pause without peers, as for DNS lookups.
pub(super) const SOON: Duration = Duration::from_secs(5);
/// The first pause with peers, and the longest one without.
const LATER: Duration = Duration::from_secs(30);
const PAUSE_MAX: Duration = Duration::from_hours(1);
/// The longest pause after a failure, which is listed as a problem until a run succeeds.
const RETRY_MAX: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(super) struct Schedule {
    /// Successful runs since the node has had its peers.
    successes: u32,
    /// Failed runs in a row.
    failures: u32,
    /// The most peers since the last loss.
    peers_max: usize,
}

impl Schedule {
    /// The pause after a run. `jitter`, from 0 to 1, shortens it by up to a half.
    pub(super) fn pause(&self, jitter: f64) -> Duration {
        let (first, longest) = match (self.peers_max, self.failures) {
            (0, 0) => return SOON,
            (0, _) => (SOON, LATER),
            (_, 0) => (LATER, PAUSE_MAX),
            (_, _) => (LATER, RETRY_MAX),
        };
        let runs = match self.failures {
            0 => self.successes,
            failures => failures,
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

    /// Starts over, and returns true, if half of the peers are lost. Fewer losses are routine in a
    /// large cluster, and the smaller side of a partition always sees that many.
    pub(super) fn on_peers(&mut self, peers: usize) -> bool {
        let are_lost = self.peers_max > 0 && 2 * peers <= self.peers_max;
        if are_lost {
            *self = Schedule::default();
        }
        self.peers_max = self.peers_max.max(peers);
        are_lost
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

    #[test]
    fn a_healthy_cluster_backs_off_until_half_of_the_peers_are_lost() {
        let mut schedule = Schedule::default();
        assert_eq!(pauses(&mut schedule, 3, true), [5, 5, 5]);
        assert!(!schedule.on_peers(600));
        let expected = [30, 60, 120, 240, 480, 960, 1920, 3600, 3600];
        assert_eq!(pauses(&mut schedule, 9, true), expected);
        assert_eq!(schedule.pause(1.0), PAUSE_MAX / 2);
        assert!(!schedule.on_peers(301));
        assert_eq!(schedule.pause(0.0), PAUSE_MAX);
        assert!(schedule.on_peers(300) && !schedule.on_peers(300));
        assert_eq!(pauses(&mut schedule, 2, true), [30, 60]);
        assert!(schedule.on_peers(0) && !schedule.on_peers(0));
        assert_eq!(pauses(&mut schedule, 2, true), [5, 5]);
    }

    #[test]
    fn failures_have_a_shorter_backoff_of_their_own() {
        let mut schedule = Schedule::default();
        assert_eq!(pauses(&mut schedule, 5, false), [5, 10, 20, 30, 30]);
        schedule.on_peers(2);
        pauses(&mut schedule, 9, true);
        assert_eq!(
            pauses(&mut schedule, 6, false),
            [30, 60, 120, 240, 300, 300]
        );
        assert_eq!(pauses(&mut schedule, 1, true), [3600]);
    }
}
