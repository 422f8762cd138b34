//! SWIM probing: direct pings, indirect pings through relays, and pings over TCP.
//!
//! The [`schedule`] probes every member about once per period. Other subsystems send further
//! probes, each with a [`Purpose`] that determines who handles the result. The prober only
//! measures; `membership` decides what a missing ack means. A *relay* is a member that pings a target for another.
//!
//! A probe stays [`pending`] after its timeout, so that a late ack still counts. A timeout that fires while this node
//! itself is running late is *void*: the ack may be waiting in its socket. A missed probe counts as packet loss only
//! once its target proves to be alive.
//!
//! Every probe passes the [`budget`], which sheds the least important ones under load.
//!
//! The prober also [`monitor`]s paths that block UDP, TCP or large datagrams, and runs a
//! [`diagnosis`] of all paths on request. Where UDP is blocked, pings take the [TCP fallback](tcp::fallback).

mod budget;
mod deadlines;
mod diagnosis;
mod early;
mod indirect;
mod monitor;
mod pending;
mod ping;
mod relay_limiter;
mod schedule;
mod skew;
mod tcp;
#[cfg(test)]
mod tests;
mod timeout;

use std::time::Duration;

use super::context::{Context, Timer};
use super::interface::effects::{Event, ExchangeId};
use super::stats::{ProbeLoad, Queue};
use crate::wire::{Extension, Ping, ProbeSeq, Target};
use budget::Budget;
use diagnosis::findings::Diagnosis;
use early::EarlyProbes;
use monitor::paths::Paths;
use pending::PendingProbes;
use relay_limiter::RelayLimiter;
use schedule::round_robin::RoundRobin;
use schedule::slots::Slots;
use skew::Skew;
use tcp::check::TcpCheck;
use tcp::fallback::TcpFallback;

pub use self::deadlines::{ack_timeout, relay_timeout};
pub use budget::Priority;
pub use diagnosis::shared_settings::SharedSettings;
pub use diagnosis::{complete_stream_ack, confirm_call_back};
pub use indirect::{forward_ack, may_relay, send_nack};
pub use pending::{Probe, Purpose, probe_kind};
pub use ping::{build_ack, build_wrong_target};
pub use schedule::slots::{RINGS, observers, successor};

// For the test of the table in `limits`.
#[cfg(test)]
pub use {
    budget::BURST,
    diagnosis::findings::{CALL_BACKS_MAX, DIAGNOSED_MAX},
    early::EARLY_PROBES_MAX,
    pending::PROBES_MAX,
    relay_limiter::{ASKER_BURST, ASKERS_MAX, RELAYING_MAX, TOTAL_BURST},
    tcp::ping::STREAMS_MAX,
};

/// Sends probes and matches replies and timeouts to them.
#[derive(Clone, Debug)]
pub struct Prober {
    pending: PendingProbes,
    budget: Budget,
    /// The number of probes that the budget had refused, and the congestion back-off factor, when they were last
    /// reported.
    reported_load: (u64, u32),
    round_robin: RoundRobin,
    /// The default schedule, in which this node probes a few members at fixed times.
    slots: Slots,
    early_probes: EarlyProbes,
    relay_limiter: RelayLimiter,
    paths: Paths,
    tcp_check: TcpCheck,
    tcp_fallback: TcpFallback,
    diagnosis: Diagnosis,
    /// The offset of the local wall clock from those of the peers.
    skew: Skew,
}

impl Prober {
    /// Creates a prober with no pending probes.
    pub fn new(cx: &mut Context) -> Self {
        Prober {
            pending: PendingProbes::new(cx.rngs.first_seq()),
            budget: Budget::new(&cx.config),
            reported_load: (0, 1),
            round_robin: RoundRobin::default(),
            slots: Slots::new(cx.local.hash, cx.config.probe_period, cx.now),
            early_probes: EarlyProbes::default(),
            relay_limiter: RelayLimiter::default(),
            paths: Paths::default(),
            tcp_check: TcpCheck::new(cx.local.hash, cx.now),
            tcp_fallback: TcpFallback::default(),
            diagnosis: Diagnosis::default(),
            skew: Skew::default(),
        }
    }

    /// Drops all pending probes and the schedule, and ends a running diagnosis.
    pub fn reset(&mut self, cx: &mut Context) {
        self.abort_diagnosis(cx);
        self.pending = PendingProbes::new(cx.rngs.first_seq());
        self.round_robin = RoundRobin::default();
        self.slots = Slots::new(cx.local.hash, cx.config.probe_period, cx.now);
        self.invalidate_slots(cx);
    }

    /// Registers a probe and starts its timer, unless the budget has no room for it. If too many are pending, the
    /// oldest is dropped.
    fn open_probe(
        &mut self,
        cx: &mut Context,
        target: Target,
        purpose: Purpose,
        priority: Priority,
        timeout: Duration,
    ) -> Option<ProbeSeq> {
        let kind = probe_kind(purpose);
        let backoff = cx.backoff.factor();
        if !self.budget.spend(cx.now, priority, kind, backoff) {
            return None;
        }

        if self.pending.is_full() {
            cx.count_dropped(Queue::Probes);
        }
        let seq = self.pending.ask(target, cx.now, purpose);
        cx.timers.set(Timer::Probe(seq), cx.now, timeout);
        Some(seq)
    }

    /// Whether the budget has room for probes of `priority`.
    pub fn admits(&mut self, cx: &Context, priority: Priority) -> bool {
        self.budget.admits(cx.now, priority)
    }

    /// Notifies the caller if the load has changed.
    pub fn report_load(&mut self, cx: &mut Context) {
        let load = self.load(cx);
        let current = (load.shed, load.backoff);
        if std::mem::replace(&mut self.reported_load, current) != current {
            cx.emit(Event::ProbeLoad(load));
        }
    }

    /// The state of the budget.
    pub fn load(&self, cx: &Context) -> ProbeLoad {
        self.budget.load(cx.backoff.factor())
    }

    /// The pending probe with the sequence number `seq`.
    pub fn pending_probe(&self, seq: ProbeSeq) -> Option<Probe> {
        self.pending.get(seq).copied()
    }

    /// The target of the TCP ping on `exchange`, if it is still pending.
    pub fn tcp_ping_target(&self, exchange: ExchangeId) -> Option<Target> {
        let probe = self.pending.find(Purpose::Stream(exchange))?;
        Some(probe.target)
    }

    /// Removes a pending probe and its timer.
    pub fn close_probe(&mut self, cx: &mut Context, seq: ProbeSeq) {
        self.pending.close(seq);
        cx.timers.cancel(Timer::Probe(seq));
    }

    /// Drops probes too old for even a late ack.
    pub fn expire_probes(&mut self, cx: &Context) {
        // A paused member may still answer until the pause tolerance ends, and a TCP ping until its timeout. Twice the
        // longer of these leaves a margin.
        let lifetime = 2 * cx
            .config
            .pause_tolerance
            .max(tcp::ping::STREAM_PING_TIMEOUT);
        self.pending.expire(cx.now, lifetime);
    }

    /// Allocates a sequence number for a ping that is neither tracked nor budgeted.
    pub fn next_seq(&mut self) -> ProbeSeq {
        self.budget.count_exempt();
        self.pending.number()
    }

    /// The number of pending probes.
    pub fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// The number of pings in flight on behalf of other members.
    pub fn relay_count(&self) -> usize {
        self.pending.relaying()
    }

    /// The seconds by which the local wall clock is ahead of the cluster's median.
    pub fn clock_skew(&self) -> i32 {
        self.skew.seconds()
    }

    /// Sets the wall clock and discards the skew samples.
    pub fn on_wall_clock(&mut self, cx: &mut Context, since_epoch: Duration) {
        cx.wall.set(cx.now, since_epoch);
        self.skew.forget();
    }

    /// Records that a deadline was handled `lateness` after it was due.
    pub fn note_lateness(&mut self, cx: &Context, lateness: Duration) {
        self.skew.note_lateness(cx.now, lateness);
    }

    /// Samples the wall clock piggybacked on a ping and reports a change of skew.
    pub fn sample_clock(&mut self, cx: &mut Context, ping: &Ping) {
        let incoming = ping.gossip.extensions.iter().find_map(Extension::as_clock);
        let member = ping.sender.member;
        let Some((theirs, own)) = incoming.zip(cx.wall.seconds(cx.now)) else {
            return;
        };

        // A ping that was queued during a local stall shows an old time. It may be read before or after
        // the timers that the stall has delayed.
        let are_timers_late = cx.now.since(cx.next_deadline()) >= cx.config.probe_period;
        let is_fresh = !are_timers_late && !self.skew.has_backlog(cx.now);
        if !is_fresh || !cx.table.is_active(member) {
            return;
        }

        // A ping carries only the low 16 bits of the sender's seconds.
        let own_low_bits = (own & 0xffff) as u16;
        let ahead = self.skew.sample(cx.now, member, theirs, own_low_bits);
        if let Some(findings) = self.diagnosis.of(member) {
            findings.clock_ahead = Some(ahead);
        }

        if let Some(wrong) = self.skew.turned(cx.table.active().len()) {
            let seconds = self.skew.seconds();
            cx.emit(Event::ClockSkew { seconds, wrong });
        }
    }
}
