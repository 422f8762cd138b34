//! The probes of a [link test](super::diagnosis), and the statistics of their results.
//!
//! The two *witnesses* are the peers that the test asks to ping each other. A *nack* is their reply that the ping
//! failed. A *cut* is a time in which nothing gets through this node's link.

use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::membership::links::member_loss::binomial_phi;
use crate::protocol::stats::{ProbeOutcome, Transport};
use crate::time::Instant;

/// The delay that shows a TCP retransmission, whose timeout is at least 200 ms. The value is lower, to leave a margin.
pub(super) const RETRANSMISSION_DELAY: Duration = Duration::from_millis(150);
/// The rounds in a row without a reply from a witness that count as a cut. They last a second, and random loss rarely
/// silences so many.
const CUT_ROUNDS: usize = 5;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// An indirect probe of one witness through the other.
    Witness,
    /// An indirect probe of a witness through another peer.
    CrossCheck,
    /// A direct ping.
    Ping(Transport),
}

impl Kind {
    /// The datagrams that one probe costs, with its replies. A TCP ping counts like one over UDP.
    fn datagrams(self) -> u32 {
        match self {
            Kind::Witness | Kind::CrossCheck => 4,
            Kind::Ping(_) => 2,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    kind: Kind,
    /// The member from which the reply is expected.
    peer: NameHash,
    /// `None` until a reply arrives.
    round_trip: Option<Duration>,
    is_nacked: bool,
}

impl Sample {
    fn is_lost(&self) -> bool {
        self.round_trip.is_none()
    }

    fn is_tcp(&self) -> bool {
        self.kind == Kind::Ping(Transport::Stream)
    }
}

/// The probes that were sent together.
#[derive(Clone, Debug)]
pub(super) struct Round {
    pub sent_at: Instant,
    /// Whether this node has stalled while the replies were due.
    pub is_void: bool,
    samples: Vec<Sample>,
}

impl Round {
    pub fn new(sent_at: Instant, probes: Vec<(Kind, NameHash)>) -> Self {
        let unanswered = |(kind, peer)| Sample {
            kind,
            peer,
            round_trip: None,
            is_nacked: false,
        };
        Round {
            sent_at,
            is_void: false,
            samples: probes.into_iter().map(unanswered).collect(),
        }
    }

    pub fn datagrams(&self) -> u32 {
        let samples = self.samples.iter();
        samples.map(|sample| sample.kind.datagrams()).sum()
    }

    /// Records a reply from `peer`. A late one is as good as any, and a relay's late ack takes back its nack.
    pub fn record(&mut self, kind: Kind, peer: NameHash, outcome: ProbeOutcome, now: Instant) {
        // Equal probes of one round are interchangeable.
        let is_equal = |sample: &&mut Sample| (sample.kind, sample.peer) == (kind, peer);
        let mut samples = self.samples.iter_mut().filter(is_equal);

        match (kind, outcome) {
            (Kind::Witness | Kind::CrossCheck, ProbeOutcome::Late) => {
                if let Some(sample) = samples.find(|sample| sample.is_nacked) {
                    sample.is_nacked = false;
                }
            }
            (_, ProbeOutcome::Acked | ProbeOutcome::Late | ProbeOutcome::Nacked) => {
                if let Some(sample) = samples.find(|sample| sample.is_lost()) {
                    sample.round_trip = Some(now.since(self.sent_at));
                    sample.is_nacked = outcome == ProbeOutcome::Nacked;
                }
            }
            _ => {}
        }
    }

    fn are_witnesses_silent(&self) -> bool {
        let mut samples = self.samples.iter();
        samples.all(|sample| sample.kind != Kind::Witness || sample.is_lost())
    }

    fn slowest_datagram(&self) -> Option<Duration> {
        let datagrams = self.samples.iter().filter(|sample| !sample.is_tcp());
        datagrams.filter_map(|sample| sample.round_trip).max()
    }
}

/// The counts of a series of probes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub tried: usize,
    pub failed: usize,
    /// The runs of consecutive failures.
    pub runs: usize,
}

impl Tally {
    fn of(failures: impl Iterator<Item = bool>) -> Self {
        let mut tally = Tally::default();
        let mut is_in_run = false;
        for has_failed in failures {
            tally.tried += 1;
            tally.failed += usize::from(has_failed);
            tally.runs += usize::from(has_failed && !is_in_run);
            is_in_run = has_failed;
        }
        tally
    }

    pub fn share(self) -> f64 {
        self.failed as f64 / self.tried.max(1) as f64
    }

    /// The evidence that this series fails more often than the `other`, as -log10 of the probability that chance
    /// explains the difference.
    ///
    /// It counts runs instead of failures, so that a burst counts once. Each success is a chance for a run to begin, so
    /// two equally good series would share the runs as they share the successes. The result measures how far the
    /// `other` falls short of its part.
    pub fn phi_of_exceeding(self, other: Tally) -> f64 {
        let successes = self.successes() + other.successes();
        let other_part = other.successes() as f64 / successes.max(1) as f64;
        binomial_phi(self.runs + other.runs, other.runs, other_part)
    }

    /// The expected number of runs if the failures were independent: one for each success that a failure follows.
    pub fn independent_runs(self) -> f64 {
        self.successes() as f64 * self.share()
    }

    fn successes(self) -> usize {
        self.tried - self.failed
    }
}

/// The rounds that count.
pub(super) struct Results<'a>(Vec<&'a Round>);

impl<'a> Results<'a> {
    /// The valid `rounds` that were sent up to this `time`.
    pub fn until(rounds: &'a [Round], time: Instant) -> Self {
        let counts =
            |round: &&Round| !round.is_void && !round.samples.is_empty() && round.sent_at <= time;
        Results(rounds.iter().filter(counts).collect())
    }

    /// Leaves out the rounds that fell into a cut, whose losses are not independent.
    pub fn without_cuts(&self) -> Self {
        let runs = self
            .0
            .chunk_by(|round, next| round.are_witnesses_silent() == next.are_witnesses_silent());
        let kept = runs.filter(|run| run.len() < CUT_ROUNDS || !run[0].are_witnesses_silent());
        Results(kept.flatten().copied().collect())
    }

    fn samples(&self) -> impl Iterator<Item = &Sample> {
        self.0.iter().flat_map(|round| &round.samples)
    }

    fn samples_of(&self, kind: Kind) -> impl Iterator<Item = &Sample> {
        self.samples().filter(move |sample| sample.kind == kind)
    }

    /// The missing replies to probes of this `kind`.
    pub fn losses(&self, kind: Kind) -> Tally {
        Tally::of(self.samples_of(kind).map(Sample::is_lost))
    }

    pub fn losses_of(&self, kind: Kind, peer: NameHash) -> Tally {
        let samples = self.samples_of(kind).filter(|sample| sample.peer == peer);
        Tally::of(samples.map(Sample::is_lost))
    }

    pub fn datagram_losses(&self) -> Tally {
        let datagrams = self.samples().filter(|sample| !sample.is_tcp());
        Tally::of(datagrams.map(Sample::is_lost))
    }

    /// The nacks among the replies to probes of this `kind`.
    pub fn nacks(&self, kind: Kind) -> Tally {
        let replies = self.samples_of(kind).filter(|sample| !sample.is_lost());
        Tally::of(replies.map(|sample| sample.is_nacked))
    }

    /// The TCP pings, of which those count as failed that seem to have been retransmitted. They are compared with the
    /// datagrams of their round, because a stall or a long distance delays both alike.
    pub fn slow_tcp_pings(&self, now: Instant) -> Tally {
        let indirect = self.samples_of(Kind::Witness);
        let fastest = indirect.filter_map(|sample| sample.round_trip).min();

        Tally::of(self.0.iter().flat_map(|round| {
            // If the round's datagrams were all lost, the fastest indirect probe of the test stands in for them.
            let usual = round.slowest_datagram().max(fastest).unwrap_or_default();
            let limit = 2 * usual + RETRANSMISSION_DELAY;
            let age = now.since(round.sent_at);
            let pings = round.samples.iter().filter(|sample| sample.is_tcp());

            // A ping without a reply is slow once it has waited for longer than the limit.
            pings.map(move |ping| ping.round_trip.unwrap_or(age) > limit)
        }))
    }
}
