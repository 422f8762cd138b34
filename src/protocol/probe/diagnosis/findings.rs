//! The rounds and findings of a path diagnosis.
//!
//! Continuous monitoring takes minutes to be sure. A diagnosis answers in seconds: each member gets
//! a small datagram, a full-size one, a small and a large TCP ping, and requests
//! to ping back over UDP and TCP, which are called *call-backs*.

use std::time::Duration;

use super::shared_settings::SharedSettings;
use crate::member::{NameHash, NodeName};
use crate::protocol::interface::effects::Inquiry;
use crate::time::Instant;
use crate::util::sorted::SortedMap;

/// The maximum number of members per diagnosis. Successive diagnoses rotate through a larger
/// cluster.
pub const DIAGNOSED_MAX: usize = 64;
/// The maximum number of concurrent TCP call-backs.
pub const CALL_BACKS_MAX: usize = 16;
/// The minimum interval between diagnoses. It limits the traffic that repeated requests can cause.
const PACE: Duration = Duration::from_secs(1);
/// The interval and number of rounds. Retries keep one lost datagram from looking like a fault.
pub const ROUND: Duration = Duration::from_millis(400);
const ROUNDS: u32 = 5;
/// The timeout of a diagnosis. The rounds take under two seconds, and the rest lets the last TCP ping time out.
const LENGTH: Duration = Duration::from_secs(4);
/// The sizes to try if a full-size datagram fails. Anything smaller would leave no room for gossip.
const SIZES: [u16; 4] = [1280, 1024, 768, 512];

/// The results for one member so far.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The round trip of a small datagram, once one was answered.
    pub datagram: Option<Duration>,
    /// The size of the largest datagram that reached the member.
    pub largest_bytes: usize,
    /// Whether full-size datagrams pass in both directions.
    pub largest_answered: bool,
    /// The round trip of the small TCP ping.
    pub stream: Option<Duration>,
    /// Whether the large TCP ping was answered.
    pub full_stream: bool,
    /// Whether the member has reached this node over UDP, and over TCP.
    pub back: bool,
    pub back_by_stream: bool,
    /// Whether any datagram from the member has arrived.
    pub heard: bool,
    /// The seconds by which its wall clock is ahead.
    pub clock_ahead: Option<i32>,
    /// Its values of the settings that should be equal on all members.
    pub settings: Option<SharedSettings>,
}

/// A running or scheduled diagnosis.
#[derive(Clone, Debug)]
struct Running {
    begins: Instant,
    /// The number of rounds that have started.
    round: u32,
    members: SortedMap<NameHash, Findings>,
}

/// The current diagnosis, and the position at which the next one continues.
#[derive(Clone, Debug, Default)]
pub struct Diagnosis {
    running: Option<Running>,
    /// The earliest start of the next diagnosis.
    next_begins: Option<Instant>,
    /// The member after which the next diagnosis continues.
    last: Option<NameHash>,
    /// The members for which only the large TCP ping of the last diagnosis failed.
    pub lost_segments: Vec<NodeName>,
    /// The settings of this node, and of the members that stated theirs in the last diagnosis.
    pub settings: Vec<(NodeName, SharedSettings)>,
}

impl Findings {
    fn is_complete(&self) -> bool {
        self.datagram.is_some()
            && self.largest_answered
            && self.stream.is_some()
            && self.full_stream
            && self.back
            && self.back_by_stream
    }

    /// The tests for this round, given the maximum datagram size `largest`.
    fn inquiries(&self, round: u32, largest: u16) -> Vec<Inquiry> {
        // TCP retransmits by itself, so the small TCP ping is sent once. The large one and the TCP
        // call-back get one more attempt, in the middle round, if they have not passed.
        let is_first = round == 0;
        let is_due = |has_passed: bool| is_first || (round == 2 && !has_passed);
        let tests = [
            (self.datagram.is_none(), Inquiry::Datagram),
            (!self.largest_answered, Inquiry::Largest),
            (is_first, Inquiry::Stream),
            (is_due(self.full_stream), Inquiry::FullStream),
            (!self.back, Inquiry::Back),
            (is_due(self.back_by_stream), Inquiry::BackByStream),
        ];
        let mut all: Vec<Inquiry> = tests
            .into_iter()
            .filter_map(|(is_needed, inquiry)| is_needed.then_some(inquiry))
            .collect();

        // `Largest` has a full-size ack too, so its failure does not tell which direction loses large datagrams.
        // `Sized` pings get small acks, and so find the largest size that reaches the member, up to the full one.
        if round > 0 && !self.largest_answered {
            let sizes = [largest].into_iter().chain(SIZES);
            let open =
                sizes.filter(|&size| size <= largest && usize::from(size) > self.largest_bytes);
            all.extend(open.map(Inquiry::Sized));
        }
        all
    }
}

impl Diagnosis {
    /// Whether a diagnosis is running or scheduled.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Discards the running diagnosis. Returns whether there was one.
    pub fn abort(&mut self) -> bool {
        self.running.take().is_some()
    }

    /// Schedules a diagnosis of the sorted `active` members and returns its start.
    pub fn begin(&mut self, now: Instant, active: &[NameHash]) -> Instant {
        let begins = self.next_begins.map_or(now, |next| next.max(now));
        self.next_begins = Some(begins + PACE);

        let after = active.partition_point(|&member| Some(member) <= self.last);
        let turn = active[after..].iter().chain(&active[..after]);
        let chosen: Vec<NameHash> = turn.copied().take(DIAGNOSED_MAX).collect();
        self.last = chosen.last().copied().or(self.last);

        self.running = Some(Running {
            begins,
            round: 0,
            members: chosen
                .into_iter()
                .map(|member| (member, Findings::default()))
                .collect(),
        });
        begins
    }

    /// The tests of the next round; empty after the last.
    pub fn next_round(&mut self, largest: u16) -> Vec<(NameHash, Inquiry)> {
        let Some(running) = &mut self.running else {
            return Vec::new();
        };
        let round = running.round;
        running.round += 1;
        if round >= ROUNDS {
            return Vec::new();
        }

        running
            .members
            .iter()
            .flat_map(|(&member, findings)| {
                let inquiries = findings.inquiries(round, largest).into_iter();
                inquiries.map(move |inquiry| (member, inquiry))
            })
            .collect()
    }

    /// The findings for `member`, if it is being tested.
    pub fn of(&mut self, member: NameHash) -> Option<&mut Findings> {
        self.running.as_mut()?.members.get_mut(&member)
    }

    /// Takes the findings once they are complete or the diagnosis has timed out.
    pub fn take_ended(&mut self, now: Instant) -> Option<SortedMap<NameHash, Findings>> {
        let ended = |running: &mut Running| {
            running.round > 0
                && (now >= running.begins + LENGTH
                    || running.members.values().all(Findings::is_complete))
        };
        Some(self.running.take_if(ended)?.members)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn who(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    const NOW: Instant = Instant::from_nanos(1_000_000_000);

    #[test]
    fn a_large_cluster_is_asked_in_turns_and_not_too_often() {
        let active: Vec<NameHash> = (0..150).map(who).collect();
        let mut diagnosis = Diagnosis::default();
        let mut asked = BTreeMap::<NameHash, u32>::new();
        for turn in 0..3 {
            let begins = diagnosis.begin(NOW, &active);
            assert_eq!(begins, NOW + turn * PACE);
            for (member, asked_by) in diagnosis.next_round(1400) {
                *asked.entry(member).or_default() += u32::from(asked_by == Inquiry::Datagram);
            }
            let ended = diagnosis.take_ended(begins + LENGTH).expect("over");
            assert_eq!(ended.len(), DIAGNOSED_MAX);
        }
        assert_eq!(asked.len(), 150);
        assert_eq!(asked.values().sum::<u32>(), 3 * DIAGNOSED_MAX as u32);
    }

    #[test]
    fn only_unanswered_tests_are_retried_and_retries_end() {
        let mut diagnosis = Diagnosis::default();
        diagnosis.begin(NOW, &[who(1)]);
        let inquiries = |diagnosis: &mut Diagnosis| -> Vec<Inquiry> {
            let round = diagnosis.next_round(1400);
            round.into_iter().map(|(_, asked)| asked).collect()
        };
        let first = inquiries(&mut diagnosis);
        assert_eq!(first.len(), 6);
        let findings = diagnosis.of(who(1)).expect("asked");
        findings.datagram = Some(ROUND);
        findings.back = true;
        findings.largest_bytes = 768;
        let sized = [1400, 1280, 1024].map(Inquiry::Sized);
        let expected = [&[Inquiry::Largest], &sized[..]].concat();
        assert_eq!(inquiries(&mut diagnosis), expected);
        assert!(inquiries(&mut diagnosis).contains(&Inquiry::BackByStream));
        let rounds = (0..100).filter(|_| !inquiries(&mut diagnosis).is_empty());
        assert_eq!(rounds.count(), ROUNDS as usize - 3);
        assert!(diagnosis.take_ended(NOW + LENGTH / 2).is_none());
        assert!(diagnosis.take_ended(NOW + LENGTH).is_some());
        assert!(!diagnosis.is_running());
    }

    #[test]
    fn it_ends_when_all_have_answered_everything() {
        let mut diagnosis = Diagnosis::default();
        diagnosis.begin(NOW, &[who(1)]);
        assert!(diagnosis.take_ended(NOW).is_none(), "not begun");
        diagnosis.next_round(1400);
        *diagnosis.of(who(1)).expect("asked") = Findings {
            datagram: Some(ROUND),
            largest_answered: true,
            stream: Some(ROUND),
            full_stream: true,
            back: true,
            back_by_stream: true,
            ..Findings::default()
        };
        assert!(diagnosis.of(who(2)).is_none());
        assert!(diagnosis.take_ended(NOW).is_some());
    }
}
