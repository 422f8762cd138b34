//! What a voter has recently heard from the others, and what follows from that for elections.
//!
//! These rules affect only availability. They can withhold a campaign or a message, which Raft
//! tolerates at any time.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::daemon::locks::format::MembershipData;
use crate::daemon::locks::group::VoterId;
use crate::daemon::locks::message::{Latency, Status};
use crate::daemon::locks::timing::Timing;

/// A voter that nobody has probed for this long is unreachable. Release 0.2.0 probes the leader
/// once per second.
const PROBE_SILENCE: Duration = Duration::from_millis(2500);

/// Another voter's answer to the latest probe.
struct Answer {
    sent: Instant,
    has_leader: bool,
    is_near_majority: bool,
    /// The latest two, because one may include a handshake or a pause.
    round_trips: [Duration; 2],
}

pub(super) struct Contacts {
    own: VoterId,
    timing: Timing,
    answers: BTreeMap<VoterId, Answer>,
    /// The sender and time of the last accepted heartbeat or log entry.
    pub(super) leader: Option<(VoterId, Instant)>,
    /// When another agent last asked for this voter's status.
    pub(super) probed: Instant,
    /// When Raft last updated its metrics. It stops doing so while it waits for the disk.
    pub(super) reported: Instant,
    /// Whether this voter sends no Raft messages, so that the others elect one of themselves.
    pub(super) is_yielding: bool,
}

impl Contacts {
    pub(super) fn new(own: VoterId, timing: Timing) -> Self {
        Contacts {
            own,
            timing,
            answers: BTreeMap::new(),
            leader: None,
            probed: Instant::now(),
            reported: Instant::now(),
            is_yielding: false,
        }
    }

    /// Records the result of a probe of `voter`.
    pub(super) fn record(&mut self, voter: VoterId, sent: Instant, status: Option<&Status>) {
        let previous = self.answers.remove(&voter);
        let Some(status) = status else { return };
        let earlier = previous.map_or(Duration::ZERO, |answer| answer.round_trips[0]);
        let answer = Answer {
            sent,
            has_leader: status.leads || status.follows.is_some(),
            is_near_majority: status.latency.is_some_and(|it| !it.is_excessive()),
            round_trips: [sent.elapsed(), earlier],
        };
        self.answers.insert(voter, answer);
    }

    pub(super) fn follows(&self) -> Option<VoterId> {
        let (leader, heard) = self.leader?;
        (heard.elapsed() < self.timing.leader_silence()).then_some(leader)
    }

    pub(super) fn latency(&self, membership: &MembershipData) -> Option<Latency> {
        let time = |answer: &Answer| answer.round_trips[0].min(answer.round_trips[1]);
        let reaches_majority = |limit: &Duration| {
            membership
                .has_majority(|id| id == self.own || self.answered(id, |it| time(it) <= *limit))
        };
        Some(Latency {
            round_trip: self
                .answers
                .values()
                .map(time)
                .filter(reaches_majority)
                .min()?,
            limit: self.timing.heartbeat,
        })
    }

    /// Whether a majority has no leader. Without this check, a voter that is cut off would raise
    /// its term and depose the leader when it returns.
    pub(super) fn majority_lacks_leader(&self, membership: &MembershipData) -> bool {
        let heard = self.leader.map(|(_, heard)| heard);
        let agrees = |answer: &Answer| !answer.has_leader && Some(answer.sent) > heard;
        membership.has_majority(|id| id == self.own || self.answered(id, agrees))
    }

    /// Whether this voter is unreachable or too distant, and the others are a majority without it.
    pub(super) fn should_yield(&self, membership: &MembershipData) -> bool {
        let is_unreachable = self.probed.elapsed() > PROBE_SILENCE
            && membership.has_majority(|id| self.answered(id, |it| it.sent > self.probed));
        let is_distant = self.latency(membership).is_some_and(Latency::is_excessive)
            && membership.has_majority(|id| self.answered(id, |it| it.is_near_majority));
        is_unreachable || is_distant
    }

    fn answered(&self, voter: VoterId, condition: impl Fn(&Answer) -> bool) -> bool {
        self.answers.get(&voter).is_some_and(condition)
    }
}
