//! Tells operators that this node loses packets to most of its peers.
//!
//! The report only counts the regular probes, and so cannot tell a faulty link from lossy peers. It never
//! [marks](super::mark) the link as faulty. It covers what a [link test](super::diagnosis) leaves unproven: loss
//! everywhere, a link that two agents share, and loss too heavy for a test.
//!
//! The [loss](super::probe_log) must last, and affect most peers, including those of the node's own site.

use std::collections::{BTreeMap, BTreeSet};

use super::probe_log::{Fate, ProbeLog, Sample};
use crate::member::{NameHash, Site};
use crate::protocol::context::Context;
use crate::time::{Instant, nanos};

/// The probe periods for which a sample counts.
const WINDOW_PERIODS: u32 = 120;
/// The number of different probe periods that must each have a loss. The losses to each lossy peer must also span this
/// many periods. A single interruption, whose last few misses count as losses, meets neither condition.
const LASTING_PERIODS: u32 = 12;
/// The share of lost probes from which a path is lossy. It equals the share at which a link test proves a fault.
const LOSSY_SHARE: f64 = 0.1;
/// The probes from which a peer counts as measured.
const PROBES_MIN: usize = 4;
/// The minimum number of lossy paths. One alone does not show which end is at fault.
const LOSSY_PEERS_MIN: usize = 2;
/// The majority is taken of at least this many peers, if the cluster has them. Otherwise the first two peers to be
/// measured could pass for most of a large cluster.
const PEERS_ASSUMED: usize = 4;

/// The share of lost probes, if the loss lasts and affects most peers.
pub(super) fn widespread_loss(cx: &Context, log: &ProbeLog) -> Option<f64> {
    let own_site = cx.site_of(cx.local.hash);
    let mut all = Tally::default();
    // These are the probes within this node's site, or all probes if it has no site tags.
    let mut nearby = Tally::default();
    let mut peers = BTreeMap::<NameHash, Tally>::new();
    for sample in log.settled(cx, WINDOW_PERIODS) {
        let member = sample.target.member;
        all.add(sample);
        peers.entry(member).or_default().add(sample);
        if own_site == Site::default() || cx.site_of(member) == own_site {
            nearby.add(sample);
        }
    }

    // A peer with few probes is left out, unless those already show loss.
    peers.retain(|_, tally| tally.sent >= PROBES_MIN || tally.is_lossy(cx));
    let measured = peers.len().max(cx.table.active().len().min(PEERS_ASSUMED));
    let lossy = peers.values().filter(|tally| tally.is_lossy(cx)).count();
    let affects_most = lossy >= LOSSY_PEERS_MIN && 2 * lossy > measured;
    let is_lossy = affects_most && all.is_lasting(cx) && nearby.is_lossy(cx);
    is_lossy.then(|| all.share())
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

    /// Whether the losses fall into enough different probe periods.
    fn is_lasting(&self, cx: &Context) -> bool {
        let period_of = |at: &Instant| at.as_nanos() / nanos(cx.config.probe_period);
        BTreeSet::from_iter(self.lost.iter().map(period_of)).len() >= LASTING_PERIODS as usize
    }

    /// Whether the share of losses is high, and they are spread over enough time.
    fn is_lossy(&self, cx: &Context) -> bool {
        let [first, .., last] = self.lost[..] else {
            return false;
        };
        self.share() >= LOSSY_SHARE && last.since(first) >= LASTING_PERIODS * cx.config.probe_period
    }
}
