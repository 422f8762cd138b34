//! Failure detection and the status of members.
//!
//! # The detector's rule
//!
//! A missed probe opens a suspicion. This node then asks other members, the *relays*, to ping the member too. Each
//! replies with an ack or, if it gets no answer, a *nack*. This node and its relays are the *observers*. The *phi* of
//! the suspicion is -log10 of the probability that packet loss alone would make a running member so silent:
//!
//! ```text
//! phi = sum of -log10(miss rate) over this node's missed pings and the witnesses' nacks + heartbeat phi
//!
//! suspect:  phi >= phi_suspect,      2 witnesses,  and the allowance has passed
//! dead:     phi >= death threshold,  3 witnesses,  and phi_late has accrued after the pause tolerance
//! ```
//!
//! | Term | Meaning | Computed in |
//! |---|---|---|
//! | miss rate | The share of an observer's probes that time out. One miss adds at most 2 | [`miss_phi`](super::context::miss_phi) |
//! | sum | Each observer adds a limited amount, at a limited pace | [`suspicion`] |
//! | witness | A relay that this node reaches, and that gets no ack either. Fewer suffice if fewer are reachable | [`suspicion`] |
//! | heartbeat phi | The phi of the member's missing heartbeats, less the other members' median, and at most 2. It counts only for a death, among 3 to 20 members | [`heartbeat_phi`](super::common::heartbeat_phi), [`probe_rounds`] |
//! | allowance | The silence that one of the member's usual stalls could explain | [`allowance`] |
//! | pause tolerance | The time for which the member may merely be paused. It starts when phi and the witnesses suffice for `suspect`. False deaths extend it | [`probe_rounds`], [`flaps`] |
//! | late phi | The phi that accrues after the pause tolerance. It includes the heartbeat phi, and has no limit per observer | [`suspicion`] |
//! | death threshold | `phi_dead`, or more where the cluster would expect over one false death a year | [`detector`] |
//!
//! [`probe_rounds`] sends the probes, [`Suspicion::verdict`] compares the evidence with the thresholds, and
//! [`detector`] pushes the verdicts to all members. `phi_suspect`, `phi_dead` and `phi_late` are settings.
//!
//! Three rules keep an observer's own problems from counting against the member:
//!
//! - A local miss counts only after another member has replied, which shows that the local link works. A reply that
//!   follows the timeout validates only the latest miss, and only within a second of its ping, so that the end of a
//!   local outage does not turn all its misses into evidence. In a cluster of two, a miss counts at once.
//! - For a while after a local stall, a node's miss rate is at least 0.5, both for its own pings and in its nacks. Each
//!   miss then adds at most 0.3.
//! - In the late window, which follows the pause tolerance, the miss rate is at least the share of silent relays: those
//!   that sent neither an ack nor a nack. This needs six results from relays, and does not apply to a cluster of two.
//!
//! A cluster of two needs no witnesses, and a late phi of only 0.7. The same applies to a node without relays, if it
//! knows that the member has stopped or if evicted members answer it.
//!
//! # Around the rule
//!
//! Any fresh ack closes the suspicion, but only the member itself can refute a gossiped status, by raising its
//! incarnation ([`updates`]). A closed *watch*, which is an idle TCP connection to the member, opens a suspicion too
//! ([`exits`]). A member that announces a restart gets a grace period ([`restarts`]). Where a firewall blocks UDP, the
//! evidence comes from [`tcp_witnesses`].
//!
//! A node that reaches nobody keeps its verdicts to itself ([`isolation`]). Verdicts from across a
//! healing [`partition`] or from another site are delayed so that they can be refuted.
//!
//! # Modules
//!
//! | Module | Job |
//! |---|---|
//! | [`status`] | Decides a status, by the rule above and from gossip |
//! | [`links`] | Evicts members with heavy packet loss, and judges this node's own link |
//! | [`explanation`] | Records evidence to explain a verdict, and never influences one |
//!
//! [`allowance`]: status::allowance
//! [`detector`]: status::detector
//! [`exits`]: status::exits
//! [`flaps`]: status::flaps
//! [`isolation`]: status::isolation
//! [`partition`]: status::partition
//! [`probe_rounds`]: status::probe_rounds
//! [`restarts`]: status::restarts
//! [`suspicion`]: status::suspicion
//! [`tcp_witnesses`]: status::tcp_witnesses
//! [`updates`]: status::updates

mod explanation;
mod links;
mod status;
#[cfg(test)]
mod tests;

use super::context::Context;
use super::gossip::{Disseminator, Piggyback};
use super::probe::Prober;
use crate::member::NameHash;
use crate::time::Instant;
use crate::util::sorted::SortedMap;
use explanation::ledger::Ledgers;
use links::member_loss::{ClosedSuspicion, LossTest};
use links::own_link::Link;
use links::quarantine::Quarantine;
use links::unprobed::Unprobed;
use status::deferred::DeferredVerdicts;
use status::exits::Exits;
use status::flaps::FlapHistory;
use status::suspicion::Suspicion;

pub use explanation::origins::{decision, receive_origins};
pub use status::partition::{answer_accuser, invite_refutation};
pub use status::updates::{Source, set_own_claim};

// For the test of the table in `limits`.
#[cfg(test)]
pub use {
    explanation::ledger::LEDGERS_MAX, explanation::ledger::traffic::TRAFFIC_MAX,
    links::own_link::SAMPLES_MAX, status::deferred::KEPT_MAX,
    status::detector::MAINTENANCE_SUSPICIONS_MAX, status::detector::SUSPICIONS_MAX,
};

/// Decides the status of members from probe results and gossip.
#[derive(Clone, Debug)]
pub struct Membership {
    suspicions: SortedMap<NameHash, Suspicion>,
    /// Suspicions closed a moment ago, whose late replies may still start a loss test.
    recently_closed: SortedMap<NameHash, ClosedSuspicion>,
    /// The running measurements of members that may lose enough packets to be evicted.
    loss_tests: SortedMap<NameHash, LossTest>,
    exits: Exits,
    /// The recent false deaths, which extend a member's pause tolerance.
    flaps: FlapHistory,
    /// Set while this node itself is evicted.
    quarantine: Option<Quarantine>,
    /// The time of the latest reply from any member.
    contact_at: Instant,
    isolated: bool,
    /// The time at which each member was declared dead during isolation.
    isolated_verdicts: SortedMap<NameHash, Instant>,
    /// The received verdicts whose subjects first get time to refute them.
    deferred: DeferredVerdicts,
    /// The members whose death the current message dates later than this node does. Its sender gets a correction.
    misdated: Vec<NameHash>,
    /// The time at which a peer that still lists a forgotten member was last corrected. It limits the rate of those
    /// replies.
    tombstone_sent_at: Instant,
    /// The time at which two differing copies of a member's metadata were last sent to that member.
    conflict_sent_at: Instant,
    /// The recorded evidence, for explanations.
    ledgers: Ledgers,
    /// The measurements of this node's own network link.
    link: Link,
    /// Tracks whether any probe reaches this node's advertised address.
    unprobed: Unprobed,
}

impl Membership {
    /// Creates the state of a node that suspects nobody.
    pub fn new(cx: &Context) -> Self {
        Membership {
            suspicions: SortedMap::new(),
            recently_closed: SortedMap::new(),
            loss_tests: SortedMap::new(),
            exits: Exits::default(),
            flaps: FlapHistory::default(),
            quarantine: None,
            contact_at: Instant::ORIGIN,
            isolated: false,
            isolated_verdicts: SortedMap::new(),
            deferred: DeferredVerdicts::new(cx.local.hash),
            misdated: Vec::new(),
            tombstone_sent_at: Instant::ORIGIN,
            conflict_sent_at: Instant::ORIGIN,
            ledgers: Ledgers::default(),
            link: Link::default(),
            unprobed: Unprobed::default(),
        }
    }

    /// Ends isolation and drops all suspicions, loss tests and deferred verdicts.
    pub fn reset(&mut self, cx: &mut Context) {
        self.end_isolation(cx);
        self.contact_at = cx.now;
        self.suspicions.clear();
        self.loss_tests.clear();
        self.recently_closed.clear();
        self.link.reset();
        self.deferred = DeferredVerdicts::new(cx.local.hash);
    }

    /// Whether this node has lost contact with all members.
    pub fn is_isolated(&self) -> bool {
        self.isolated
    }

    /// The time of the first missed probe, if this node has an open suspicion of `member`.
    pub fn suspicion_start(&self, member: NameHash) -> Option<Instant> {
        Some(self.suspicions.get(&member)?.began)
    }

    /// The time of the latest reply from any member.
    pub fn last_contact(&self) -> Instant {
        self.contact_at
    }

    /// The share of recent probes that were lost, if this node's own host is the likely cause.
    pub fn host_loss(&self, cx: &Context) -> Option<f64> {
        self.link.loss(cx)
    }

    /// Records that UDP has shown `member` to be running, directly or through a relay.
    pub fn note_udp_from(&mut self, cx: &Context, prober: &Prober, member: NameHash) {
        // A firewall may block only one direction or one path, and its misses are no packet loss.
        if !prober.is_udp_blocked(member) {
            self.link.on_heard(cx, member);
        }
    }

    /// Makes this node publish a fault of its link.
    pub(crate) fn enable_link_marks(&mut self, effect: crate::member::MarkEffect) {
        self.link.marking = Some(effect);
    }

    /// Runs the round of the link test that was due at `deadline`.
    pub fn on_link_test_timer(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        deadline: Instant,
    ) {
        self.link.on_timer(cx, piggyback, prober, deadline);
    }

    /// Records that a ping has reached this node's advertised address.
    pub fn note_ping(&mut self, cx: &Context) {
        self.unprobed.on_ping(cx.now);
    }

    /// Records that this node has published an at-least-once event.
    pub fn note_event(&mut self, cx: &Context, needs_fetch: bool) {
        self.unprobed.on_event(cx.now, needs_fetch);
    }

    /// Reviews and publishes this node's own connectivity. Runs once per period.
    pub fn review_connectivity(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &Prober,
    ) {
        self.unprobed.publish(cx, gossip);

        let may_test = !self.isolated && !self.is_evicted(cx);
        self.link.on_period(cx, gossip, prober, may_test);
    }

    /// Whether this node has stopped refuting verdicts, because no probe reaches it.
    pub fn withholds_refutations(&self, cx: &Context) -> bool {
        self.unprobed.is_withholding(cx)
    }

    /// The number of open suspicions.
    pub fn suspicion_count(&self) -> usize {
        self.suspicions.len()
    }

    /// The number of deferred verdicts.
    pub fn deferred_count(&self) -> usize {
        self.deferred.len()
    }
}
