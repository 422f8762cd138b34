//! Evicts members with heavy packet loss, and quarantines this node when it is evicted.
//!
//! An *eviction* is a death that also raises the member's count of *strikes*, so that no ordinary refutation undoes it.
//! It follows a [loss test](member_loss). The evicted member waits out a [quarantine](super::quarantine), and returns
//! once its probes are answered.
//!
//! The test pings the member through a *panel* of other members, the *relays*. Each replies with an ack or, if it gets
//! no answer, a *nack*. An eviction needs three relays that report failures, and one peer that reaches the member
//! reliably prevents it. Two agents on one bad host can therefore protect each other.
//!
//! A test thus keeps two counts. The pooled results show whether the member is lossy, and the panel's score for each
//! relay shows whether that relay reaches it reliably. This node's own pings count only for the panel.

use rand::seq::IndexedRandom;

use super::member_loss;
use super::member_loss::{ClosedSuspicion, Finding, LossTest, RELAY_MISSES_MAX, WITNESSES};
use super::panel::{Panel, neighbours};
use super::quarantine::{Quarantine, Step};
use crate::member::{NameHash, Status, StatusClaim};
use crate::protocol::context::{Context, Punctuality, RunState, Timer};
use crate::protocol::gossip::{Disseminator, Form, Piggyback};
use crate::protocol::interface::effects::Evidence;
use crate::protocol::membership::Membership;
use crate::protocol::membership::explanation::ledger;
use crate::protocol::membership::status::updates::set_own_claim;
use crate::protocol::probe::{Priority, Probe, Prober, Purpose};
use crate::protocol::stats::ProbeOutcome;
use crate::time::Instant;
use crate::util::situation;
use crate::wire::{Nack, RelayedAck};

/// The maximum number of concurrent loss tests. A skipped one starts at its next trigger. The limit is low, because
/// each test sends dozens of probes per round.
const LOSS_TESTS_MAX: usize = 4;
/// The rule by which a lossy member is declared dead.
pub const RULE: &str = ledger::DEGRADED;

impl Membership {
    /// Keeps the statistics of a suspicion that an ack has closed, and starts a loss test if they show too many misses.
    pub(in crate::protocol::membership) fn record_closed(
        &mut self,
        cx: &mut Context,
        prober: &Prober,
        member: NameHash,
        closed: ClosedSuspicion,
    ) {
        let now = cx.now;
        self.recently_closed.retain(|_, held| !held.is_over(now));
        self.recently_closed.insert(member, closed);
        self.test_if_anomalous(cx, prober, member);
    }

    fn test_if_anomalous(&mut self, cx: &mut Context, prober: &Prober, member: NameHash) {
        let closed = self.recently_closed.get(&member);
        if closed.is_some_and(ClosedSuspicion::is_anomalous) {
            self.start_loss_test(cx, prober, member);
        }
    }

    /// The recently closed suspicion of `member`, unless a new one is open.
    fn closed_suspicion(&mut self, cx: &Context, member: NameHash) -> Option<&mut ClosedSuspicion> {
        let now = cx.now;
        let closed = self.recently_closed.get_mut(&member)?;
        (!closed.is_over(now) && !self.suspicions.contains_key(&member)).then_some(closed)
    }

    /// Starts measuring the packet loss of `member`.
    pub(in crate::protocol::membership) fn start_loss_test(
        &mut self,
        cx: &mut Context,
        prober: &Prober,
        member: NameHash,
    ) {
        if self.loss_tests.len() >= LOSS_TESTS_MAX || self.loss_tests.contains_key(&member) {
            return;
        }
        let Some(target) = cx.target(member) else {
            return;
        };

        // The test is meaningless with high local loss, too few relays or blocked UDP. The active members include the
        // tested one, which cannot be its own witness.
        let proves_nothing = cx.loss.share() >= RELAY_MISSES_MAX
            || cx.table.active().len() <= WITNESSES
            || prober.is_udp_blocked(member);
        if proves_nothing || !cx.table.is_active(member) {
            return;
        }

        let neighbours = neighbours(cx, &self.deferred, member);
        let Some(panel) = Panel::choose(cx, member, &neighbours) else {
            return;
        };

        self.loss_tests
            .insert(member, LossTest::new(target, panel, cx.now));
        cx.timers
            .set(Timer::LossTest(member), cx.now, member_loss::ROUND);
    }

    /// Cancels the loss test of `member`.
    pub(in crate::protocol::membership) fn drop_loss_test(
        &mut self,
        cx: &mut Context,
        member: NameHash,
    ) {
        if self.loss_tests.remove(&member).is_some() {
            cx.timers.cancel(Timer::LossTest(member));
        }
    }

    /// Counts a nack towards the loss test of `member`. Without a test, it counts towards a suspicion that has just
    /// closed, and may start one.
    pub(in crate::protocol::membership) fn sample_nack(
        &mut self,
        cx: &mut Context,
        prober: &Prober,
        member: NameHash,
        nack: &Nack,
    ) {
        let misses = nack.miss_rate.share();
        if let Some(test) = self.loss_tests.get_mut(&member) {
            // A member that answers nobody may only be paused, so a nack then says nothing about the path of the relay.
            if test.is_answering(cx.now) {
                test.panel.on_nack(nack.sender.member);
            }

            // A relay that loses many packets itself says little about the member.
            if misses < RELAY_MISSES_MAX {
                test.failed(nack.seq, nack.sender.member, cx.now);
            }
        } else if let Some(closed) = self.closed_suspicion(cx, member) {
            closed.failed(misses);
            self.test_if_anomalous(cx, prober, member);
        }
    }

    /// Counts a relayed ack towards the loss test of `member`. It is `late` if a nack came first.
    pub fn sample_indirect_ack(
        &mut self,
        cx: &Context,
        member: NameHash,
        ack: &RelayedAck,
        late: bool,
    ) {
        if let Some(test) = self.loss_tests.get_mut(&member) {
            test.panel.on_ack(ack.sender.member, late);
            if late {
                test.answered_late(ack.seq);
            } else {
                test.answered(ack.seq, cx.now);
            }
        } else if let Some(closed) = self.closed_suspicion(cx, member) {
            closed.answered();
        }
    }

    /// Counts this node's own `probe` towards the loss test of its target.
    pub fn sample_direct_probe(&mut self, cx: &Context, probe: &Probe, outcome: ProbeOutcome) {
        if probe.purpose != Purpose::LossTest {
            return;
        }
        let Some(test) = self.loss_tests.get_mut(&probe.target.member) else {
            return;
        };
        match outcome {
            ProbeOutcome::Acked => {
                let late = false;
                test.panel.on_ack(cx.local.hash, late);
            }
            ProbeOutcome::Missed => test.panel.on_nack(cx.local.hash),
            _ => {}
        }
    }

    /// Runs the next round of a loss test.
    pub fn on_loss_test_timer(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
        punctuality: Punctuality,
    ) {
        // Blocked UDP explains the loss, and the member is reachable over TCP.
        if prober.is_udp_blocked(member) {
            self.drop_loss_test(cx, member);
            return;
        }

        let now = cx.now;
        let misses = cx.loss.share();
        let Some(test) = self.loss_tests.get_mut(&member) else {
            return;
        };

        // This node has stalled, so the recent results may reflect its own delay.
        if punctuality == Punctuality::Late {
            test.excuse();
        }

        // A silent member needs no further probes if an open suspicion is already sending some.
        let relay_count = test.relays(now, self.suspicions.contains_key(&member));
        match test.judge(now, misses) {
            Finding::Open => {
                // Once the pooled results suffice for an eviction, only relays that may still prevent it are asked.
                let round = test.panel.round(test.seems_lossy(misses));
                let priority = Priority::Auxiliary;
                for relay in round.into_iter().take(relay_count) {
                    if relay == cx.local.hash {
                        prober.ping(cx, piggyback, member, Purpose::LossTest);
                    } else if !prober.ping_through(cx, piggyback, relay, member, priority) {
                        // No request was sent, as when the probe budget is used up.
                        break;
                    }
                    test.panel.on_request(relay);
                }
                cx.timers
                    .set(Timer::LossTest(member), now, member_loss::ROUND);
            }
            Finding::Cleared => self.drop_loss_test(cx, member),
            // Members in maintenance are not evicted.
            Finding::Lossy if cx.in_maintenance(member) => self.drop_loss_test(cx, member),
            // A member of the same zone or region has appeared since the test began. It may show that only the link
            // between sites is lossy, so the decision is left to the next test, which asks it.
            Finding::Lossy
                if !test.panel.has_neighbours()
                    && !neighbours(cx, &self.deferred, member).is_empty() =>
            {
                self.drop_loss_test(cx, member);
            }
            Finding::Lossy => self.evict(cx, piggyback, prober, member),
        }
    }

    fn evict(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        let misses = cx.loss.share();
        let (Some(entry), Some(test)) = (cx.table.get(member), self.loss_tests.get(&member)) else {
            return;
        };
        let held = entry.record.claim;
        // The member has restarted since the test began.
        if (member, held.generation) != (test.target.member, test.target.generation) {
            self.drop_loss_test(cx, member);
            return;
        }

        let evidence = Evidence {
            phi: test.phi(misses),
            witnesses: test.witnesses(),
            ..Evidence::new(RULE, self.silence_of(cx, member))
        };
        let claim = StatusClaim {
            strikes: held.strikes.saturating_add(1),
            status: Status::Dead,
            ..held
        };

        cx.stats.evictions += 1;
        let gossip = &mut piggyback.gossip;
        self.declare_claim(cx, gossip, prober, member, claim, evidence);

        // The member is still running, and must learn of its eviction to enter the quarantine.
        piggyback.send_status(cx, member);
    }

    /// Accepts an eviction of this node.
    pub(in crate::protocol::membership) fn enter_quarantine(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        claim: StatusClaim,
    ) {
        self.quarantine = Some(Quarantine::new(claim.strikes, cx.now));

        // This node's own packet loss explains the probes that it has missed.
        self.suspicions.clear();
        self.publish_own_claim(cx, gossip, claim);
    }

    /// Tests, after the quarantine, whether this node has recovered. Runs once per period.
    pub fn step_quarantine(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
    ) {
        let Some(quarantine) = &mut self.quarantine else {
            return;
        };
        match quarantine.step(cx.now) {
            Step::Wait => {}
            Step::Ask(probes) => {
                let asked = recovery_targets(cx, probes);
                quarantine.asked(asked.len(), cx.now);
                for member in asked {
                    prober.ping(cx, piggyback, member, Purpose::Recovery);
                }
            }
            Step::Return => return self.leave_quarantine(cx, &mut piggyback.gossip),
        }
        self.check_contact_in_quarantine(cx);
    }

    /// Counts an ack towards the recovery test.
    pub fn on_recovery_ack(&mut self) {
        if let Some(quarantine) = &mut self.quarantine {
            quarantine.answered();
        }
    }

    fn leave_quarantine(&mut self, cx: &mut Context, gossip: &mut Disseminator) {
        self.quarantine = None;
        let own = cx.own_claim();
        let back = StatusClaim {
            incarnation: own.incarnation.past(),
            status: Status::Alive,
            ..own
        };
        cx.stats.refutations += 1;
        self.publish_own_claim(cx, gossip, back);
    }

    /// Drops the quarantine, because the evicted generation has ended.
    pub fn cancel_quarantine(&mut self) {
        self.quarantine = None;
    }

    /// Sets the state of this node and reports the change.
    fn publish_own_claim(&self, cx: &mut Context, gossip: &mut Disseminator, claim: StatusClaim) {
        if let Some(change) = set_own_claim(cx, gossip, claim, Form::Status) {
            let silence = cx.now.since(self.contact_at);
            let evidence = Evidence::new(RULE, silence);
            cx.emit_change(cx.local.hash, &change, Some(evidence));
        }
    }

    /// The end of this node's quarantine, if it is in one.
    pub fn quarantine_ends(&self) -> Option<Instant> {
        let quarantine = self.quarantine.as_ref()?;
        Some(quarantine.ends())
    }

    /// Whether this node is evicted and has not returned.
    pub(in crate::protocol::membership) fn is_evicted(&self, cx: &Context) -> bool {
        cx.run_state == RunState::Ready && self.quarantine.is_some()
    }
}

/// The targets of up to `count` recovery probes. An evicted node declares no deaths, so its active
/// members may all be gone. If another evicted member was the last to answer, it serves instead.
fn recovery_targets(cx: &mut Context, count: usize) -> Vec<NameHash> {
    let last_to_answer = cx
        .contacts
        .iter()
        .max_by_key(|(_, contact)| contact.answered_at);
    match last_to_answer {
        Some((member, _)) if was_evicted(cx, member) => {
            situation::note("evicted-members-test-each-other");
            vec![member; count]
        }
        _ => {
            let drawn = cx.table.active().sample(&mut cx.rngs.relays, count);
            drawn.copied().collect()
        }
    }
}

/// Whether `member` is dead and has been evicted before. If it answers, it is in quarantine.
pub fn was_evicted(cx: &Context, member: NameHash) -> bool {
    let held = cx.table.get(member).map(|entry| entry.record.claim);
    held.is_some_and(|held| held.status == Status::Dead && held.strikes > 0)
}
