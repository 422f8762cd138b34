//! The probes that await a reply.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use super::budget::Priority;
use crate::member::NameHash;
use crate::protocol::interface::effects::{ExchangeId, Inquiry, StreamId};
use crate::protocol::stats::{ProbeKind, Transport};
use crate::time::Instant;
use crate::wire::{ProbeSeq, Sender, Target};

/// The maximum number of pending probes. Beyond it the oldest is dropped. It is a generous bound on memory.
pub const PROBES_MAX: usize = 4096;

/// The reason for a probe, which determines how its result is handled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// A regular probe for failure detection. A miss opens a *suspicion*, in which further probes test the member.
    Scheduled,
    /// A follow-up ping during a suspicion.
    Suspicion,
    /// An indirect probe: this node has sent `relay` a *ping-req*, which asks it to ping the target.
    Relayed {
        relay: NameHash,
        /// Whether the relay has sent a *nack*, its report that the target is silent. A late ack may still follow.
        nacked: bool,
    },
    /// A ping over TCP.
    Stream(ExchangeId),
    /// A ping on behalf of another member's ping-req.
    Relay {
        /// The address to reply to.
        requester: SocketAddr,
        /// The requesting member.
        asker: NameHash,
        /// The sequence number of the request.
        seq: ProbeSeq,
        /// Whether the wait was prolonged because this node was late.
        prolonged: bool,
    },
    /// A TCP ping on behalf of a ping-req that arrived on `stream`.
    TcpRelay {
        stream: StreamId,
        /// The sequence number of the request.
        seq: ProbeSeq,
    },
    /// A check whether a member is running, for example a dead one. A miss has no consequence.
    Contact,
    /// A ping to the last known address of a former member.
    Remembered { address: SocketAddr },
    /// A check whether a member is still running, because a joiner on this stream claims its name.
    Admission(StreamId),
    /// An early probe after a failure reported by the application.
    Early,
    /// A ping that compares the fingerprints of the two member tables.
    Check,
    /// A direct ping that measures whether a member loses enough packets to be evicted.
    LossTest,
    /// A ping of the test of this node's own link.
    LinkTest(Transport),
    /// A ping that tests whether this node has recovered, after its eviction for packet loss.
    Recovery,
    /// A test of a UDP path, with a full-size datagram if `large`.
    Path { large: bool },
    /// Part of a path diagnosis.
    Diagnosis(Inquiry),
    /// A TCP ping that its target requested.
    CallBack {
        /// The address to reply to.
        requester: SocketAddr,
        /// The sequence number of the request.
        seq: ProbeSeq,
    },
    /// A ping that announces this node's leave.
    Leave,
    /// A ping that announces its restart.
    Restart,
    /// A ping that carries tombstones, the records of members that an operator has removed, up to the one with this
    /// serial number.
    Forget(u64),
}

impl Purpose {
    /// The priority of the probe in the budget, unless its sender chooses another.
    pub const fn priority(self) -> Priority {
        match self {
            Purpose::Relayed { .. }
            | Purpose::Stream(_)
            | Purpose::Early
            | Purpose::Check
            | Purpose::LossTest
            | Purpose::LinkTest(_)
            | Purpose::Path { .. } => Priority::Auxiliary,
            Purpose::Scheduled
            | Purpose::Suspicion
            | Purpose::Contact
            | Purpose::Remembered { .. }
            | Purpose::Recovery => Priority::Detection,
            Purpose::Relay { .. }
            | Purpose::TcpRelay { .. }
            | Purpose::CallBack { .. }
            | Purpose::Admission(_)
            | Purpose::Diagnosis(_)
            | Purpose::Leave
            | Purpose::Restart
            | Purpose::Forget(_) => Priority::Exempt,
        }
    }

    /// Whether the probe is a request to a relay (a ping-req), which a plain ack cannot answer.
    pub const fn is_indirect(self) -> bool {
        matches!(
            self,
            Purpose::Relayed { .. } | Purpose::Diagnosis(Inquiry::Back | Inquiry::BackByStream)
        )
    }

    /// Whether the ping is repeated over TCP if UDP does not reach its target. A suspicion tries TCP by itself, but a
    /// miss of these pings opens none.
    pub const fn falls_back_to_tcp(self) -> bool {
        matches!(
            self,
            Purpose::Contact
                | Purpose::Remembered { .. }
                | Purpose::Leave
                | Purpose::Restart
                | Purpose::Forget(_)
        )
    }

    /// Whether the result feeds the loss estimate. An ack counts at once, but a miss only after its target has proved
    /// to be alive. Probes for others or of dead members may never get that proof, and would skew the estimate.
    #[must_use]
    pub const fn measures_loss(self) -> bool {
        matches!(
            self,
            Purpose::Scheduled | Purpose::Suspicion | Purpose::Check
        )
    }
}

/// The metric label for a probe.
pub fn probe_kind(purpose: Purpose) -> ProbeKind {
    match purpose {
        Purpose::Relayed { .. } => ProbeKind::Relayed,
        Purpose::Stream(_)
        | Purpose::LinkTest(Transport::Stream)
        | Purpose::Diagnosis(Inquiry::Stream | Inquiry::FullStream)
        | Purpose::TcpRelay { .. }
        | Purpose::CallBack { .. } => ProbeKind::Stream,
        _ => ProbeKind::Direct,
    }
}

/// A pending probe.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Probe {
    pub target: Target,
    pub sent_at: Instant,
    pub purpose: Purpose,
    /// Whether its timeout has passed; it is kept so that a late answer still counts.
    pub timed_out: bool,
    /// Whether a missing ack must not count as loss, because this node was late.
    pub excused: bool,
    /// Whether it has been counted as lost.
    pub is_lost: bool,
}

impl Probe {
    /// Whether `sender` is the member and generation that was probed.
    pub fn is_for(&self, sender: &Sender) -> bool {
        (sender.member, sender.generation) == (self.target.member, self.target.generation)
    }

    /// Whether this is an indirect probe for which the relay has sent a nack.
    pub fn is_nacked(&self) -> bool {
        matches!(self.purpose, Purpose::Relayed { nacked: true, .. })
    }
}

/// The pending probes by sequence number.
#[derive(Clone, Debug)]
pub struct PendingProbes {
    /// Ordered by send time, and so by wrapping sequence number.
    open: VecDeque<(ProbeSeq, Probe)>,
    next: u32,
}

impl PendingProbes {
    /// Creates an empty set. `first` should be random, so that acks to an earlier process do not
    /// match.
    #[must_use]
    pub fn new(first: u32) -> Self {
        PendingProbes {
            open: VecDeque::new(),
            next: first,
        }
    }

    /// Allocates a sequence number.
    pub fn number(&mut self) -> ProbeSeq {
        let seq = ProbeSeq(self.next);
        self.next = self.next.wrapping_add(1);
        seq
    }

    /// The number of pending probes, including those that have timed out.
    #[must_use]
    pub fn len(&self) -> usize {
        self.open.len()
    }

    /// Whether the next probe displaces the oldest.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.open.len() >= PROBES_MAX
    }

    /// Adds a probe and returns its sequence number.
    pub fn ask(&mut self, target: Target, sent_at: Instant, purpose: Purpose) -> ProbeSeq {
        let seq = self.number();
        if self.is_full() {
            self.open.pop_front();
        }
        let probe = Probe {
            target,
            sent_at,
            purpose,
            timed_out: false,
            excused: false,
            is_lost: false,
        };
        self.open.push_back((seq, probe));
        seq
    }

    #[must_use]
    pub fn get(&self, seq: ProbeSeq) -> Option<&Probe> {
        Some(&self.open[self.index(seq)?].1)
    }

    /// The latest probe with `purpose`.
    #[must_use]
    pub fn find(&self, purpose: Purpose) -> Option<&Probe> {
        let mut probes = self.open.iter().map(|(_, probe)| probe);
        probes.rfind(|probe| probe.purpose == purpose)
    }

    pub fn get_mut(&mut self, seq: ProbeSeq) -> Option<&mut Probe> {
        let index = self.index(seq)?;
        Some(&mut self.open[index].1)
    }

    /// Removes a probe.
    pub fn close(&mut self, seq: ProbeSeq) -> Option<Probe> {
        let index = self.index(seq)?;
        self.open.remove(index).map(|(_, probe)| probe)
    }

    /// The number of pings in flight on behalf of other members.
    #[must_use]
    pub fn relaying(&self) -> usize {
        self.count_in_flight(|purpose| {
            matches!(purpose, Purpose::Relay { .. } | Purpose::TcpRelay { .. })
        })
    }

    /// The number of TCP call-backs in flight.
    #[must_use]
    pub fn calling_back(&self) -> usize {
        self.count_in_flight(|purpose| matches!(purpose, Purpose::CallBack { .. }))
    }

    fn count_in_flight(&self, is_counted: impl Fn(Purpose) -> bool) -> usize {
        self.open
            .iter()
            .filter(|(_, probe)| is_counted(probe.purpose) && !probe.timed_out)
            .count()
    }

    /// Counts the missed pings of `target` sent before `proof`, the send time of an answered one.
    /// Each counts as lost once and stays pending. Pings of an earlier generation are not losses.
    pub fn settle(&mut self, target: Target, proof: Instant) -> usize {
        let is_new_loss = |probe: &Probe| {
            probe.timed_out
                && !probe.excused
                && !probe.is_lost
                // A member in a crash loop would otherwise make the network look lossy.
                && probe.target == target
                && probe.sent_at < proof
                && probe.purpose.measures_loss()
        };

        let mut losses = 0;
        for (_, probe) in &mut self.open {
            if is_new_loss(probe) {
                probe.is_lost = true;
                losses += 1;
            }
        }
        losses
    }

    /// Drops probes older than `age`.
    pub fn expire(&mut self, now: Instant, age: Duration) {
        let is_old = |(_, probe): &(ProbeSeq, Probe)| now.since(probe.sent_at) > age;
        while self.open.front().is_some_and(is_old) {
            self.open.pop_front();
        }
    }

    /// The index of the probe `seq`.
    fn index(&self, seq: ProbeSeq) -> Option<usize> {
        let (first, _) = self.open.front()?;

        // Sequence numbers wrap around, so they are compared by their distance from the oldest.
        let after_first = |seq: ProbeSeq| seq.0.wrapping_sub(first.0);
        let sought = after_first(seq);
        self.open
            .binary_search_by_key(&sought, |&(seq, _)| after_first(seq))
            .ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::Generation;

    fn target(n: u64) -> Target {
        Target {
            member: NameHash::from_wire(n.to_be_bytes()),
            generation: Generation(1),
        }
    }

    #[test]
    fn pending_probes_are_bounded_and_numbers_wrap() {
        let mut pending = PendingProbes::new(u32::MAX);
        let first = pending.ask(target(1), Instant::ORIGIN, Purpose::Scheduled);
        assert_eq!(first, ProbeSeq(u32::MAX));
        assert_eq!(
            pending.ask(target(1), Instant::ORIGIN, Purpose::Scheduled),
            ProbeSeq(0)
        );
        for _ in 0..2 * PROBES_MAX {
            pending.ask(target(1), Instant::ORIGIN, Purpose::Scheduled);
        }
        assert_eq!(pending.open.len(), PROBES_MAX);
    }

    #[test]
    fn only_earlier_unanswered_pings_are_losses() {
        let second = Duration::from_secs(1);
        let mut pending = PendingProbes::new(0);
        let early = pending.ask(target(1), Instant::ORIGIN, Purpose::Scheduled);
        let late = pending.ask(target(1), Instant::ORIGIN + 2 * second, Purpose::Suspicion);
        let other = pending.ask(target(2), Instant::ORIGIN, Purpose::Suspicion);
        for seq in [early, late, other] {
            pending.get_mut(seq).expect("open").timed_out = true;
        }
        let proof = Instant::ORIGIN + second;
        let reborn = Target {
            generation: Generation(2),
            ..target(1)
        };
        assert_eq!(pending.settle(reborn, proof), 0, "the dead answer nothing");
        assert_eq!(pending.settle(target(1), proof), 1);
        assert_eq!(pending.settle(target(1), proof), 0, "each counts once");
        assert_eq!(pending.open.len(), 3, "their answers may come yet");
    }

    proptest::proptest! {
        #[test]
        fn pending_probes_match_a_plain_list(
            before_wrap in 0..40u32,
            steps in proptest::collection::vec((0..8u8, 0..60u32, 0..4u64), 1..120),
        ) {
            let first = before_wrap.wrapping_neg();
            let (mut pending, mut list) = (PendingProbes::new(first), Vec::<(ProbeSeq, Probe)>::new());
            let mut now = Instant::ORIGIN;
            for (what, n, seconds) in steps {
                let seq = ProbeSeq(first.wrapping_add(n).wrapping_sub(3));
                let length = Duration::from_secs(seconds);
                match what {
                    0..4 => {
                        let purpose = [Purpose::Suspicion, Purpose::Contact][n as usize % 2];
                        let seq = pending.ask(target(seconds), now, purpose);
                        list.push((seq, *pending.get(seq).expect("open")));
                    }
                    4 => {
                        let index = list.iter().position(|it| it.0 == seq);
                        assert_eq!(pending.close(seq), index.map(|index| list.remove(index).1));
                    }
                    5 => {
                        pending.expire(now, length);
                        list.retain(|(_, probe)| now.since(probe.sent_at) <= length);
                    }
                    _ => now = now + length,
                }
                assert!(pending.open.iter().eq(&list));
                let sought = list.iter().find(|it| it.0 == seq);
                assert_eq!(pending.get(seq), sought.map(|(_, probe)| probe));
            }
        }
    }
}
