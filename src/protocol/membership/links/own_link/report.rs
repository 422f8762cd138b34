//! Tells operators that this node loses packets to most of its peers.
//!
//! The report sends nothing, and so cannot tell a faulty link from lossy peers. It never leads to a mark. It covers
//! what a test leaves unproven: loss everywhere, a link that two agents share, and loss too heavy for a test.
//!
//! A scheduled probe counts as lost if its ack never arrives, although UDP soon shows that the member runs.
//! A failed or firewalled member shows nothing, and a stalled one answers all probes late. The loss must last, and
//! affect most peers, including those of the node's own site.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::member::{NameHash, Site};
use crate::protocol::context::Context;
use crate::protocol::probe::{Probe, Purpose};
use crate::protocol::stats::ProbeOutcome;
use crate::time::{Instant, nanos};
use crate::wire::Target;

/// The probe periods for which a sample counts.
const WINDOW_PERIODS: u32 = 120;
/// The number of probes kept, which the schedule sends in about that time.
pub const SAMPLES_MAX: usize = 136;
/// The probe periods within which a member must be heard for a miss to count as a loss.
const PROOF_PERIODS: u32 = 5;
/// The probe periods that must have a loss, and that the losses of each lossy path must span. The end of
/// one cut reaches neither.
const LASTING_PERIODS: u32 = 12;
/// The share of lost probes from which a path is lossy.
const LOSSY_SHARE: f64 = 0.1;
/// The probes from which a peer counts as measured.
const PROBES_MIN: usize = 4;
/// The minimum number of lossy paths. One alone does not show which end is at fault.
const LOSSY_PEERS_MIN: usize = 2;
/// The peers of which most must be lossy even if fewer are measured, provided that they exist.
const PEERS_ASSUMED: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fate {
    Answered,
    /// The member may have failed.
    Missed,
    Lost,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    target: Target,
    sent_at: Instant,
    fate: Fate,
}

/// The outcomes of the latest scheduled probes, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct LossReport(VecDeque<Sample>);

impl LossReport {
    /// Records the outcome of a probe. A late ack amends its miss.
    pub fn record(&mut self, probe: &Probe, outcome: ProbeOutcome) {
        match outcome {
            _ if probe.purpose != Purpose::Scheduled => {}
            ProbeOutcome::Acked => self.push(probe, Fate::Answered),
            ProbeOutcome::Missed => self.push(probe, Fate::Missed),
            ProbeOutcome::Late => {
                let samples = self.0.iter_mut();
                samples
                    .filter(|sample| {
                        sample.target == probe.target && sample.sent_at == probe.sent_at
                    })
                    .for_each(|sample| sample.fate = Fate::Answered);
            }
            _ => {}
        }
    }

    fn push(&mut self, probe: &Probe, fate: Fate) {
        if self.0.len() == SAMPLES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Sample {
            target: probe.target,
            sent_at: probe.sent_at,
            fate,
        });
    }

    /// Counts the recent misses of `member` as lost, because it is running.
    pub fn on_heard(&mut self, cx: &Context, member: NameHash) {
        let since = cx.now.before(PROOF_PERIODS * cx.config.probe_period);
        let latest_first = self.0.iter_mut().rev();
        for sample in latest_first.take_while(|sample| sample.sent_at >= since) {
            if sample.fate == Fate::Missed && cx.target(member) == Some(sample.target) {
                sample.fate = Fate::Lost;
            }
        }
    }

    /// The share of lost probes, if the loss lasts and affects most peers.
    pub fn share(&self, cx: &Context) -> Option<f64> {
        let since = cx.now.before(WINDOW_PERIODS * cx.config.probe_period);
        let counts = |sample: &&Sample| sample.fate != Fate::Missed && sample.sent_at >= since;

        let own_site = cx.site_of(cx.local.hash);
        let mut all = Tally::default();
        let mut nearby = Tally::default();
        let mut peers = BTreeMap::<NameHash, Tally>::new();
        for sample in self.0.iter().filter(counts) {
            let member = sample.target.member;
            all.add(sample);
            peers.entry(member).or_default().add(sample);
            if own_site == Site::default() || cx.site_of(member) == own_site {
                nearby.add(sample);
            }
        }

        peers.retain(|_, tally| tally.sent >= PROBES_MIN || tally.is_lossy(cx));
        let measured = peers.len().max(cx.table.active().len().min(PEERS_ASSUMED));
        let lossy = peers.values().filter(|tally| tally.is_lossy(cx)).count();
        let affects_most = lossy >= LOSSY_PEERS_MIN && 2 * lossy > measured;
        let is_lossy = affects_most && all.is_lasting(cx) && nearby.is_lossy(cx);
        is_lossy.then(|| all.share())
    }
}

/// The probes of one or more peers.
#[derive(Default)]
struct Tally {
    sent: usize,
    /// The send times of the lost probes.
    lost: Vec<Instant>,
}

impl Tally {
    fn add(&mut self, sample: &Sample) {
        self.sent += 1;
        if sample.fate == Fate::Lost {
            self.lost.push(sample.sent_at);
        }
    }

    fn share(&self) -> f64 {
        self.lost.len() as f64 / self.sent as f64
    }

    fn is_lasting(&self, cx: &Context) -> bool {
        let period_of = |at: &Instant| at.as_nanos() / nanos(cx.config.probe_period);
        BTreeSet::from_iter(self.lost.iter().map(period_of)).len() >= LASTING_PERIODS as usize
    }

    fn is_lossy(&self, cx: &Context) -> bool {
        let [first, .., last] = self.lost[..] else {
            return false;
        };
        self.share() >= LOSSY_SHARE && last.since(first) >= LASTING_PERIODS * cx.config.probe_period
    }
}
