//! Tracks the other voters' answers, and decides from them whether to campaign or step down.
//!
//! The *voters* are the nodes of the Raft group that grants locks, and its *membership* is Raft's list of them.
//!
//! These rules affect only availability. They can withhold a campaign or a message, which Raft
//! tolerates at any time.
//!
//! Each voter *probes* the others by asking for their status, at least every 700 ms.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::daemon::locks::format::MembershipData;
use crate::daemon::locks::group::VoterId;
use crate::daemon::locks::message::{DiskSpeed, Latency, Status};
use crate::daemon::locks::timing::Timing;

/// A voter that nobody has probed for this long, which is over three rounds of probes, is unreachable.
const PROBE_SILENCE: Duration = Duration::from_millis(2500);

/// The reason why a voter should not lead.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Impairment {
    #[error("another member runs with a copy of its locks.db")]
    Duplicate,
    #[error("the other voters cannot connect to it")]
    Unreachable,
    #[error("its latency to the other voters is too high")]
    Distant,
    #[error("its disk is too slow")]
    SlowDisk,
}

/// Another voter's answer to the latest probe.
struct Answer {
    /// When the probe was sent.
    sent: Instant,
    has_leader: bool,
    /// Whether it reaches a majority quickly enough to lead.
    is_near_majority: bool,
    /// Since when the other voter's membership has listed both itself and this voter. Until then it does not probe this
    /// voter and could not take over from it, so `impairment` ignores its answers.
    peer_since: Option<Instant>,
    /// The time that its disk takes per commit.
    commit: Duration,
    /// The latest two round trips, newest first. The shorter counts, because one may include a handshake or a pause.
    round_trips: [Duration; 2],
}

pub(super) struct Contacts {
    own: VoterId,
    timing: Timing,
    answers: BTreeMap<VoterId, Answer>,
    /// The sender and time of the last accepted heartbeat or log entry.
    pub(super) leader: Option<(VoterId, Instant)>,
    /// When another voter last probed this one.
    probed: Instant,
    /// When this voter's own Raft task last answered a check for stalls, or `None` if it has stopped.
    pub(super) raft_answered: Option<Instant>,
    /// Whether this voter sends no Raft messages, so that the others elect one of themselves.
    pub(super) is_yielding: bool,
    /// Why this voter is yielding, while Raft still has it as the leader.
    resignation: Option<Impairment>,
}

impl Contacts {
    pub(super) fn new(own: VoterId, timing: Timing) -> Self {
        Contacts {
            own,
            timing,
            answers: BTreeMap::new(),
            leader: None,
            probed: Instant::now(),
            raft_answered: Some(Instant::now()),
            is_yielding: false,
            resignation: None,
        }
    }

    /// Records that another voter has probed this one.
    pub(super) fn record_probe(&mut self) {
        self.probed = Instant::now();
    }

    /// Records the result of a probe of `voter`. A failed probe has no `status`, and erases the previous answer.
    pub(super) fn record(&mut self, voter: VoterId, sent: Instant, status: Option<&Status>) {
        let previous = self.answers.remove(&voter);
        let Some(status) = status else { return };
        let voters = status.membership.voter_ids();
        let is_peer = voters.contains(&voter) && voters.contains(&self.own);
        let peer_since = previous.as_ref().and_then(|answer| answer.peer_since);
        // A first round trip may include a handshake. Pairing it with zero keeps it from counting.
        let earlier = previous.map_or(Duration::ZERO, |answer| answer.round_trips[0]);
        let answer = Answer {
            sent,
            has_leader: status.leads || status.follows.is_some(),
            is_near_majority: status
                .latency
                .is_some_and(|latency| !latency.is_excessive()),
            peer_since: is_peer.then(|| peer_since.unwrap_or_else(Instant::now)),
            commit: status.disk.commit,
            round_trips: [sent.elapsed(), earlier],
        };
        self.answers.insert(voter, answer);
    }

    /// The leader, if this voter has heard from it recently.
    pub(super) fn follows(&self) -> Option<VoterId> {
        let (leader, heard) = self.leader?;
        (heard.elapsed() < self.timing.leader_silence()).then_some(leader)
    }

    /// The shortest round trip within which this voter reaches a majority, counting itself. Among five voters, that is
    /// the round trip to the second nearest of the others.
    pub(super) fn latency(&self, membership: &MembershipData) -> Option<Latency> {
        let time = |answer: &Answer| answer.round_trips[0].min(answer.round_trips[1]);
        let reaches_majority = |limit: &Duration| {
            membership.has_majority(|id| {
                id == self.own || self.answered(id, |answer| time(answer) <= *limit)
            })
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
        // An answer from before the leader's last message is outdated.
        let agrees = |answer: &Answer| !answer.has_leader && Some(answer.sent) > heard;
        membership.has_majority(|id| id == self.own || self.answered(id, agrees))
    }

    /// A fault of this voter that enough others to form a majority do not share. Otherwise no better leader could be
    /// elected. A slow disk counts only if those others commit twice as fast.
    pub(super) fn impairment(
        &self,
        membership: &MembershipData,
        disk: DiskSpeed,
    ) -> Option<Impairment> {
        let majority = |condition: &dyn Fn(&Answer) -> bool| {
            membership.has_majority(|id| {
                self.answered(id, |answer| {
                    answer.peer_since.is_some() && condition(answer)
                })
            })
        };

        // The other voter is running, because it has answered since the last probe arrived here. It has also known this
        // voter for long enough to probe it. So its probes do not get through.
        let fails_to_probe = |answer: &Answer| {
            answer.sent > self.probed
                && answer
                    .peer_since
                    .is_some_and(|since| since.elapsed() > PROBE_SILENCE)
        };
        if self.probed.elapsed() > PROBE_SILENCE && majority(&fails_to_probe) {
            Some(Impairment::Unreachable)
        } else if self.latency(membership).is_some_and(Latency::is_excessive)
            && majority(&|answer| answer.is_near_majority)
        {
            Some(Impairment::Distant)
        } else if disk.is_slow && majority(&|answer| answer.commit < disk.commit / 2) {
            Some(Impairment::SlowDisk)
        } else {
            None
        }
    }

    /// Makes this voter fall silent while it has an impairment. If that makes a leader resign, the first call returns
    /// the impairment, for the log.
    pub(super) fn yield_for(
        &mut self,
        impairment: Option<Impairment>,
        is_leader: bool,
    ) -> Option<Impairment> {
        self.is_yielding = impairment.is_some();
        let resignation = if is_leader { impairment } else { None };
        let previous = std::mem::replace(&mut self.resignation, resignation);
        if resignation == previous {
            None
        } else {
            resignation
        }
    }

    /// Whether `voter` has answered its latest probe.
    pub(super) fn has_answered(&self, voter: VoterId) -> bool {
        self.answers.contains_key(&voter)
    }

    fn answered(&self, voter: VoterId, condition: impl Fn(&Answer) -> bool) -> bool {
        self.answers.get(&voter).is_some_and(condition)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tokio::time::advance;

    use super::*;
    use crate::daemon::locks::group::GroupSpec;

    /// The verdict of voter 0 after five seconds in which the others have answered it.
    async fn verdict(is_probed: bool) -> Option<Impairment> {
        let status = Status {
            spec: GroupSpec {
                founders: BTreeMap::new(),
                replaces: None,
                token_floor: 0,
                earlier: Vec::new(),
            },
            membership: MembershipData {
                voters: vec![BTreeSet::from([0, 1, 2])],
                names: BTreeMap::new(),
            },
            leads: false,
            is_open: true,
            applied: None,
            locks: 0,
            term: 1,
            follows: None,
            latency: None,
            disk: DiskSpeed::default(),
        };
        let mut contacts = Contacts::new(0, Timing::LAN);
        for _ in 0..5 {
            if is_probed {
                contacts.record_probe();
            }
            advance(Duration::from_secs(1)).await;
            for voter in [1, 2] {
                contacts.record(voter, Instant::now(), Some(&status));
            }
        }
        contacts.impairment(&status.membership, DiskSpeed::default())
    }

    #[tokio::test(start_paused = true)]
    async fn a_voter_that_nobody_probes_is_unreachable() {
        assert_eq!(verdict(true).await, None);
        assert_eq!(verdict(false).await, Some(Impairment::Unreachable));
    }

    #[test]
    fn only_a_leader_reports_an_impairment_and_only_once() {
        let (mut contacts, cause) = (Contacts::new(0, Timing::LAN), Some(Impairment::Duplicate));
        let reports = [false, true, true].map(|is_leader| contacts.yield_for(cause, is_leader));
        assert_eq!(reports, [None, cause, None]);
        assert!(contacts.is_yielding);
    }
}
