//! Routes each timer to its subsystem, and runs the work of every probe period.

use super::Subsystems;
use crate::protocol::context::{Context, Punctuality, RunState, Timer};
use crate::protocol::interface::effects::Event;
use crate::protocol::metadata;
use crate::time::Instant;

/// A generous bound on the timers fired per deadline, which limits the work of one call. The rest fire at the next
/// deadline, which is due at once.
const TIMERS_PER_DEADLINE_MAX: usize = 10_000;

impl Subsystems {
    /// Fires every timer that is due.
    pub(super) fn on_deadline(&mut self, cx: &mut Context) {
        let due = cx.next_deadline();
        if due > cx.now {
            return;
        }

        // A timer is told if it is late, because the reply that it waits for may then still be in the input queue.
        let lateness = cx.now.since(due);
        let punctuality = cx.health.woke(cx.now, lateness);
        if punctuality == Punctuality::Late {
            self.membership.record_lateness(cx, lateness);
        }
        self.prober.note_lateness(cx, lateness);
        cx.emit(Event::Late(lateness));

        for _ in 0..TIMERS_PER_DEADLINE_MAX {
            let Some((deadline, timer)) = cx.timers.pop_due(cx.now) else {
                break;
            };
            self.fire(cx, timer, deadline, punctuality);
        }
        self.lifecycle.rejoin.search.on_deadline(cx);
    }

    /// Sets the timers that are derived from state. Runs after every command.
    pub(super) fn arm_timers(&mut self, cx: &mut Context) {
        self.piggyback.gossip.arm_push(cx);
        self.piggyback.gossip.arm_convergence(cx);
        self.sync.arm_batch_check(cx);
        self.membership.arm_deferred(cx);
        self.piggyback.events.review_owed(cx);
        self.piggyback.events.arm_events(cx);
    }

    fn fire(
        &mut self,
        cx: &mut Context,
        timer: Timer,
        deadline: Instant,
        punctuality: Punctuality,
    ) {
        let Self {
            piggyback,
            prober,
            membership,
            sync,
            lifecycle,
            ..
        } = self;

        match timer {
            Timer::Probe(seq) => {
                if let Some((probe, outcome)) = prober.on_timeout(cx, piggyback, seq, punctuality) {
                    membership.on_probe_timeout(cx, piggyback, prober, &probe, outcome);
                }
            }
            Timer::Suspicion(member) => {
                membership.on_suspicion_timer(cx, piggyback, prober, member, punctuality)
            }
            Timer::Allowance(member) => {
                membership.on_allowance_timer(cx, piggyback, prober, member)
            }
            Timer::LossTest(member) => {
                membership.on_loss_test_timer(cx, piggyback, prober, member, punctuality)
            }
            Timer::LinkTest => membership.on_link_test_timer(cx, piggyback, prober, deadline),
            Timer::ForeignSuspicion(member) => {
                membership.on_foreign_suspicion(cx, piggyback, prober, member)
            }
            Timer::Watch(member) => self.watches.outgoing.on_timer(cx, member),
            Timer::Admission(stream) => {
                if lifecycle.admissions.on_timer(cx, piggyback, prober, stream) {
                    self.admit_pending(cx, stream);
                }
            }
            Timer::Founding => self.serve_held_joins(cx),
            Timer::Forget(member) => {
                lifecycle
                    .remover(piggyback, prober, membership)
                    .on_timer(cx, member, punctuality)
            }
            Timer::Tombstones => lifecycle.removals.on_tombstones_timer(cx, prober),
            // The address is saved first, in case the member is only cut off by a partition.
            Timer::Retention(member) => {
                lifecycle.rejoin.cache.before_forgetting(cx, member);
                membership.on_retention_timer(cx, &mut piggyback.gossip, prober, member)
            }
            Timer::Return => {
                lifecycle
                    .rejoin
                    .probe_cached_peers(cx, prober, lifecycle.joins.seeds())
            }
            Timer::Queries => self.queries.origin.advance(cx),
            Timer::Coordinates => self.locator.on_timer(cx),
            Timer::Broadcast => piggyback.gossip.run_broadcasts(cx),
            Timer::Push => piggyback.gossip.on_push(cx),
            Timer::Events => piggyback.events.on_events_due(cx),
            Timer::Convergence => piggyback.gossip.on_convergence_timer(cx),
            Timer::Join => lifecycle.joins.try_seeds(cx, &lifecycle.rejoin),
            Timer::Leave => lifecycle.on_leave_round(cx, piggyback, prober),
            Timer::DeferredVerdicts => {
                membership.on_deferred_timer(cx, &mut piggyback.gossip, prober, punctuality)
            }
            Timer::Slot => prober.on_slot(cx, piggyback),
            Timer::Exchange => sync.on_timeout(cx, prober),
            Timer::FollowUp => sync.on_follow_up(cx, prober),
            Timer::Keys => piggyback.keys.on_timer(cx),
            Timer::Diagnosis => prober.on_diagnosis_timer(cx, piggyback),
            Timer::BatchCheck => sync.on_batch_timer(cx, piggyback, prober),
            Timer::Period => self.on_period(cx, deadline),
        }
    }

    /// Runs the work of one probe period.
    fn on_period(&mut self, cx: &mut Context, deadline: Instant) {
        let is_connected = self.is_connected();
        let Self {
            piggyback,
            prober,
            membership,
            sync,
            lifecycle,
            ..
        } = self;

        cx.arm_next_period(deadline);
        // This is the node's heartbeat.
        cx.bump_version();
        cx.health.recover(cx.now);

        prober.expire_probes(cx);
        prober.report_load(cx);
        cx.report_zone_traffic();

        // Former members are probed at their cached addresses. This must precede `sweep_table`, because it also
        // caches the addresses of the dead members that the sweep drops.
        let seeds = lifecycle.joins.seeds();
        lifecycle.rejoin.probe_cached_peers(cx, prober, seeds);
        lifecycle.rejoin.announce_return(cx, seeds);

        for purged in cx.sweep_table() {
            piggyback.events.forget_events_of(purged);
        }
        cx.end_windows();
        self.locator.on_period(cx);
        self.queries.responder.expire(cx);
        metadata::sweep_fetches(cx, &mut piggyback.gossip);
        piggyback.gossip.expire_broadcasts(cx);
        piggyback.events.tidy_events(cx);
        membership.expire_returns(cx);

        self.watches.follow_table(cx);
        lifecycle.rejoin.history.note_returns(cx);
        lifecycle.joins.retry_lost_seeds(cx, &lifecycle.rejoin);
        lifecycle.conflict.watch_rival(cx, prober);
        lifecycle.join_through_any(cx);
        self.checkpoints.on_period(cx, is_connected);

        // A node probes only once it is admitted. Its pings would otherwise spread its record before a seed has
        // checked that its name is free.
        if cx.run_state == RunState::Ready {
            // Members that stay silent for very long are declared dead even if this node reaches nobody. Those are
            // `lost`: they may well be running, so the node keeps searching for them.
            let lost = membership.force_overdue_verdicts(cx, &mut piggyback.gossip, prober);
            let rejoin = &mut lifecycle.rejoin;
            rejoin.expect_lost(cx, &lost);
            // Where members also announce a restart when they are removed for good, as pods do, one that does not
            // return counts as having left.
            for member in rejoin.scaled_down(cx) {
                membership.declare_left(cx, &mut piggyback.gossip, prober, member);
            }

            prober.on_period(cx, piggyback, membership.is_isolated());
            sync.on_period(cx, piggyback, prober);
            prober.probe_dead(cx, piggyback);
            membership.step_quarantine(cx, piggyback, prober);
            membership.review_connectivity(cx, &mut piggyback.gossip, prober);
            prober.check_tcp(cx, piggyback);
            prober.check_paths(cx, piggyback);
        }
    }
}
