//! Takes a suspicion from the first missed probe to a verdict, or closes it.
//! The [`membership`](crate::protocol::membership) module states the rule.
//!
//! A *suspicion* is this node's own evidence against a silent member. Its *phi* is -log10 of the probability that
//! packet loss explains the silence. A *relay* pings the member for this node, and becomes a *witness* by reporting
//! with a *nack* that it got no ack either. Once phi rules out loss, the member is announced as suspect, after an
//! *allowance* for its usual stalls. It is declared dead if it is still silent after the longer *pause tolerance*.
//!
//! An announced suspicion costs every member five to eight datagrams, and its refutation about ten.

use std::time::Duration;

use rand::RngExt;

use super::deferred::Absence;
use super::probe_rounds::{STREAM_STAGE, round_interval};
use super::suspicion::{Conditions, Suspicion, Verdict};
use crate::member::{NameHash, Status};
use crate::protocol::config::{Schedule, Spreading};
use crate::protocol::context::{Context, Timer};
use crate::protocol::gossip::{Disseminator, Piggyback};
use crate::protocol::membership::Membership;
use crate::protocol::membership::links::eviction::was_evicted;
use crate::protocol::membership::links::member_loss::ClosedSuspicion;
use crate::protocol::probe::{Priority, Probe, Prober, Purpose, RINGS};
use crate::protocol::stats::{ProbeOutcome, Queue, SuspicionOutcome};
use crate::protocol::{context, probe};
use crate::time::Instant;
use crate::util::situation;
use crate::wire::{Extension, Nack};

/// The maximum number of open suspicions. Further misses are ignored until the next probe. Each sends probes of its
/// own, so this bounds the work during a mass failure.
pub const SUSPICIONS_MAX: usize = 64;
/// A separate limit for members in maintenance, so that planned absences cannot block detection.
pub const MAINTENANCE_SUSPICIONS_MAX: usize = 1024;
/// Counting reachable members stops here, because no verdict needs more witnesses.
const REACHABLE_ENOUGH: usize = 3;
/// An ack slower than this may have been in flight since before the member failed.
const STALE_PROOF: Duration = Duration::from_secs(1);
/// Scales the death threshold to one false death per cluster and year, at one decision per member
/// and second.
const SECONDS_PER_YEAR: f64 = 3.15e7;

impl Membership {
    /// Handles a probe that has timed out. It is *missed* if the timer fired on time, and otherwise *void*.
    pub fn on_probe_timeout(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        probe: &Probe,
        outcome: ProbeOutcome,
    ) {
        self.sample_direct_probe(cx, probe, outcome);
        match probe.purpose {
            // This node was late itself, so the ack may be waiting in its socket.
            _ if outcome == ProbeOutcome::Void => self.count_probe(cx, probe, outcome),
            Purpose::Scheduled | Purpose::Suspicion | Purpose::Early => {
                self.count_probe(cx, probe, outcome);
                self.on_miss(cx, piggyback, prober, probe);
            }
            Purpose::Stream(_) => {
                self.count_probe(cx, probe, outcome);
                self.on_tcp_miss(cx, piggyback, prober, probe);
            }
            Purpose::Relayed { .. } => {
                self.count_probe(cx, probe, outcome);
                self.record_silent_relay(cx, probe);
                self.ping_silent_relay(cx, piggyback, prober, probe);
            }
            // A miss of any other probe is no evidence against its target.
            _ => self.record_probe(cx, probe, outcome),
        }
    }

    /// Counts a missed direct probe against its target, opening a suspicion if necessary.
    fn on_miss(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        probe: &Probe,
    ) {
        let member = probe.target.member;
        if cx.target(member) != Some(probe.target) {
            // The probe was for an earlier process, and says nothing about this one.
            return;
        }

        let is_first_miss = !self.suspicions.contains_key(&member);
        if is_first_miss && probe.purpose == Purpose::Suspicion {
            // The suspicion is already closed. The member's next ack counts this probe as lost.
            return;
        }
        if is_first_miss && !self.open_suspicion(cx, member, probe.sent_at) {
            return;
        }

        let conditions = self.conditions(cx, member);
        // A miss weighs less the more probes are lost anyway. The highest of three estimates applies: the measured miss
        // rate, a floor after a stall of this node, and the share of relays that have not replied.
        let share = cx.loss.share().max(cx.health.miss_floor(cx.now));
        if let Some(suspicion) = self.suspicions.get_mut(&member) {
            let weight = context::miss_phi(share.max(suspicion.silent_share(&conditions)));
            suspicion.add_miss(
                cx.local.hash,
                probe.sent_at,
                weight,
                cx.now,
                self.contact_at,
                &conditions,
            );

            // An early probe was prompted by another sign of failure, such as the application's report.
            suspicion.is_reported |= probe.purpose == Purpose::Early;
        }

        if is_first_miss {
            self.escalate(cx, piggyback, prober, member);
        }
        self.evaluate(cx, piggyback, prober, member);
    }

    /// Handles a direct probe that another process has answered. That counts as a miss, and no stall can explain it.
    pub fn on_wrong_target(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        probe: &Probe,
    ) {
        let member = probe.target.member;
        if cx.target(member) == Some(probe.target) {
            self.on_miss(cx, piggyback, prober, probe);
            self.waive_allowance(cx, piggyback, prober, member);
        }
    }

    /// Counts a relay that sent neither an ack nor a nack.
    fn record_silent_relay(&mut self, cx: &Context, probe: &Probe) {
        if let Some(suspicion) = self.suspicions.get_mut(&probe.target.member) {
            suspicion.note_silent_relay();
            // Nobody has replied since the suspicion began, so this node's own link may be down.
            if suspicion.began > self.contact_at {
                self.link.on_silent_relay(cx, suspicion);
            }
        }
    }

    /// Opens a suspicion of a silence since `began`. Returns whether that was possible.
    pub(in crate::protocol::membership) fn open_suspicion(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        began: Instant,
    ) -> bool {
        // A dead or departed member needs no verdict, and a restarting one has announced its silence.
        if !cx.table.is_active(member) || cx.is_restarting(member) {
            return false;
        }

        // The extra probes would carry updates, and so distort this mode, which only measures how gossip spreads by
        // piggybacking.
        if cx.config.spreading == Spreading::Infection {
            return false;
        }

        // A silent node has yielded its name to another process, and must not speak under it. An evicted one misses
        // acks because of its own packet loss.
        if cx.is_silent() || self.is_evicted(cx) {
            return false;
        }

        if !self.has_room_for(cx, member) {
            cx.count_dropped(Queue::Cases);
            return false;
        }

        let awake = cx.health.awake(cx.now);
        self.suspicions
            .insert(member, Suspicion::new(began, cx.now, awake));
        true
    }

    /// Whether another suspicion may be opened. Members in maintenance have a limit of their own.
    fn has_room_for(&self, cx: &Context, accused: NameHash) -> bool {
        // Usually nobody has a maintenance window, and there is nothing to count.
        if !cx.has_windows() {
            return self.suspicions.len() < SUSPICIONS_MAX;
        }

        let in_maintenance = self
            .suspicions
            .keys()
            .filter(|&&member| cx.in_maintenance(member))
            .count();
        if cx.in_maintenance(accused) {
            in_maintenance < MAINTENANCE_SUSPICIONS_MAX
        } else {
            self.suspicions.len() - in_maintenance < SUSPICIONS_MAX
        }
    }

    /// The thresholds and connectivity under which `member` is judged.
    pub(in crate::protocol::membership) fn conditions(
        &self,
        cx: &Context,
        member: NameHash,
    ) -> Conditions {
        let cluster = cx.table.size();

        // A member counts as reachable if it has answered within this time. Other suspects do not count.
        let recent = cx.config.pause_tolerance / 2 + cx.config.probe_period;
        let answering = cx.contacts.iter().filter(|&(other, contact)| {
            let answered = contact.answered_at;
            other != member && answered.is_some_and(|at| cx.now.since(at) <= recent)
        });
        let reachable = answering
            .clone()
            .filter(|&(other, _)| {
                !self.suspicions.contains_key(&other) && cx.table.is_active(other)
            })
            .take(REACHABLE_ENOUGH)
            .count();

        // A node that reaches nobody normally gives no verdict, because it may be at fault itself. That is ruled out if
        // the member is known to have stopped, or if evicted members still answer, although they cannot be relays. The
        // member is then judged as in a cluster of two, which needs no witnesses.
        let has_no_relays = reachable == 0
            && (self.has_stopped(cx, member)
                || answering.clone().any(|(other, _)| was_evicted(cx, other)));
        Conditions {
            cluster: if has_no_relays { 2 } else { cluster },
            reachable,
            phi_suspect: cx.config.phi_suspect,
            phi_late: cx.config.phi_late,
            phi_dead: death_threshold(cx),
        }
    }

    /// Records that the host of `member` refused a TCP ping. That adds no phi.
    pub fn on_ping_refused(&mut self, member: NameHash) {
        if let Some(suspicion) = self.suspicions.get_mut(&member) {
            suspicion.is_refused = true;
        }
    }

    /// Handles a relay's report that the target of `probe` did not answer.
    pub fn on_nack(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        probe: &Probe,
        nack: &Nack,
    ) {
        let member = probe.target.member;
        self.sample_nack(cx, prober, member, nack);

        // The nack says how long ago the member last answered the relay. Counting back from the request gives the
        // earliest time that this can mean, however long the nack was delayed.
        let answered_at = nack
            .answered
            .duration()
            .map(|ago| probe.sent_at.before(ago));
        if let Some(at) = answered_at
            && let Some(suspicion) = self.suspicions.get(&member)
            && at > suspicion.began
        {
            // The member answered the relay after this suspicion began.
            self.clear_suspicion(cx, prober, member);
            return;
        }

        let conditions = self.conditions(cx, member);
        if let Some(suspicion) = self.suspicions.get(&member) {
            let miss_rate = nack.miss_rate.share();
            let loss = miss_rate.max(suspicion.silent_share(&conditions));
            self.add_confirmation(cx, member, nack, loss);
            self.evaluate(cx, piggyback, prober, member);
        }
    }

    /// Adds a relay's nack to the evidence against `member`, weighted by the miss rate `loss`.
    pub(super) fn add_confirmation(
        &mut self,
        cx: &Context,
        member: NameHash,
        nack: &Nack,
        loss: f64,
    ) {
        let witness = nack.sender.member;
        let miss_rate = nack.miss_rate.share();
        let stall = nack.extensions.iter().find_map(Extension::as_stall);
        self.record_witness(cx, witness, member, miss_rate);

        let conditions = self.conditions(cx, member);
        if let Some(suspicion) = self.suspicions.get_mut(&member) {
            suspicion.add_nack(witness, context::miss_phi(loss), cx.now, &conditions);
            suspicion.note_witness_misses(miss_rate);
            suspicion.witnessed_stall = suspicion.witnessed_stall.max(stall);
        }
    }

    /// Closes the suspicion of `member` if an ack to a probe sent at `asked_at` disproves it.
    pub fn on_alive(
        &mut self,
        cx: &mut Context,
        prober: &Prober,
        member: NameHash,
        asked_at: Instant,
    ) {
        let stale = cx.now.since(asked_at) > STALE_PROOF;
        let suspicion = self.suspicions.get(&member);
        if suspicion.is_some_and(|suspicion| suspicion.is_disproved_by(asked_at, stale)) {
            self.clear_suspicion(cx, prober, member);
        }
    }

    /// Handles proof that `member` and this node reach each other. That ends isolation and
    /// validates the misses of other members.
    pub fn on_contact(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        let gap = cx.now.since(self.contact_at);
        for suspicion in self.suspicions.values_mut() {
            suspicion.note_contact(gap);
        }

        self.contact_at = cx.now;
        self.link.on_contact(cx);
        self.end_isolation(cx);
        self.validate_misses(cx, piggyback, prober, member);
    }

    /// Handles a reply other than an ack as proof of contact.
    pub fn on_reply(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        if cx.record_reply(member, cx.now).is_some() {
            self.on_contact(cx, piggyback, prober, member);
        }
    }

    /// Counts the pending misses of all members but `except`, now that the local network is known
    /// to work.
    fn validate_misses(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        except: NameHash,
    ) {
        let members: Vec<NameHash> = self
            .suspicions
            .keys()
            .copied()
            .filter(|&member| member != except)
            .collect();

        for member in members {
            let conditions = self.conditions(cx, member);
            if let Some(suspicion) = self.suspicions.get_mut(&member) {
                suspicion.validate_miss(cx.local.hash, cx.now, &conditions);
            }
            self.evaluate(cx, piggyback, prober, member);
        }
    }

    /// Applies the verdict that the evidence supports.
    pub(super) fn evaluate(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        self.sample_phi(cx, member);
        let conditions = self.conditions(cx, member);
        let Some(suspicion) = self.suspicions.get(&member) else {
            return;
        };

        match suspicion.verdict(&conditions) {
            // New evidence may have changed the allowance.
            Verdict::Undecided => self.announce_when_due(cx, piggyback, prober, member),
            Verdict::Suspect => self.rule_out_loss(cx, piggyback, prober, member),
            // A member in maintenance is never declared dead. This arm is reached only if its maintenance window was
            // announced after the last round began.
            Verdict::Dead if cx.in_maintenance(member) => {}
            Verdict::Dead => self.declare_dead(cx, piggyback, prober, member),
        }
    }

    /// Starts the pause tolerance of a member whose silence packet loss cannot explain.
    fn rule_out_loss(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        // This is read before the announcement below changes the status.
        let is_first = !cx.is_suspect(member);
        if let Some(suspicion) = self.suspicions.get_mut(&member) {
            suspicion.begin_pause_tolerance(cx.now, cx.health.awake(cx.now));
        }
        self.announce_when_due(cx, piggyback, prober, member);

        // The evidence can suffice before the round that sends the first TCP ping. Send that ping now, because only UDP
        // may be blocked.
        let lacks_tcp_ping =
            |suspicion: &Suspicion| suspicion.stages < STREAM_STAGE && !suspicion.is_announced;
        if self.suspicions.get(&member).is_some_and(lacks_tcp_ping) {
            prober.ping_over_tcp(cx, piggyback, member, Priority::Reserved);
        }

        // Only the first node to suspect the member does this follow-up work.
        if is_first {
            self.start_loss_test(cx, prober, member);
            self.probe_observed_by(cx, piggyback, prober, member);
        }

        let wait = round_interval(cx).min(cx.config.pause_tolerance);
        cx.timers.set(Timer::Suspicion(member), cx.now, wait);
    }

    /// Immediately probes the members that `suspect` was monitoring. In a mass failure each
    /// detection then leads to the next.
    fn probe_observed_by(
        &self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        suspect: NameHash,
    ) {
        let active = cx.table.active();

        // Only the slotted schedule assigns members to observers, and in a small cluster everybody observes everybody.
        if cx.config.schedule != Schedule::Slots || active.len() <= usize::from(RINGS) {
            return;
        }

        // The schedule orders the members in several rings, and a member observes its successor in each.
        let next = |ring| probe::successor(suspect, active, ring);
        let mut observed: Vec<NameHash> = (0..RINGS).filter_map(next).collect();
        observed.sort_unstable();
        observed.dedup();
        observed.retain(|member| !self.suspicions.contains_key(member) && !cx.is_suspect(*member));

        // These members have other observers, so the probes are redundant unless most of the cluster is gone.
        let suspicion = self.suspicions.get(&suspect);
        let priority = if suspicion.is_some_and(Suspicion::most_relays_are_silent) {
            Priority::Detection
        } else {
            Priority::Redundant
        };
        for member in observed {
            prober.ping_at_priority(cx, piggyback, member, Purpose::Scheduled, priority);
        }
    }

    fn declare_dead(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        let evidence = self.evidence(cx, "own", member);
        let gossip = &mut piggyback.gossip;
        self.declare_status(cx, gossip, prober, member, Status::Dead, evidence);
        piggyback.send_status(cx, member);

        // A node without peers is a cluster of one.
        if cx.table.active().is_empty() {
            self.end_isolation(cx);
        }
    }

    /// Declares members dead that have been silent for half of `dead_retention`, whatever the evidence. An isolated
    /// node that kept them alive for longer would resurrect them once the others have forgotten their deaths. Returns
    /// those that were declared dead only because this node is isolated.
    pub fn force_overdue_verdicts(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
    ) -> Vec<NameHash> {
        let limit = cx.staleness_limit();
        // A node that has never had contact counts from its start.
        let contact_at = self.contact_at.max(cx.local.first_period);
        let is_cut_off = cx.now.since(contact_at) > limit;
        let is_isolated = self.isolated || (is_cut_off && cx.table.size() > 2);

        // A node that is cut off gives up on all members. Any other gives up only on its old suspicions.
        let mut overdue: Vec<NameHash> = if is_cut_off {
            cx.table.active().to_vec()
        } else {
            let suspicions = self.suspicions.iter();
            let old = suspicions.filter(|(member, suspicion)| {
                let waits = cx.in_maintenance(**member);
                !waits && cx.now.since(suspicion.began) > limit
            });
            old.map(|(&member, _)| member).collect()
        };

        for &member in &overdue {
            // A member whose heartbeats still arrive is running, so its record is not stale.
            if cx.now.since(last_sign_of(cx, member)) <= limit {
                situation::note_if("heartbeats-prevent-a-forced-verdict", || {
                    self.silence_of(cx, member) > limit
                });
                continue;
            }

            let evidence = self.evidence(cx, "own", member);
            situation::note_if("verdict-is-forced-after-witnesses", || {
                evidence.witnesses > 0
            });
            self.declare_status(cx, gossip, prober, member, Status::Dead, evidence);
        }

        overdue.retain(|&member| is_isolated && !cx.table.is_active(member));
        overdue
    }

    /// The time since `member` last answered, or since its last heartbeat before the suspicion
    /// began. Later heartbeats do not count, because the member may be unable to receive.
    pub(in crate::protocol::membership) fn silence_of(
        &self,
        cx: &Context,
        member: NameHash,
    ) -> Duration {
        let sign = last_sign_of(cx, member);
        let silent_since = match self.suspicions.get(&member) {
            Some(suspicion) => sign.min(suspicion.began),
            None => sign,
        };
        cx.now.since(silent_since)
    }

    /// Closes the suspicion of a member that answered. Its status changes only when its refutation
    /// arrives.
    fn clear_suspicion(&mut self, cx: &mut Context, prober: &Prober, member: NameHash) {
        self.record_cleared(cx, member);
        if let Some(suspicion) = self.suspicions.get(&member) {
            let closed =
                ClosedSuspicion::new(cx.now, suspicion.nacks(), suspicion.witness_misses());
            self.drop_suspicion(cx, member, SuspicionOutcome::Refuted);
            self.record_closed(cx, prober, member, closed);
        }

        let Some(entry) = cx.table.get(member) else {
            return;
        };
        if entry.isolated_verdict {
            // The member was shown as dead only because nobody answered, which is no longer so.
            self.end_isolation(cx);
        } else if entry.record.claim.status == Status::Suspect {
            // The refutation may have been lost, so keep probing until it arrives.
            let wait = cx.config.probe_period;
            cx.timers.set(Timer::ForeignSuspicion(member), cx.now, wait);
        }
    }

    /// Removes the suspicion of `member`, if any.
    pub(super) fn drop_suspicion(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        outcome: SuspicionOutcome,
    ) {
        // The member's side of a partition may have reached verdicts meanwhile, which must be
        // deferred.
        if outcome == SuspicionOutcome::Refuted && self.is_verdict_overdue(cx, member) {
            self.deferred.note_return(member, Absence::Long, cx.now);
        }

        cx.timers.cancel(Timer::Suspicion(member));
        cx.timers.cancel(Timer::Allowance(member));
        if let Some(suspicion) = self.suspicions.remove(&member)
            && suspicion.is_announced
        {
            cx.stats.suspicions.add(outcome, 1);
        }
    }

    /// Removes all suspicions without a verdict.
    pub fn drop_all_suspicions(&mut self, cx: &mut Context) {
        let accused: Vec<NameHash> = self.suspicions.keys().copied().collect();
        for member in accused {
            self.drop_suspicion(cx, member, SuspicionOutcome::Refuted);
        }
    }

    /// The time after which this node probes a member that others suspect. All nodes learn of a
    /// suspicion at once, so without jitter they would also probe at once.
    pub(super) fn takeover_delay(&self, cx: &mut Context, member: NameHash) -> Duration {
        let jitter = cx.rngs.watches.random_range(0.0..1.0);
        let period = cx.config.probe_period;
        let tolerance = self.tolerance(cx, member);
        if cx.has_exited(member) {
            // An exit is rarely refuted, so there is no hurry. The probes are spread over a whole pause tolerance.
            tolerance.mul_f64(1.0 + jitter) + 2 * period
        } else {
            // The nodes that raised the suspicion get the pause tolerance, and 1.5 to 2 periods for their final probes.
            tolerance + period.mul_f64(2.0 - jitter / 2.0)
        }
    }

    /// Probes a member that others have suspected for longer than a verdict takes. They may have failed themselves.
    pub fn on_foreign_suspicion(
        &self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        if cx.is_suspect(member) && !cx.is_silent() && !self.suspicions.contains_key(&member) {
            // Every node does this for every suspect, so it uses only what the rate limit for probes has to spare.
            let is_uncongested = cx.backoff.factor() == 1;
            let wait = if is_uncongested && prober.admits(cx, Priority::Redundant) {
                prober.ping(cx, piggyback, member, Purpose::Scheduled);
                cx.config.probe_period
            } else {
                cx.config.pause_tolerance
            };
            cx.timers.set(Timer::ForeignSuspicion(member), cx.now, wait);
        }
    }
}

/// The phi required for a death at the current cluster size.
pub fn death_threshold(cx: &Context) -> f64 {
    let decisions_per_year = cx.table.size() as f64 * SECONDS_PER_YEAR;
    cx.config.phi_dead.max(libm::log10(decisions_per_year))
}

/// The time of the latest answer or heartbeat of `member`.
fn last_sign_of(cx: &Context, member: NameHash) -> Instant {
    let counted_at = cx
        .table
        .get(member)
        .map_or(cx.now, |entry| entry.counted_at);
    counted_at.max(cx.answered_at(member).unwrap_or_default())
}
