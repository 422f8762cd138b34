//! Schedules the direct and indirect probes that confirm or disprove a suspicion.
//!
//! A round either gets the probes that a safe verdict needs, or is postponed as a whole. Overload
//! therefore delays a verdict and does not lower its thresholds.
//!
//! Each [`Phase`] of a suspicion has its own kind of round. Those of the open phase are called *stages*, and ask more
//! and more *relays*: members that ping the suspect for this node. Once packet loss is ruled out, light rounds look for
//! a sign of life during the *pause tolerance*. *Final* rounds then gather the evidence for a death. The
//! [`membership`](crate::protocol::membership) module defines that evidence, phi, and the witnesses.
//!
//! The *budget* is the rate limit on this node's probes, which admits them by priority. The *awake clock* stops while
//! this node is stalled. `cx.backoff.delay()` is the queueing delay under congestion.

use std::time::Duration;

use rand::seq::IndexedRandom;

use super::relay_choice;
use super::relay_choice::Candidate;
use super::suspicion::{Phase, SMALL_CLUSTER, Suspicion, TINY_CLUSTER, WITNESSES_FOR_DEATH};
use crate::member::NameHash;
use crate::protocol::context::{Context, Punctuality, Timer};
use crate::protocol::gossip::Piggyback;
use crate::protocol::membership::Membership;
use crate::protocol::probe::{Priority, Prober, Purpose};
use crate::protocol::{context, probe};
use crate::time::Instant;
use crate::util::situation;

/// The relays per stage, in sixths of `Config::relays`. The number grows until loss cannot explain the silence. At low
/// loss most first misses are harmless, so the first stage is smaller. With the default of three relays, the stages ask
/// 3, 6, 12, 24 and 24, or else 1, 3, 9, 24 and 24.
const STAGES: [usize; 5] = [6, 12, 24, 48, 48];
const LOW_LOSS_STAGES: [usize; 5] = [2, 6, 18, 48, 48];
/// The miss rate below which the smaller stages apply. It corresponds to 13 % packet loss.
const LOW_MISS_RATE: f64 = 0.25;
/// The relays for each later stage, one per period, in the same unit.
const LATER_STAGE: usize = 24;
/// The number of those units that make up `Config::relays`.
const STAGE_UNIT: usize = 6;
/// Small clusters have few relays, so each is asked sooner and more often. The gap just exceeds the 100 ms after which
/// a relay's nack counts again. After this many stages, the pace drops to one per period.
const SMALL_CLUSTER_GAP: Duration = Duration::from_millis(110);
const SMALL_CLUSTER_STAGES: usize = 40;
/// The round interval during the pause tolerance, and a shorter one for very small clusters. Both equal the interval at
/// which one observer's results count.
const ROUND: Duration = Duration::from_millis(500);
const TINY_CLUSTER_ROUND: Duration = Duration::from_millis(250);
/// The ping interval during maintenance, which may last long.
const MAINTENANCE_ROUND: Duration = Duration::from_secs(10);
/// The relays per round during the pause tolerance. Few are needed, because these rounds only look for a sign of life.
const ROUND_RELAYS: usize = 2;
/// The stage of the first TCP (*stream*) ping, and the rounds between later ones, in case only UDP is blocked.
pub(super) const STREAM_STAGE: usize = 2;
const STREAM_ROUNDS: u32 = 4;
/// The number of quick rounds after the pause tolerance, and the maximum relays per round. The quick rounds follow each
/// other at once, and usually reach the verdict.
const QUICK_FINAL_ROUNDS: u32 = 3;
const FINAL_RELAYS_MAX: usize = 32;
/// The candidates sampled per wanted relay, and the minimum sample size. The surplus leaves a choice of zones and of
/// unasked relays, without scanning a large cluster.
const CANDIDATES_PER_RELAY: usize = 3;
const CANDIDATES_MIN: usize = 32;
/// The largest cluster in which missing heartbeats count as evidence, and their maximum phi.
const HEARTBEAT_CLUSTER_MAX: usize = 20;
const HEARTBEAT_PHI_MAX: f64 = 2.0;
/// Added to the pause tolerance, so that a pause of exactly that length is tolerated.
const FINAL_MARGIN: Duration = Duration::from_millis(5);
/// Under congestion, the pause tolerance grows by this many queueing delays.
const DELAY_MARGIN: u32 = 4;

impl Membership {
    /// Runs the next probe round of a suspicion.
    pub fn on_suspicion_timer(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
        punctuality: Punctuality,
    ) {
        let Some(suspicion) = self.suspicions.get_mut(&member) else {
            return;
        };
        // A node whose own timer is late draws no conclusion, because the delay may be its own.
        if punctuality == Punctuality::Late {
            suspicion.discard_late_window();
            let wait = probe::relay_timeout(cx, member);
            cx.timers.set(Timer::Suspicion(member), cx.now, wait);
            return;
        }

        let phase = suspicion.phase;
        match phase {
            // `escalate` checks the budget itself, at a lower priority than the other rounds.
            Phase::Open => self.escalate(cx, piggyback, prober, member),
            _ if !self.admits_round(cx, prober, Priority::Detection) => {
                self.postpone_round(cx, member)
            }
            // The pause tolerance is still running.
            Phase::Suspect { since }
                if cx.health.awake(cx.now) < self.final_at(cx, member, since) =>
            {
                self.tolerance_round(cx, piggyback, prober, member, since);
            }
            Phase::Suspect { .. } | Phase::Final { .. } if cx.in_maintenance(member) => {
                self.maintenance_round(cx, piggyback, prober, member);
            }
            Phase::Suspect { .. } | Phase::Final { .. } => {
                self.final_round(cx, piggyback, prober, member)
            }
        }

        self.run_tcp_round(cx, piggyback, prober, member);
        self.evaluate_isolated(cx, member);
    }

    /// Whether the budget has room for a round. An isolated node cannot confirm anything, so it
    /// saves its burst for the moment when contact returns.
    fn admits_round(&self, cx: &Context, prober: &mut Prober, priority: Priority) -> bool {
        let priority = if self.isolated {
            Priority::Auxiliary
        } else {
            priority
        };
        prober.admits(cx, priority)
    }

    /// Retries a round for which the budget has no room.
    fn postpone_round(&mut self, cx: &mut Context, member: NameHash) {
        if let Some(suspicion) = self.suspicions.get_mut(&member) {
            let delay = round_interval(cx);
            suspicion.postpone(delay);
            cx.timers.set(Timer::Suspicion(member), cx.now, delay);
        }
    }

    /// Runs the next stage before the member is suspect: more relays and another direct ping.
    pub(super) fn escalate(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        if !self.admits_round(cx, prober, Priority::Confirmation) {
            return self.postpone_round(cx, member);
        }

        let is_loss_low = cx.loss.share() < LOW_MISS_RATE;
        let Some(suspicion) = self.suspicions.get_mut(&member) else {
            return;
        };
        let plan = if is_loss_low { LOW_LOSS_STAGES } else { STAGES };
        let units = plan.get(suspicion.stages).copied().unwrap_or(LATER_STAGE);
        suspicion.stages += 1;
        let stages = suspicion.stages;

        let relays = (cx.config.relays * units / STAGE_UNIT).max(1);
        self.ask_relays(cx, piggyback, prober, member, relays, Priority::Reserved);
        ping_in_round(cx, piggyback, prober, member);

        // Most first misses are harmless, so TCP waits for a later stage unless UDP is known to be blocked.
        let first_tcp_stage = if prober.is_udp_blocked(member) {
            1
        } else {
            STREAM_STAGE
        };
        // Without any contact, only a refused connection can show that the process is gone.
        let repeats = self.isolated && stages.is_multiple_of(STREAM_ROUNDS as usize);
        if repeats || stages == first_tcp_stage {
            prober.ping_over_tcp(cx, piggyback, member, Priority::Reserved);
        }

        // The planned stages follow each other at once. A small cluster soon runs out of new relays, and must then
        // wait until the same ones count again.
        let is_small = cx.table.size() <= SMALL_CLUSTER;
        let gap = if stages <= plan.len() && (!is_small || self.has_fresh_relays(cx, member)) {
            probe::relay_timeout(cx, member)
        } else if stages <= SMALL_CLUSTER_STAGES && is_small {
            SMALL_CLUSTER_GAP + cx.backoff.delay()
        } else {
            cx.config.probe_period
        };
        cx.timers.set(Timer::Suspicion(member), cx.now, gap);
    }

    /// Runs a round within the pause tolerance: one ping, and two relays unless another member
    /// raised the suspicion first.
    fn tolerance_round(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
        since: Instant,
    ) {
        let Some(suspicion) = self.suspicions.get_mut(&member) else {
            return;
        };
        suspicion.rounds += 1;
        let rounds = suspicion.rounds;
        let was_raised_elsewhere = suspicion.already_suspect;

        ping_in_round(cx, piggyback, prober, member);
        if !was_raised_elsewhere {
            let priority = Priority::Redundant;
            self.ask_relays(cx, piggyback, prober, member, ROUND_RELAYS, priority);
        }

        if rounds.is_multiple_of(STREAM_ROUNDS) {
            let priority = if was_raised_elsewhere {
                Priority::Redundant
            } else {
                Priority::Reserved
            };
            prober.ping_over_tcp(cx, piggyback, member, priority);
        }

        let final_at = self.final_at(cx, member, since);
        let left = final_at.since(cx.health.awake(cx.now));
        let wait = left.min(round_interval(cx));
        cx.timers.set(Timer::Suspicion(member), cx.now, wait);
    }

    /// Pings occasionally while the member is in maintenance, during which it is never declared
    /// dead.
    fn maintenance_round(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        // A death after the maintenance window needs fresh evidence.
        if let Some(suspicion) = self.suspicions.get_mut(&member) {
            suspicion.discard_late_window();
        }
        ping_in_round(cx, piggyback, prober, member);

        let wait = cx.window_left(member).min(MAINTENANCE_ROUND);
        cx.timers.set(Timer::Suspicion(member), cx.now, wait);
    }

    /// Runs a round after the pause tolerance, with as many relays as the verdict still needs.
    fn final_round(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        let conditions = self.conditions(cx, member);
        let heartbeats = excess_heartbeat_phi(cx, member);
        let Some(suspicion) = self.suspicions.get_mut(&member) else {
            return;
        };

        let is_first = matches!(suspicion.phase, Phase::Suspect { .. });
        suspicion.begin_final_round();
        // The missing heartbeats are one piece of evidence, so only the first final round adds them.
        if is_first {
            suspicion.add_heartbeat_phi(heartbeats);
        }

        let share = cx.loss.share().max(suspicion.silent_share(&conditions));
        let weight = context::miss_phi(share);
        let relays = suspicion.relays_needed(&conditions, weight, share, FINAL_RELAYS_MAX);
        let is_quick =
            matches!(suspicion.phase, Phase::Final { rounds, .. } if rounds <= QUICK_FINAL_ROUNDS);

        ping_in_round(cx, piggyback, prober, member);
        self.ask_relays(cx, piggyback, prober, member, relays, Priority::Reserved);

        let gap = if is_quick {
            probe::relay_timeout(cx, member)
        } else {
            round_interval(cx)
        };
        cx.timers.set(Timer::Suspicion(member), cx.now, gap);
    }

    /// Probes `member` through the `wanted` most suitable relays. Only as many as a verdict needs get `priority` in the
    /// probe budget. The rest get at most [`Priority::Auxiliary`], as do all of them while nobody answers this node. An
    /// isolated node still asks one per round, because that is how it finds other survivors.
    pub(super) fn ask_relays(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
        wanted: usize,
        priority: Priority,
    ) {
        let essential = match self.conditions(cx, member).reachable {
            0 => usize::from(self.isolated),
            _ => WITNESSES_FOR_DEATH,
        };

        let relays = self.choose_relays(cx, member, wanted);
        for (index, relay) in relays.into_iter().enumerate() {
            let priority = if index < essential {
                priority
            } else {
                priority.min(Priority::Auxiliary)
            };
            if !prober.admits(cx, priority) {
                break;
            }

            if let Some(suspicion) = self.suspicions.get_mut(&member) {
                suspicion.note_asked(relay);
            }
            situation::note_if("isolated-node-asks-a-relay", || {
                self.isolated && index < essential
            });
            prober.ping_through(cx, piggyback, relay, member, priority);
        }
    }

    /// Whether `other` is a relay for `member` that is neither restarting nor itself under suspicion.
    pub(super) fn is_eligible_relay(
        &self,
        cx: &Context,
        other: NameHash,
        member: NameHash,
    ) -> bool {
        let absent = cx.is_suspect(other) || cx.is_restarting(other);
        other != member && !absent && !self.suspicions.contains_key(&other)
    }

    /// Chooses relays among random eligible members and the *observers* of `member`, which probe it regularly.
    fn choose_relays(&self, cx: &mut Context, member: NameHash, wanted: usize) -> Vec<NameHash> {
        let active = cx.table.active();
        let observers = probe::observers(member, active);
        let looked_at = (CANDIDATES_PER_RELAY * wanted).max(CANDIDATES_MIN);
        let drawn = active.sample(&mut cx.rngs.relays, looked_at);
        let mut others: Vec<NameHash> = drawn.copied().collect();
        others.retain(|other| !observers.contains(other));

        let suspicion = self.suspicions.get(&member);
        let candidate = |(&other, observer): (&NameHash, bool)| {
            self.is_eligible_relay(cx, other, member)
                .then(|| Candidate {
                    member: other,
                    asked: suspicion.is_some_and(|suspicion| suspicion.has_asked(other)),
                    observer,
                    site: cx.site_of(other),
                })
        };
        let observers = observers.iter().map(|other| (other, true));
        let all = observers.chain(others.iter().map(|other| (other, false)));
        relay_choice::choose(all.filter_map(candidate).collect(), wanted)
    }

    /// Whether some members have not yet been asked to probe `member`.
    fn has_fresh_relays(&self, cx: &Context, member: NameHash) -> bool {
        let asked = self.suspicions.get(&member).map_or(0, Suspicion::asked);
        // The active members include `member`, which is no relay.
        asked + 1 < cx.table.active().len()
    }

    /// The end of a pause tolerance that has run `since` that time, on the awake clock.
    fn final_at(&self, cx: &Context, member: NameHash, since: Instant) -> Instant {
        since + self.tolerance(cx, member) + FINAL_MARGIN + DELAY_MARGIN * cx.backoff.delay()
    }

    /// The pause tolerance for `member`.
    pub(in crate::protocol::membership) fn tolerance(
        &self,
        cx: &Context,
        member: NameHash,
    ) -> Duration {
        let factor_max = cx.config.pause_tolerance_factor_max;
        let factor = self.flaps.factor(member, cx.now, cx.table.size());
        cx.config
            .pause_tolerance
            .saturating_mul(factor.min(factor_max))
    }
}

/// Sends the direct ping of a round that the budget has admitted.
fn ping_in_round(
    cx: &mut Context,
    piggyback: &mut Piggyback,
    prober: &mut Prober,
    member: NameHash,
) {
    let purpose = Purpose::Suspicion;
    prober.ping_at_priority(cx, piggyback, member, purpose, Priority::Reserved);
}

/// The heartbeat phi of `member` above the median of the others. Only small clusters forward
/// heartbeats often enough for this, and with two members they are not independent of acks.
fn excess_heartbeat_phi(cx: &Context, member: NameHash) -> f64 {
    let active = cx.table.active();
    if !(3..=HEARTBEAT_CLUSTER_MAX).contains(&cx.table.size()) {
        return 0.0;
    }

    let others = active.iter().filter(|&&other| other != member);
    let mut usual: Vec<f64> = others.map(|&other| cx.heartbeat_phi(other)).collect();
    usual.sort_unstable_by(f64::total_cmp);
    let median = usual.get(usual.len() / 2).copied().unwrap_or_default();
    (cx.heartbeat_phi(member) - median).clamp(0.0, HEARTBEAT_PHI_MAX)
}

/// The time between probe rounds.
pub(super) fn round_interval(cx: &Context) -> Duration {
    let interval = if cx.table.size() <= TINY_CLUSTER {
        TINY_CLUSTER_ROUND
    } else {
        ROUND
    };
    interval.max(cx.backoff.delay())
}
