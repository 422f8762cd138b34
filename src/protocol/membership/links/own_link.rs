//! Finds out whether this node's own link is faulty, and marks the node if so.
//!
//! A link is faulty if it fails a [link test](diagnosis), which [lost probes](probe_log) to two peers start, or if it
//! has repeated [`outages`]. The node then publishes a [`mark`] in its metadata, [`Attribute::LinkFault`]. Lookups
//! prefer the instances of other members, but no status changes. Loss that proves no fault is only [`report`]ed.
//!
//! Only the node itself can compare all its paths, so no other member sets or questions a mark. A link that
//! is bad enough for an [`eviction`](super::eviction) may not even carry the mark.
//!
//! A test takes 2 to 40 s, and an overloaded node starts none. A node is usually marked after 15 s at 50 % loss,
//! and after 30 s at 15 %. With `mark_faulty_link` off, it still tests its link and reports the fault.
//!
//! Stalls, suspends and one or two complete interruptions cause no mark. Neither does any fault of a node that has only
//! one peer on another host, or whose peers are all in one other tagged site.
//!
//! After a test that proves no fault, the node *rests* for 15 s to 4 minutes. The more the test has sent, the longer
//! the rest. With 30 % loss between two sites, members therefore send under 12 packets a second, averaged over a
//! minute.
//!
//! There is no mark if the loss affects only UDP, or if several members share it. An agent may list `packet-loss`
//! without a mark, also when its own link is healthy and most of its peers are lossy. The only host of a site can
//! mistake a lossy link between sites for its own.

mod diagnosis;
mod mark;
mod outages;
mod probe_log;
mod report;
mod rounds;

use std::time::Duration;

use rand::seq::SliceRandom;

use super::member_loss::ROUND;
use crate::member::{Attribute, LinkMark, MarkEffect, NameHash, Site};
use crate::protocol::config::Spreading;
use crate::protocol::context::{Context, Timer};
use crate::protocol::gossip::{Disseminator, Piggyback};
use crate::protocol::membership::status::suspicion::Suspicion;
use crate::protocol::metadata;
use crate::protocol::probe::{Probe, Prober};
use crate::protocol::stats::ProbeOutcome;
use crate::time::{Instant, doubled};
use crate::util::situation;
use crate::util::sorted::SortedSet;
use diagnosis::{Finding, LinkTest};
use mark::{Fault, Mark};
use outages::Outages;
use probe_log::{Fate, ProbeLog};

#[cfg(test)]
pub use probe_log::SAMPLES_MAX;

/// The maximum number of peers in a test. Each must be probed several times, so this bounds the test's cost.
const PEERS_MAX: usize = 24;
/// The probe periods for which a lost probe can start a test.
const LOSS_PERIODS: u32 = 60;
/// The share of probes that must time out before a test is worthwhile. The slight loss of an ordinary network rarely
/// reaches it.
const MISS_RATE_MIN: f64 = 0.07;
/// The rest after a test, per datagram that it has cost. It doubles with each test that proves no fault. Tests thus
/// average at most four datagrams a second, unless the longest rest cuts that short.
const REST_PER_DATAGRAM: Duration = Duration::from_millis(250);
const REST_MIN: Duration = Duration::from_secs(15);
const REST_MAX: Duration = Duration::from_secs(240);

/// The loss measurements, the running test and the fault mark of this node's network link.
#[derive(Clone, Debug, Default)]
pub struct Link {
    /// The effect of a mark on lookups. With `None`, a fault is only reported locally.
    pub(crate) marking: Option<MarkEffect>,
    probes: ProbeLog,
    outages: Outages,
    test: Option<LinkTest>,
    /// Losses before this time start no test, because they have already led to one or were due to congestion.
    explained_until: Instant,
    rests_until: Instant,
    /// The tests in a row that have proved no fault.
    negative_tests: u32,
    mark: Mark,
    /// The share of lost probes when the fault was last proved.
    proved_loss: f64,
}

impl Link {
    /// Drops all measurements. An existing mark stays until it expires.
    pub fn reset(&mut self) {
        self.probes = ProbeLog::default();
        self.outages = Outages::default();
        self.test = None;
    }

    /// Drops the measurements that affect only the report, and so must not affect the hash by which tests compare the
    /// states of nodes.
    pub fn clear_report(&mut self) {
        self.probes.forget_answers();
    }

    /// The share of lost probes, if the link is faulty or the loss affects most peers.
    pub fn loss(&self, cx: &Context) -> Option<f64> {
        let proved = self.mark.fault(cx.now).map(|_| self.proved_loss);
        proved.or_else(|| report::widespread_loss(cx, &self.probes))
    }

    /// Records that UDP has shown `member` to be running.
    pub fn on_heard(&mut self, cx: &Context, member: NameHash) {
        self.probes.on_heard(cx, member);
    }

    pub fn on_probe(&mut self, cx: &Context, probe: &Probe, outcome: ProbeOutcome) {
        self.probes.record(probe, outcome);
        if let Some(test) = &mut self.test {
            test.record(probe, outcome, cx.now);
        }
    }

    /// Records that a member which was asked to ping the subject of `suspicion` has not replied. Call this only if no
    /// member has replied since the suspicion began, so that this node's link may be down.
    pub fn on_silent_relay(&mut self, cx: &Context, suspicion: &Suspicion) {
        self.outages.on_silent_relay(cx, suspicion);
    }

    /// Records a reply from any member.
    pub fn on_contact(&mut self, cx: &Context) {
        self.outages.on_contact(cx);
    }

    /// Records that this node has refuted a claim that it is suspect or dead.
    pub fn on_refutation(&mut self, cx: &Context) {
        self.outages.on_refutation(cx.now);
    }

    /// Evaluates the outages, and starts a test if one is due. A node `may_test` unless it is isolated or evicted.
    pub fn on_period(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &Prober,
        may_test: bool,
    ) {
        // Outages prove a fault only if there are enough independent peers to compare with.
        if self.outages.has_recurred(cx) && !nearest_peers(cx, prober).is_empty() {
            situation::note("link-keeps-dropping-out");
            self.proved_loss = cx.loss.share();
            self.mark.set(Fault::Outages, cx.now);
        }

        // Congestion explains the losses, and would return if all members ran a test as soon as it ends.
        let is_congested = cx.backoff.factor() > 1;
        if is_congested {
            self.explained_until = cx.now + REST_MIN;
        }
        if may_test && self.is_test_due(cx, prober) {
            self.start_test(cx, prober);
        }
        self.publish(cx, gossip);
    }

    /// Whether a test should start. `Spreading::Infection` never runs one: that mode measures how updates spread on the
    /// regular probes, and extra probes would carry them too. One lossy peer is not enough, as the fault may be there.
    fn is_test_due(&self, cx: &Context, prober: &Prober) -> bool {
        self.test.is_none()
            && cx.now >= self.rests_until
            && cx.config.spreading != Spreading::Infection
            && !cx.health.is_overloaded()
            && cx.loss.share() >= MISS_RATE_MIN
            && !self.mark.is_fresh(cx.now)
            && self.lossy_peers(cx, prober, self.explained_until).len() >= 2
    }

    /// The peers to which a recent probe was lost `since` that time. Those whose UDP is known to be blocked are left
    /// out, because that explains their losses.
    fn lossy_peers(&self, cx: &Context, prober: &Prober, since: Instant) -> SortedSet<NameHash> {
        self.probes
            .settled(cx, LOSS_PERIODS)
            .filter(|sample| sample.fate == Fate::Lost && sample.sent_at >= since)
            .map(|sample| sample.target.member)
            .filter(|&member| !prober.is_udp_blocked(member))
            .collect()
    }

    fn start_test(&mut self, cx: &mut Context, prober: &Prober) {
        self.explained_until = cx.now;

        // After a long time without a test, the rests start at their shortest again.
        if cx.now.since(self.rests_until) > REST_MAX {
            self.negative_tests = 0;
        }

        // The first two peers become the witnesses, which the test asks to ping each other. Healthy peers come first,
        // then near ones, because a lossy link between sites then ends the test soonest. Among equals, those to which
        // probes were lost come first.
        let mut peers = nearest_peers(cx, prober);
        peers.shuffle(&mut cx.rngs.link);
        let own_site = cx.site_of(cx.local.hash);
        let rank = |&peer: &NameHash| {
            let distance = own_site.distance(cx.site_of(peer));
            (is_unfit_witness(cx, peer), distance)
        };
        let lossy = self.lossy_peers(cx, prober, Instant::ORIGIN);
        peers.sort_by_key(|peer| (rank(peer), !lossy.contains(peer)));

        // The second witness is swapped with the last peer of its rank, which is the least likely to be lossy. Suppose
        // that the loss is on a link between two sites. Two witnesses beyond that link would reach each other well, so
        // this node would seem to be at fault, which is costly to rule out. With one witness on each side, they report
        // that their own pings fail, and that ends the test.
        if let Some(second) = peers.get(1).map(rank) {
            let last_equal = peers.partition_point(|peer| rank(peer) <= second) - 1;
            peers.swap(1, last_equal);
        }

        if let Some((&witnesses, others)) = peers.split_first_chunk() {
            situation::note("link-is-tested");
            self.test = Some(LinkTest::new(witnesses, others.to_vec()));
            cx.timers.set(Timer::LinkTest, cx.now, ROUND);
        }
    }

    /// Runs the round of the test that was due at `deadline`.
    pub fn on_timer(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        deadline: Instant,
    ) {
        let Some(test) = &mut self.test else {
            return;
        };
        test.note_lateness(cx.now.since(deadline), cx.now);

        // Congestion loses packets too, and the test would add to it.
        let finding = match cx.backoff.factor() {
            1 => test.judge(cx.now),
            _ => Finding::Unproven,
        };
        let rest = REST_MIN.max(REST_PER_DATAGRAM * test.datagrams());
        match finding {
            Finding::Open(probes) => {
                test.run_round(cx, piggyback, prober, probes);
                return cx.timers.set(Timer::LinkTest, cx.now, ROUND);
            }
            Finding::Faulty { share } => {
                situation::note("link-is-lossy");
                self.proved_loss = share;
                self.negative_tests = 0;
                self.mark.set(Fault::Loss, cx.now);
                self.publish(cx, &mut piggyback.gossip);
            }
            Finding::Unproven => self.rest(cx.now, rest),
        }
        self.test = None;
    }

    fn rest(&mut self, now: Instant, shortest: Duration) {
        self.rests_until = now + doubled(shortest, self.negative_tests, REST_MAX);
        self.negative_tests = self.negative_tests.saturating_add(1);
    }

    fn publish(&self, cx: &mut Context, gossip: &mut Disseminator) {
        let marked = self.mark.fault(cx.now).map(Fault::word).zip(self.marking);
        let value = marked.map(|(fault, effect)| LinkMark { fault, effect }.value());
        // This fails only if the tags have left no room.
        let _ = metadata::update_attribute(cx, gossip, Attribute::LinkFault, value.as_deref());
    }
}

/// The peers against which the link can be judged, nearest first. There are none if a fault of one peer, or
/// of the link to one other site, would look the same.
fn nearest_peers(cx: &Context, prober: &Prober) -> Vec<NameHash> {
    // Packets to another agent on this host do not cross the link.
    let host_of = |member| cx.address_of(member).map(|address| address.ip());
    let own_host = host_of(cx.local.hash);
    let mut peers = cx.table.active().to_vec();
    peers.retain(|&peer| host_of(peer) != own_host && !prober.is_udp_blocked(peer));

    // With a single peer, its fault and this node's would look the same.
    let [first, _, ..] = peers[..] else {
        return Vec::new();
    };
    let own_site = cx.site_of(cx.local.hash);

    // If all peers are in one other site, the link to that site carries every probe.
    let is_in_site_of_first = |&peer: &NameHash| {
        let site = cx.site_of(peer);
        site.distance(cx.site_of(first)) < site.distance(own_site)
    };
    let has_site_tags = own_site != Site::default();
    if has_site_tags && peers.iter().all(is_in_site_of_first) {
        return Vec::new();
    }

    peers.sort_by_cached_key(|&peer| {
        let round_trip = cx
            .contact(peer)
            .and_then(|contact| contact.round_trip.mean());
        let distance = own_site.distance(cx.site_of(peer));
        (distance, round_trip.unwrap_or(Duration::MAX))
    });
    peers.truncate(PEERS_MAX);
    peers
}

/// Whether `peer` is likely to lose probes for reasons of its own.
fn is_unfit_witness(cx: &Context, peer: NameHash) -> bool {
    let metadata = cx.table.get(peer).and_then(|entry| entry.shown_metadata());
    let is_marked = metadata.is_some_and(|metadata| metadata.has_faulty_link());
    is_marked || cx.is_suspect(peer) || cx.is_restarting(peer)
}
