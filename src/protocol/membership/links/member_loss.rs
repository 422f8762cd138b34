//! A binomial test of whether a member loses so many packets that it should be evicted.
//!
//! A member that loses four packets in five still answers occasionally, which closes every
//! suspicion. A node that suspects it, or sees more misses than the network explains, therefore
//! probes it repeatedly through a [`Panel`] of relays. A failure counts only if the member answered shortly before and
//! shortly after it, so a pause is not mistaken for loss.
//!
//! A *relay* pings the member for this node, and replies with an ack or, if it gets no answer, a *nack*. The *miss
//! rate* is the share of a node's probes that time out. *Phi* is -log10 of the probability that a result is due to
//! chance. An ack is *timely* if its relay had not already sent a nack.

use std::collections::VecDeque;
use std::time::Duration;

use super::panel::{Panel, RELAYS};
use crate::member::NameHash;
use crate::time::Instant;
use crate::util::situation;
use crate::wire::{ProbeSeq, Target};

/// The interval between probe rounds.
pub const ROUND: Duration = Duration::from_millis(200);
/// The relays asked in a round while the member is silent. Few are enough to notice when it answers again.
const RELAYS_OF_SILENT: usize = 2;
/// The delay before a result counts, which allows for late acks. A result also needs a timely ack
/// within this time both before and after it.
pub const MATURITY: Duration = Duration::from_millis(1500);
/// The timeout of an inconclusive test. A member whose loss is close to the threshold needs hundreds of results, which
/// take about 10 s.
const LENGTH_MAX: Duration = Duration::from_secs(30);
/// The miss rate from which a relay's nacks are ignored. Its own loss could explain them.
pub const RELAY_MISSES_MAX: f64 = 0.3;
/// The ack rate below which a member is lossy. It lies below the 49 % of round trips that succeed at 30 % packet loss,
/// which must evict nobody.
const LOSSY_SHARE: f64 = 0.42;
/// The same limit as a part of this node's own ack rate. The lower limit applies, so this one takes over where the
/// whole network loses more than that.
const LOSSY_OF_USUAL: f64 = 0.6;
/// The phi with which an ack rate above the limit must be ruled out. It is about as strict as the threshold for an
/// ordinary death.
const EVICTION_PHI: f64 = 9.0;
/// Distinct relays that must have failed to get an answer. One bad path must not evict a member.
pub const WITNESSES: usize = 3;
/// The number of results needed to clear the member.
const RESULTS_MIN: usize = 8;
/// The phi of a closed suspicion's ack rate that starts a test. Chance reaches it about once in 300 times, and a
/// needless test costs only a few probes.
const START_PHI: f64 = 2.5;
/// The maximum number of results waiting to count. A test produces fewer.
const PENDING_MAX: usize = 512;

/// The current result of a test.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Finding {
    /// Undecided.
    Open,
    /// The member answers well enough, or nothing can be proved.
    Cleared,
    /// The member loses too many packets.
    Lossy,
}

/// The loss test of one generation of a member.
#[derive(Clone, Debug)]
pub struct LossTest {
    pub target: Target,
    pub panel: Panel,
    began: Instant,
    answers: usize,
    failures: usize,
    /// The failures counted since the last ack.
    unbroken: usize,
    /// The relays whose failures have counted.
    witnesses: Vec<NameHash>,
    /// Results that do not count yet, oldest first.
    pending: VecDeque<Outcome>,
    /// The times of recent timely acks, oldest first.
    answered: VecDeque<Instant>,
}

/// The result of one indirect probe.
#[derive(Clone, Copy, Debug)]
struct Outcome {
    seq: ProbeSeq,
    at: Instant,
    /// The relay that sent a nack, or `None` for an ack.
    failed: Option<NameHash>,
}

impl LossTest {
    #[must_use]
    pub fn new(target: Target, panel: Panel, now: Instant) -> Self {
        LossTest {
            target,
            panel,
            began: now,
            answers: 0,
            failures: 0,
            unbroken: 0,
            witnesses: Vec::new(),
            pending: VecDeque::new(),
            answered: VecDeque::new(),
        }
    }

    /// The number of relays for this round. A silent member needs none if a suspicion of it is `open`, because that
    /// already asks enough.
    #[must_use]
    pub fn relays(&self, now: Instant, open: bool) -> usize {
        match self.is_answering(now) {
            true if self.has_failures() => RELAYS,
            // A member that was only paused is cleared by one small round.
            true => RESULTS_MIN,
            false if open => 0,
            false => RELAYS_OF_SILENT,
        }
    }

    /// Whether the member has answered recently. Otherwise a nack says nothing about packet loss.
    pub fn is_answering(&self, now: Instant) -> bool {
        self.answered
            .back()
            .is_some_and(|&at| now.since(at) <= MATURITY)
    }

    /// Whether the pooled results justify an eviction at the local miss rate `misses`.
    pub fn seems_lossy(&self, misses: f64) -> bool {
        self.witnesses.len() >= WITNESSES && self.phi(misses) >= EVICTION_PHI
    }

    fn has_failures(&self) -> bool {
        self.failures > 0 || self.pending.iter().any(|outcome| outcome.failed.is_some())
    }

    /// Records a timely ack.
    pub fn answered(&mut self, seq: ProbeSeq, now: Instant) {
        if self.answered.len() == PENDING_MAX {
            self.answered.pop_front();
        }
        self.answered.push_back(now);
        self.push_result(seq, None, now);
    }

    /// Records an ack that followed a nack. A slow member is not lossy.
    pub fn answered_late(&mut self, seq: ProbeSeq) {
        let result = self.pending.iter_mut().find(|result| result.seq == seq);
        if let Some(result) = result {
            result.failed = None;
        }
    }

    /// Records a nack.
    pub fn failed(&mut self, seq: ProbeSeq, relay: NameHash, now: Instant) {
        self.push_result(seq, Some(relay), now);
    }

    fn push_result(&mut self, seq: ProbeSeq, failed: Option<NameHash>, at: Instant) {
        if self.pending.len() < PENDING_MAX {
            self.pending.push_back(Outcome { seq, at, failed });
        }
    }

    /// Discards waiting results after a local stall.
    pub fn excuse(&mut self) {
        self.pending.clear();
    }

    /// Counts the matured results and evaluates the test for the local miss rate `misses`.
    pub fn judge(&mut self, now: Instant, misses: f64) -> Finding {
        self.settle(now);
        if self.seems_lossy(misses) && self.panel.is_unanimous() {
            return Finding::Lossy;
        }

        let usual = 1.0 - misses;
        let lossy = lossy_ack_rate(misses);
        let results = self.answers + self.failures + self.pending.len();
        // Pending results may clear the member, although only settled ones can evict it.
        let pending_acks = self
            .pending
            .iter()
            .filter(|outcome| outcome.failed.is_none());
        let share = (self.answers + pending_acks.count()) as f64 / results.max(1) as f64;
        // The threshold lies a little below the midpoint between the lossy and the usual ack rate.
        let answers_well = results >= RESULTS_MIN && share > 0.45 * (lossy + usual);

        situation::note_if("one-relay-clears-a-member", || {
            !answers_well && self.panel.clears()
        });
        if answers_well || self.panel.clears() || now.since(self.began) >= LENGTH_MAX {
            return Finding::Cleared;
        }
        Finding::Open
    }

    /// Counts the results that have matured.
    fn settle(&mut self, now: Instant) {
        while let Some(&Outcome { at, failed, .. }) = self.pending.front() {
            if now.since(at) < MATURITY {
                break;
            }
            self.pending.pop_front();
            let Some(relay) = failed else {
                self.answers += 1;
                self.unbroken = 0;
                continue;
            };

            let near = |&&answer: &&Instant| answer.since(at).max(at.since(answer)) <= MATURITY;
            let nearby_acks = || self.answered.iter().filter(near);
            let is_between_acks = nearby_acks().any(|&answer| answer <= at)
                && nearby_acks().any(|&answer| answer >= at);

            situation::note_if("outage-during-a-loss-test", || {
                is_between_acks && self.unbroken >= RELAYS
            });
            // The failures of one outage are not independent. At most one full round of them, `RELAYS`, therefore
            // counts between two acks.
            if is_between_acks && self.unbroken < RELAYS {
                self.unbroken += 1;
                self.failures += 1;
                if !self.witnesses.contains(&relay) {
                    self.witnesses.push(relay);
                }
            }
        }

        // An ack is kept for as long as a pending failure could be near it, with a margin.
        let is_old = |&at: &Instant| now.since(at) > 3 * MATURITY;
        while self.answered.front().is_some_and(is_old) {
            self.answered.pop_front();
        }
    }

    /// The phi of so few acks from a member that is just not lossy, at the local miss rate `misses`.
    #[must_use]
    pub fn phi(&self, misses: f64) -> f64 {
        let results = self.answers + self.failures;
        binomial_phi(results, self.answers, lossy_ack_rate(misses))
    }

    /// Distinct relays whose failures counted.
    #[must_use]
    pub fn witnesses(&self) -> usize {
        self.witnesses.len()
    }
}

/// The ack rate below which a member is lossy, at the local miss rate `misses`.
fn lossy_ack_rate(misses: f64) -> f64 {
    LOSSY_SHARE.min(LOSSY_OF_USUAL * (1.0 - misses))
}

/// The probe results of a suspicion closed by an ack. Nacks take longer than acks, so most arrive
/// afterwards.
#[derive(Clone, Copy, Debug)]
pub struct ClosedSuspicion {
    at: Instant,
    answers: usize,
    nacks: usize,
    /// The sum of the miss rates reported in nacks.
    misses: f64,
}

impl ClosedSuspicion {
    /// Starts from the nacks so far, whose relays had the mean miss rate `misses`.
    #[must_use]
    pub fn new(now: Instant, nacks: usize, misses: f64) -> Self {
        ClosedSuspicion {
            at: now,
            answers: 1,
            nacks,
            misses: misses * nacks as f64,
        }
    }

    /// Whether no more replies are expected.
    #[must_use]
    pub fn is_over(&self, now: Instant) -> bool {
        now.since(self.at) > MATURITY
    }

    /// Records an ack.
    pub fn answered(&mut self) {
        self.answers += 1;
    }

    /// Records a nack.
    pub fn failed(&mut self, misses: f64) {
        self.nacks += 1;
        self.misses += misses;
    }

    /// Whether the member's ack rate lies far below the relays' usual one. The missed probe that opened the suspicion
    /// counts as one more result.
    #[must_use]
    pub fn is_anomalous(&self) -> bool {
        let results = 1 + self.nacks + self.answers;
        let usual = 1.0 - self.misses / self.nacks.max(1) as f64;
        self.nacks > 0 && binomial_phi(results, self.answers, usual) >= START_PHI
    }
}

/// -log10 of the probability of at most `answers` successes in `results` trials with success rate
/// `share`.
pub fn binomial_phi(results: usize, answers: usize, share: f64) -> f64 {
    // The logarithms below need a rate that is neither 0 nor 1.
    let share = share.clamp(1e-6, 1.0 - 1e-6);
    let (n, k) = (results as f64, answers as f64);

    // A result at or above the mean is no evidence of loss.
    if k >= n * share {
        return 0.0;
    }

    // This is the logarithm of the probability of exactly k successes.
    let ln_term = libm::lgamma(n + 1.0) - libm::lgamma(k + 1.0) - libm::lgamma(n - k + 1.0)
        + k * libm::log(share)
        + (n - k) * libm::log1p(-share);

    // Sum the terms for k, k - 1, ..., 0, relative to the first. Each is the previous one times k / (n - k + 1) * (1 -
    // share) / share, which is below 1, so nothing overflows.
    let mut sum = 1.0;
    let mut term = 1.0;
    for answers in (1..=answers).rev() {
        let answers = answers as f64;
        term *= answers / (n - answers + 1.0) * (1.0 - share) / share;
        sum += term;
    }
    -(ln_term + libm::log(sum)) / std::f64::consts::LN_10
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::Generation;

    const MS: Duration = Duration::from_millis(1);

    fn who(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    fn at(ms: u32) -> Instant {
        Instant::ORIGIN + ms * MS
    }

    fn test() -> LossTest {
        let target = Target {
            member: who(9),
            generation: Generation(1),
        };
        LossTest::new(target, Panel::default(), at(0))
    }

    /// Every 10 ms one result; every `answers`-th is an answer, until `end`.
    fn run(test: &mut LossTest, answers: u32, end: u32) -> Option<(u32, Finding)> {
        for step in 0..end / 10 {
            let now = 10 * step;
            if step % answers == 0 {
                test.answered(ProbeSeq(step), at(now));
            } else {
                test.failed(ProbeSeq(step), who(u64::from(step % 7)), at(now));
            }
            if now % 200 == 190 {
                let finding = test.judge(at(now), 0.02);
                if finding != Finding::Open {
                    return Some((now, finding));
                }
            }
        }
        None
    }

    #[test]
    fn an_outage_counts_as_one_round_but_scattered_failures_all_count() {
        let failures = 3 * RELAYS as u32;
        for (are_scattered, counted) in [(false, RELAYS), (true, 3 * RELAYS)] {
            let mut test = test();
            test.answered(ProbeSeq(0), at(0));
            for step in 1..=failures {
                test.failed(ProbeSeq(2 * step), who(1), at(2 * step));
                if are_scattered || step == failures {
                    test.answered(ProbeSeq(2 * step + 1), at(2 * step + 1));
                }
            }

            test.settle(at(2 * failures + 1) + MATURITY);
            assert_eq!(test.failures, counted);
        }
    }

    /// Exact values by summing the binomial distribution in rational numbers.
    #[test]
    fn phi_is_the_binomial_tail() {
        for (results, answers, share, expected) in [
            (10, 0, 0.5, 3.010_299_956_639_812),
            (10, 3, 0.5, 0.764_787_288_825_662_5),
            (5, 1, 0.98, 6.103_914_914_576_715),
            (200, 40, 0.42, 10.430_740_932_637_285),
            (10, 9, 0.5, 0.0),
        ] {
            let found = binomial_phi(results, answers, share);
            assert!(
                (found - expected).abs() < 1e-9,
                "{results} {answers}: {found}"
            );
        }
    }

    #[test]
    fn one_ack_in_five_is_lossy_and_four_are_not() {
        let (when, finding) = run(&mut test(), 5, 30_000).expect("it ends");
        assert_eq!(finding, Finding::Lossy);
        assert!(when < 6000, "{when} ms");
        let mut healthy = test();
        for step in 0..40 {
            if step % 5 == 4 {
                healthy.failed(ProbeSeq(step), who(1), at(10 * step));
            } else {
                healthy.answered(ProbeSeq(step), at(10 * step));
            }
        }
        assert_eq!(healthy.judge(at(400), 0.02), Finding::Cleared);
    }

    /// The member pauses for four seconds. All relays fail, and no failure counts.
    #[test]
    fn a_pause_is_not_loss() {
        let mut paused = test();
        paused.answered(ProbeSeq(0), at(0));
        for step in 1..400 {
            paused.failed(
                ProbeSeq(step),
                who(u64::from(step % 7)),
                at(100 + 10 * step),
            );
            assert_ne!(paused.judge(at(100 + 10 * step), 0.02), Finding::Lossy);
        }
        assert_eq!(paused.relays(at(4100), false), RELAYS_OF_SILENT);
        paused.answered(ProbeSeq(999), at(4200));
        let counted = paused.failures;
        // No failure has a nearby ack on both sides.
        assert_eq!(counted, 0);
        paused.judge(at(6000), 0.02);
        assert_eq!(paused.failures, 0);
    }

    /// Compares 80 % loss with 20 % loss.
    #[test]
    fn a_closed_suspicion_distinguishes_loss_from_chance() {
        let mut lossy = ClosedSuspicion::new(at(0), 0, 0.0);
        assert!(!lossy.is_anomalous(), "one lost question is none");
        lossy.failed(0.05);
        assert!(!lossy.is_anomalous());
        lossy.failed(0.05);
        assert!(lossy.is_anomalous());
        let mut unlucky = ClosedSuspicion::new(at(0), 1, 0.2);
        unlucky.failed(0.2);
        unlucky.answered();
        assert!(!unlucky.is_anomalous());
        assert!(!unlucky.is_over(at(1500)) && unlucky.is_over(at(1501)));
    }

    #[test]
    fn late_answers_are_answers() {
        let mut slow = test();
        slow.answered(ProbeSeq(99), at(0));
        for step in 0..20 {
            slow.failed(ProbeSeq(step), who(1), at(10 * step));
            slow.answered_late(ProbeSeq(step));
            slow.answered_late(ProbeSeq(step));
        }
        assert_eq!(slow.judge(at(200), 0.02), Finding::Cleared);
        slow.judge(at(2000), 0.02);
        assert_eq!((slow.answers, slow.failures, slow.phi(0.02)), (21, 0, 0.0));
    }

    #[test]
    fn failures_of_one_relay_alone_evict_nobody() {
        let mut test = test();
        for step in 0..2000 {
            if step % 10 == 0 {
                test.answered(ProbeSeq(step), at(10 * step));
            } else {
                test.failed(ProbeSeq(step), who(1), at(10 * step));
            }
            assert_ne!(test.judge(at(10 * step), 0.02), Finding::Lossy);
        }
    }
}
