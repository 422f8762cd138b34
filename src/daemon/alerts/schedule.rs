//! Decides when the changes of problems are sent. Times are durations since the task's start.
//!
//! A change is the beginning or the end of a problem. It is sent once it has lasted, together with the changes that are
//! close to it. Up to three agents, the *candidates*, may send a problem of the cluster. They take turns: each waits
//! longer than the one before, whose delivery normally makes its own unnecessary.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use super::key::Key;

/// Changes that are this close share a message.
const GROUP_WINDOW: Duration = Duration::from_secs(15);
/// The time for which an end must last. The agent looks at the problems this often, so two looks must agree.
const END_AFTER: Duration = Duration::from_secs(5);
/// The time that each candidate leaves to the one before it. The third then sends within a minute.
const TURN: Duration = Duration::from_secs(25);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    Open,
    Ended,
}

/// A problem, and the state that its target does not know yet.
pub(super) type Change = (Key, State);

/// The unsent changes of one target.
pub(super) struct Schedule {
    /// The time for which a problem must last.
    after: Duration,
    /// The time since which each change has been unsent without interruption.
    first_seen: BTreeMap<Change, Duration>,
}

/// The times of one change, which include the wait for earlier candidates.
#[derive(Clone, Copy)]
struct Times {
    /// When this agent's turn for the change began.
    began: Duration,
    /// When the change has lasted long enough to be sent.
    ready: Duration,
}

impl Schedule {
    pub(super) fn new(after: Duration) -> Self {
        Schedule {
            after,
            first_seen: BTreeMap::new(),
        }
    }

    /// Takes all changes that are unsent at `now`, and returns those to send. `turn` is the number of earlier candidates.
    pub(super) fn due(&mut self, now: Duration, unsent: Vec<Change>, turn: u32) -> Vec<Change> {
        let with_time = |change| {
            let time = self.first_seen.get(&change).copied().unwrap_or(now);
            (change, time)
        };
        self.first_seen = unsent.into_iter().map(with_time).collect();

        let times = Vec::from_iter(
            self.first_seen
                .keys()
                .map(|change| self.times(change, turn)),
        );
        let Some(first) = times.iter().min_by_key(|times| times.ready) else {
            return Vec::new();
        };
        // The message waits for one window after the first change began, so that related changes can appear. It also
        // waits for every change that becomes ready within one window of the first.
        let ready_times = times.iter().map(|times| times.ready);
        let send_at = ready_times
            .filter(|&ready| ready <= first.ready + GROUP_WINDOW)
            .fold(first.began + GROUP_WINDOW, Duration::max);
        if now < send_at {
            return Vec::new();
        }

        let changes = self.first_seen.keys().zip(&times);
        let ready = changes.filter(|(_, times)| times.ready <= now);
        ready.map(|(change, _)| change.clone()).collect()
    }

    fn times(&self, change: &Change, turn: u32) -> Times {
        let (key, state) = change;
        // No other agent sends this agent's own problems, so those need no turn.
        let wait = if key.is_own() {
            Duration::ZERO
        } else {
            TURN * turn
        };
        let began = self.first_seen[change] + wait;
        let ready = match state {
            State::Open => began + self.after,
            // The end of `service-degraded` must not read as a recovery while `service-down` waits to be sent.
            State::Ended => self
                .worse_than(key)
                .map(|seen| seen + wait + self.after)
                .fold(began + END_AFTER, Duration::max),
        };
        Times { began, ready }
    }

    /// The times at which more urgent problems of the same service or member began. A lower kind is more urgent.
    fn worse_than(&self, key: &Key) -> impl Iterator<Item = Duration> {
        let worse = self.first_seen.iter().filter(move |((other, state), _)| {
            *state == State::Open && other.subject() == key.subject() && other.kind() < key.kind()
        });
        worse.map(|(_, &seen)| seen)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::State::{Ended, Open};
    use super::*;

    const ALWAYS: u64 = 1000;

    /// Runs a schedule with changes that hold during the given seconds. Returns the time and the keys of each message.
    fn messages(after: u64, turn: u32, changes: &[(&str, State, Range<u64>)]) -> Vec<String> {
        let mut schedule = Schedule::new(Duration::from_secs(after));
        let mut sent = Vec::new();
        let mut messages = Vec::new();
        for now in (0..ALWAYS).step_by(5) {
            let current = changes.iter().filter(|(.., during)| during.contains(&now));
            let current = current.map(|&(key, state, _)| (Key(key.into()), state));
            let unsent = current.filter(|change| !sent.contains(change)).collect();

            let due = schedule.due(Duration::from_secs(now), unsent, turn);
            if !due.is_empty() {
                let keys = Vec::from_iter(due.iter().map(|(key, _)| key.0.as_str()));
                messages.push(format!("{now}: {}", keys.join(" ")));
            }
            sent.extend(due);
        }
        messages
    }

    #[test]
    fn a_problem_is_sent_once_it_has_lasted() {
        let lasting = |seconds| messages(60, 0, &[("member-dead/a", Open, 0..seconds)]);
        assert_eq!(lasting(ALWAYS), ["60: member-dead/a"]);
        assert_eq!(lasting(60), [""; 0]);
    }

    #[test]
    fn an_interruption_begins_the_wait_again() {
        let changes = [
            ("member-dead/a", Open, 0..50),
            ("member-dead/a", Open, 55..ALWAYS),
        ];
        assert_eq!(messages(60, 0, &changes), ["115: member-dead/a"]);
    }

    #[test]
    fn only_close_changes_share_a_message() {
        for (after, state, expected) in [
            (
                60,
                Open,
                ["75: member-dead/a service-down/b", "100: member-dead/c"],
            ),
            (
                0,
                Open,
                ["15: member-dead/a service-down/b", "55: member-dead/c"],
            ),
            (
                60,
                Ended,
                ["20: member-dead/a service-down/b", "55: member-dead/c"],
            ),
        ] {
            let changes = [
                ("member-dead/a", state, 0..ALWAYS),
                ("service-down/b", state, 15..ALWAYS),
                ("member-dead/c", state, 40..ALWAYS),
            ];
            assert_eq!(messages(after, 0, &changes), expected);
        }
    }

    #[test]
    fn a_later_candidate_delays_only_the_problems_of_the_cluster() {
        let changes = [
            ("member-dead/a", Open, 0..ALWAYS),
            ("store-failing/b", Open, 0..ALWAYS),
        ];
        assert_eq!(
            messages(60, 2, &changes),
            ["60: store-failing/b", "110: member-dead/a"]
        );
    }

    #[test]
    fn an_end_waits_for_a_worse_problem_of_its_subject_but_not_for_a_milder_one() {
        let replaced =
            |old, new| messages(60, 0, &[(old, Ended, 0..ALWAYS), (new, Open, 0..ALWAYS)]);
        assert_eq!(
            replaced("service-degraded/web", "service-down/web"),
            ["60: service-degraded/web service-down/web"]
        );
        assert_eq!(
            replaced("service-down/web", "service-degraded/web"),
            ["15: service-down/web", "60: service-degraded/web"]
        );
    }
}
