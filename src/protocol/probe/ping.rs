//! Sends direct pings over UDP, and builds and records their acks.
//!
//! A ping is registered as a pending [`Probe`] under a sequence number, which its ack echoes. If no ack arrives, the
//! probe's [timeout](super::timeout) fires. Pings and acks carry as much [gossip](Piggyback) as fits.

use std::net::SocketAddr;
use std::time::Duration;

use super::deadlines::{ACK_DELAYS, ack_timeout};
use super::diagnosis::fill_ping;
use super::monitor::{pad_ack, pad_ping};
use super::pending::{Probe, Purpose};
use super::{Priority, Prober};
use crate::member::NameHash;
use crate::protocol::context::Context;
use crate::protocol::gossip::{Fill, Piggyback};
use crate::protocol::interface::effects::{Event, Inquiry};
use crate::protocol::stats::{ProbeOutcome, Transport};
use crate::time::Instant;
use crate::wire;
use crate::wire::{Ack, Extension, Gossip, Message, Ping, ProbeSeq, Target, Update, WrongTarget};

/// One ping in this many carries the wall clock, from which its receiver estimates clock skew. The schedule repeats
/// after nine pings, eight to fixed members and one to a random one. Nine shares no factor with this number, so the
/// clock goes to each of them in turn.
const CLOCK_PINGS: u32 = 4;
/// The maximum size of a [`WrongTarget`] message without its record.
const WRONG_TARGET_FIXED_BYTES: usize = 48;

impl Prober {
    /// Pings `member` over UDP. Does nothing if its address is unknown, or if the probe [budget](super::budget)
    /// has no room at the priority of `purpose`.
    pub fn ping(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        member: NameHash,
        purpose: Purpose,
    ) {
        self.ping_at_priority(cx, piggyback, member, purpose, purpose.priority());
    }

    /// Like [`Self::ping`], with an explicit priority.
    pub fn ping_at_priority(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        member: NameHash,
        purpose: Purpose,
        priority: Priority,
    ) {
        let timeout = ack_timeout(cx, member);
        self.ping_within(cx, piggyback, member, purpose, priority, timeout);
    }

    /// Like [`Self::ping_at_priority`], with an explicit timeout. Returns whether the ping was sent.
    pub(super) fn ping_within(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        member: NameHash,
        purpose: Purpose,
        priority: Priority,
        timeout: Duration,
    ) -> bool {
        let (Some(to), Some(target)) = (cx.address_of(member), cx.target(member)) else {
            return false;
        };
        let Some(seq) = self.open_probe(cx, target, purpose, priority, timeout) else {
            return false;
        };

        // A ping that tests the path's MTU is padded to the size in question.
        let budget = match purpose {
            Purpose::Diagnosis(Inquiry::Sized(bytes)) => bytes.into(),
            _ => cx.datagram_budget(),
        };
        let mut ping = build_ping(cx, piggyback, seq, target, purpose, budget);
        match purpose {
            Purpose::Path { large: true } | Purpose::Diagnosis(Inquiry::Largest) => {
                pad_ping(cx, &mut ping);
            }
            Purpose::Diagnosis(Inquiry::Sized(bytes)) => fill_ping(cx, &mut ping, bytes),
            _ => {}
        }
        self.send_ping(cx, to, ping, purpose);
        true
    }

    /// Sends a ping that carries exactly `gossip`. Its target need not be in the table.
    pub fn ping_with(
        &mut self,
        cx: &mut Context,
        (to, target): (SocketAddr, Target),
        purpose: Purpose,
        timeout: Duration,
        gossip: Gossip,
    ) {
        let Some(seq) = self.open_probe(cx, target, purpose, purpose.priority(), timeout) else {
            return;
        };

        let ping = Ping {
            sender: cx.sender(),
            seq,
            target,
            period: cx.period_phase(),
            gossip,
        };
        self.send_ping(cx, to, ping, purpose);
    }

    /// Closes an acknowledged probe and updates the round-trip, loss and path estimates.
    pub fn record_ack(
        &mut self,
        cx: &mut Context,
        seq: ProbeSeq,
        probe: &Probe,
        transport: Transport,
    ) -> ProbeOutcome {
        self.close_probe(cx, seq);
        let member = probe.target.member;

        // A late ack may raise the timeout, but is no sample for the loss estimate.
        if !probe.timed_out && probe.purpose.measures_loss() {
            cx.loss.answered();
        }

        // A member answers all its queued pings when a stall ends. Those acks can overtake each other, so this
        // probe may already have been counted as lost, which is now undone.
        if probe.is_lost && may_have_stalled(cx, probe) {
            cx.loss.retract();
        }

        cx.emit(Event::ProbeAnswered(cx.now.since(probe.sent_at)));
        cx.record_reply(member, probe.sent_at);
        if transport == Transport::Datagram {
            record_round_trip(cx, probe);
        }

        self.record_path_ack(cx, probe);
        self.record_transport(cx, member, transport);
        if probe.timed_out {
            ProbeOutcome::Late
        } else {
            ProbeOutcome::Acked
        }
    }

    /// Counts as lost the missed probes of `member` from before `asked_at`. It has answered a probe sent at that time,
    /// so it was alive, and the network must have dropped them.
    pub fn count_losses(&mut self, cx: &mut Context, member: NameHash, asked_at: Instant) {
        let lost = cx
            .target(member)
            .map_or(0, |target| self.pending.settle(target, asked_at));

        // Loss on a blocked path says nothing about other paths.
        if self.paths.is_blocked(member) {
            return;
        }
        for _ in 0..lost {
            cx.loss.missed();
        }
    }
}

/// Whether the ack to `probe` is late, and comes from a member that has reported stalls.
fn may_have_stalled(cx: &Context, probe: &Probe) -> bool {
    probe.timed_out && cx.is_stalling(probe.target.member)
}

/// Updates the estimates from which timeouts are derived, for a `probe` that has just been acknowledged.
fn record_round_trip(cx: &mut Context, probe: &Probe) {
    let member = probe.target.member;
    let now = cx.now;
    let round_trip = now.since(probe.sent_at);
    let may_have_paused = may_have_stalled(cx, probe) || round_trip > cx.config.probe_period;
    let Some(contact) = cx.contact_mut(member) else {
        return;
    };
    contact.path_delay.record(probe.sent_at, now);

    // A pause of the member must not raise its timeout, which would only delay the next detection. The failure
    // detector allows for stalls by itself, and no timeout could cover a long pause.
    let usual = contact.path_delay.get();
    let is_outlier = !usual.is_zero() && round_trip > ACK_DELAYS * usual;
    if !(is_outlier && may_have_paused) {
        contact.round_trip.record(round_trip);
    }
    cx.backoff.record(member, probe.sent_at, now);
}

/// Builds a ping with as much gossip as fits into `budget` bytes.
pub(super) fn build_ping(
    cx: &mut Context,
    piggyback: &mut Piggyback,
    seq: ProbeSeq,
    target: Target,
    purpose: Purpose,
    budget: usize,
) -> Ping {
    // Only scheduled pings also carry heartbeats, because their rate is steady.
    let fill = match purpose {
        Purpose::Scheduled => Fill::Heartbeats,
        _ => Fill::Updates,
    };
    let mut gossip = piggyback.build(cx, target.member, budget, fill);

    // A member that has asked to be pinged, with a call-back, is running a diagnosis, which reports clock skew.
    let calls_back = matches!(purpose, Purpose::CallBack { .. });
    if (calls_back || seq.0.is_multiple_of(CLOCK_PINGS))
        && let Some(seconds) = cx.wall.seconds(cx.now)
    {
        gossip.extensions.push(Extension::clock(seconds));
    }

    Ping {
        sender: cx.sender(),
        seq,
        target,
        period: cx.period_phase(),
        gossip,
    }
}

/// Builds the ack for `ping` in at most `budget` bytes. `was_quiet` says whether the table had been
/// [stable](Context::is_quiet) before the ping's gossip was merged.
pub fn build_ack(
    cx: &mut Context,
    piggyback: &mut Piggyback,
    ping: &Ping,
    budget: usize,
    was_quiet: bool,
    fill: Fill,
) -> Message {
    // Gossip must not crowd out the report of a stall, because an ack without one means that there was none.
    let stall = cx.own_stall().map(Extension::stall);
    let room = budget.saturating_sub(stall.as_ref().map_or(0, Extension::encoded_bytes));
    let mut gossip = piggyback.build(cx, ping.sender.member, room, fill);
    gossip.flags.quiet = was_quiet;
    if let Some(stall) = stall {
        gossip.extensions.push(stall);
    }

    let mut ack = Ack {
        sender: cx.sender(),
        seq: ping.seq,
        period: cx.period_phase(),
        gossip,
    };
    pad_ack(cx, ping, &mut ack, budget);
    Message::Ack(ack)
}

/// Builds the reply to a ping that was meant for another member or generation. It includes this node's record if
/// that fits into `budget` bytes.
pub fn build_wrong_target(cx: &Context, ping: &Ping, budget: usize) -> Message {
    let own = cx.table.get(cx.local.hash);
    let record = own.map(|entry| cx.datagram_update(cx.local.hash, entry));
    let fits = |update: &Update| wire::update_bytes(update) + WRONG_TARGET_FIXED_BYTES <= budget;
    Message::WrongTarget(WrongTarget {
        sender: cx.sender(),
        seq: ping.seq,
        updates: Vec::from_iter(record.filter(fits)).into(),
    })
}
