//! A test of whether this node's own link loses packets.
//!
//! The node asks two peers, the *witnesses*, to ping each other, and to reply with an ack or a *nack*. A missing reply
//! was lost on the node's side, and a nack reports a loss between the witnesses. The link is faulty if all of these
//! hold:
//!
//! | Condition | Rules out |
//! |---|---|
//! | A tenth of the replies is missing, and each witness's replies go missing far more often than nacks arrive | Loss everywhere, and lossy witnesses |
//! | Losses and replies keep alternating | Cuts and bursts |
//! | No other peer answers pings much more reliably | A lossy link between sites |
//! | The other peers mostly reach the witnesses | A bad switch under most hosts |
//! | TCP pings wait for retransmissions | A limit on UDP, and a full socket buffer |
//!
//! A *cut* is a time in which nothing gets through. A *cross-check* asks another peer to ping a witness. *Phi* is
//! -log10 of the probability that a result is due to chance. A test sends one probe per round until its results suggest
//! a fault. It therefore costs little on a network that is lossy everywhere, where all members run it.
//!
//! # Limits
//! A node that loses about nine round trips in ten uses up its rate limit for probes on suspicions, and proves nothing.
//! The cluster evicts it instead, unless a peer behind the same link reaches it reliably. Both then report the loss.

use std::time::Duration;

use super::rounds::{Kind, RETRANSMISSION_DELAY, Results, Round, Tally};
use crate::member::NameHash;
use crate::protocol::context::Context;
use crate::protocol::gossip::Piggyback;
use crate::protocol::membership::links::member_loss::{MATURITY, binomial_phi};
use crate::protocol::probe::{Priority, Probe, Prober, Purpose};
use crate::protocol::stats::{ProbeOutcome, Transport};
use crate::time::Instant;

/// The rounds after which an inconclusive test ends, which take 40 s.
const ROUNDS_MAX: usize = 200;
/// The probes of each kind per round, once the results suggest a fault. More would end the test sooner, but in a larger
/// burst.
const WITNESS_PROBES: usize = 3;
const CROSS_CHECKS: usize = 2;
const PINGS: usize = 6;
/// The share of missing replies that proves a fault, and the share that keeps a test going. The second is lower,
/// because the first few results may understate the loss.
const FAULTY_SHARE: f64 = 0.1;
const SUGGESTIVE_SHARE: f64 = 0.07;
/// The factors by which that share must exceed the share of nacks, from the witnesses and from the others.
const WITNESS_CONTRAST: f64 = 4.0;
const OTHERS_CONTRAST: f64 = 2.0;
/// The phi with which each witness must rule out that the two shares are equal. It is high, because a healthy host on a
/// lossy network runs many tests.
const WITNESS_PHI: f64 = 5.0;
/// The phi that settles a question about the other peers.
const OTHERS_PHI: f64 = 3.0;
/// If this node's link is at fault, pings to any peer are lost about as often as the witnesses' replies. Only this part
/// of that share is expected, in case the test has overestimated it.
const AFFECTED_PART: f64 = 0.75;
/// A *run* is a series of consecutive losses. Each witness needs at least this part of the runs that independent losses
/// would make. Bursts make fewer and longer runs.
const RUNS_PART_MIN: f64 = 0.5;
/// The number of losses, nacks or slow TCP pings that is not put down to chance.
const SEVERAL: usize = 3;
/// The number of probes of one kind within which several must fail. At the faulty share, four of them are expected to.
const TRIES: usize = 40;

const UDP_PING: Kind = Kind::Ping(Transport::Datagram);

/// The current result of a test.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Finding {
    /// Undecided. The next round needs these probes, most important first.
    Open(Vec<(Kind, NameHash)>),
    /// The link is sound, or nothing can be proved.
    Unproven,
    /// The link loses this `share` of the probes.
    Faulty { share: f64 },
}

/// One test of this node's link.
#[derive(Clone, Debug)]
pub(super) struct LinkTest {
    witnesses: [NameHash; 2],
    /// The remaining peers, which get the direct UDP pings and the cross-checks.
    others: Vec<NameHash>,
    rounds: Vec<Round>,
}

impl LinkTest {
    pub fn new(witnesses: [NameHash; 2], others: Vec<NameHash>) -> Self {
        LinkTest {
            witnesses,
            others,
            rounds: Vec::new(),
        }
    }

    /// The datagrams that the probes so far have cost all members, if none was lost.
    pub fn datagrams(&self) -> u32 {
        self.rounds.iter().map(Round::datagrams).sum()
    }

    /// Sends those of the `probes` for which the rate limit has room.
    pub fn run_round(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        mut probes: Vec<(Kind, NameHash)>,
    ) {
        probes.retain(|&(kind, peer)| match kind {
            Kind::Ping(transport) => prober.ping_for_link_test(cx, piggyback, peer, transport),
            Kind::Witness | Kind::CrossCheck => {
                let [first, second] = self.witnesses;
                let target = if peer == first { second } else { first };
                prober.ping_through(cx, piggyback, peer, target, Priority::Auxiliary)
            }
        });
        self.rounds.push(Round::new(cx.now, probes));
    }

    /// Records the outcome of a probe, if that belongs to this test.
    pub fn record(&mut self, probe: &Probe, outcome: ProbeOutcome, now: Instant) {
        let (kind, peer) = match probe.purpose {
            Purpose::Relayed { relay, .. } if self.witnesses.contains(&relay) => {
                (Kind::Witness, relay)
            }
            Purpose::Relayed { relay, .. } => (Kind::CrossCheck, relay),
            Purpose::LinkTest(transport) => (Kind::Ping(transport), probe.target.member),
            _ => return,
        };

        let is_its_round = |round: &&mut Round| round.sent_at == probe.sent_at;
        if let Some(round) = self.rounds.iter_mut().rfind(is_its_round) {
            round.record(kind, peer, outcome, now);
        }
    }

    /// Discards the rounds that a stall of this node may have spoiled.
    pub fn note_lateness(&mut self, lateness: Duration, now: Instant) {
        // A shorter stall cannot make a TCP ping look as if it had been retransmitted.
        if lateness < RETRANSMISSION_DELAY / 2 {
            return;
        }

        let since = now.before(lateness + MATURITY);
        for round in &mut self.rounds {
            round.is_void |= round.sent_at >= since;
        }
    }

    /// Evaluates the results so far.
    pub fn judge(&self, now: Instant) -> Finding {
        // A nack counts at once, and a missing reply only when it is no longer expected.
        let nacks = Results::until(&self.rounds, now).nacks(Kind::Witness);
        let matured = Results::until(&self.rounds, now.before(MATURITY));
        let losses = matured.losses(Kind::Witness);

        // The test goes deeper if the losses far exceed the nacks. It ends if enough probes have shown no such loss, or
        // if the witnesses lose packets between themselves. Otherwise it asks one more witness.
        let suggests_fault = losses.failed >= SEVERAL
            && losses.share() >= SUGGESTIVE_SHARE.max(WITNESS_CONTRAST * nacks.share());
        let finding = if suggests_fault {
            self.judge_loss(&matured, now)
        } else if losses.tried >= TRIES || nacks.failed >= SEVERAL {
            Finding::Unproven
        } else {
            Finding::Open(self.in_turn(Kind::Witness, &self.witnesses, 1).collect())
        };

        match finding {
            Finding::Open(_) if self.rounds.len() >= ROUNDS_MAX => Finding::Unproven,
            finding => finding,
        }
    }

    /// Evaluates results that suggest a fault. The `matured` ones are old enough that no more replies are expected.
    fn judge_loss(&self, matured: &Results<'_>, now: Instant) -> Finding {
        let results = matured.without_cuts();
        let losses = results.losses(Kind::Witness);
        let undecided = self.undecided_peers(&results);

        // A peer that loses far fewer pings than the witnesses shows that the fault lies beyond this node's link.
        // The latest rounds may count here, because the replies that are still due only make a peer look worse. The
        // lower of the witnesses' two shares is used for the same reason: those replies inflate the latest one.
        let latest = Results::until(&self.rounds, now).without_cuts();
        let share = losses.share().min(latest.losses(Kind::Witness).share());
        let has_unaffected_peer = undecided.iter().any(|&peer| {
            let Tally { tried, failed, .. } = latest.losses_of(UDP_PING, peer);
            binomial_phi(tried, failed, AFFECTED_PART * share) >= OTHERS_PHI
        });

        // Cuts prove no packet loss. Leaving them out may remove every probe, or nearly every loss.
        let is_cut_off = losses.tried == 0 && matured.losses(Kind::Witness).tried >= TRIES;
        let was_only_cut = losses.tried >= TRIES && losses.share() < SUGGESTIVE_SHARE / 2.0;
        if is_cut_off || was_only_cut || has_unaffected_peer {
            return Finding::Unproven;
        }

        // A faulty link delays TCP pings too, which a limit on UDP would not. A slow ping counts as `failed`.
        let tcp_pings = results.slow_tcp_pings(now);
        let needs_tcp = tcp_pings.failed < SEVERAL && tcp_pings.tried < TRIES;

        // Cross-checks show whether the other peers reach the witnesses, or share a bad switch with this node.
        // They go on until the others clearly do better than this node, or until enough have been tried.
        let others_nacks = results.nacks(Kind::CrossCheck);
        let are_others_connected = losses.share() >= OTHERS_CONTRAST * others_nacks.share();
        let is_contrast_proved =
            are_others_connected && losses.phi_of_exceeding(others_nacks) >= OTHERS_PHI;
        let needs_cross_checks = !self.others.is_empty()
            && !is_contrast_proved
            && results.losses(Kind::CrossCheck).tried < 2 * TRIES;

        // The test ends when every question is settled. Until then, the next round probes the open ones.
        let is_proved = self.is_loss_proved(&results);
        if is_proved && undecided.is_empty() && !needs_tcp && !needs_cross_checks {
            let share = results.datagram_losses().share();
            return if are_others_connected && tcp_pings.failed >= SEVERAL {
                Finding::Faulty { share }
            } else {
                Finding::Unproven
            };
        }

        // Cuts are recognised by the silence of the witnesses, so they are always asked.
        let witness_probes = if is_proved { 1 } else { WITNESS_PROBES };
        let mut probes =
            Vec::from_iter(self.in_turn(Kind::Witness, &self.witnesses, witness_probes));
        if needs_tcp {
            probes.extend(self.in_turn(Kind::Ping(Transport::Stream), &self.witnesses, 1));
        }

        // One unaffected peer ends the test, so a peer gets all pings for as long as it has lost none.
        let has_lost_none = |&&peer: &&NameHash| latest.losses_of(UDP_PING, peer).failed == 0;
        match undecided.iter().find(has_lost_none) {
            Some(&peer) => probes.extend([(UDP_PING, peer); PINGS]),
            None => probes.extend(self.in_turn(UDP_PING, &undecided, PINGS.min(undecided.len()))),
        }
        if needs_cross_checks {
            probes.extend(self.in_turn(Kind::CrossCheck, &self.others, CROSS_CHECKS));
        }
        Finding::Open(probes)
    }

    /// Whether this node keeps losing probes to both witnesses, although they reach each other.
    fn is_loss_proved(&self, results: &Results<'_>) -> bool {
        let nacks = results.nacks(Kind::Witness);
        let is_affected = |&witness: &NameHash| {
            let losses = results.losses_of(Kind::Witness, witness);
            let alternates = losses.runs as f64 >= RUNS_PART_MIN * losses.independent_runs();
            alternates && losses.phi_of_exceeding(nacks) >= WITNESS_PHI
        };

        let share = results.losses(Kind::Witness).share();
        share >= FAULTY_SHARE.max(WITNESS_CONTRAST * nacks.share())
            && self.witnesses.iter().all(is_affected)
    }

    /// The other peers that may yet prove unaffected by the loss, because they have not lost several pings.
    fn undecided_peers(&self, results: &Results<'_>) -> Vec<NameHash> {
        let others = self.others.iter().copied();
        others
            .filter(|&peer| results.losses_of(UDP_PING, peer).failed < SEVERAL)
            .collect()
    }

    /// The `count` probes of this `kind` for the next round, for which the `peers` take turns.
    fn in_turn(
        &self,
        kind: Kind,
        peers: &[NameHash],
        count: usize,
    ) -> impl Iterator<Item = (Kind, NameHash)> {
        let first = self.rounds.len() * count % peers.len().max(1);
        let chosen = peers.iter().cycle().skip(first).take(count);
        chosen.map(move |&peer| (kind, peer))
    }
}
