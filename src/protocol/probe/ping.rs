//! Direct pings over UDP and TCP, and their acks.

use std::net::SocketAddr;
use std::time::Duration;

use super::deadlines::{ACK_DELAYS, ack_timeout};
use super::diagnosis::{complete_stream_ping, fill_ping};
use super::monitor::{pad_ack, pad_ping};
use super::pending::{Probe, Purpose};
use super::{Priority, Prober};
use crate::member::NameHash;
use crate::protocol::context::{Context, Exchange, Timer};
use crate::protocol::gossip::{Fill, Piggyback};
use crate::protocol::interface::effects::{Event, ExchangeId, Inquiry, StreamId};
use crate::protocol::stats::{ProbeKind, ProbeOutcome, Queue, Transport};
use crate::time::Instant;
use crate::wire;
use crate::wire::{
    Ack, Extension, Flags, Gossip, Message, Ping, ProbeSeq, Target, Update, WrongTarget,
};

/// One ping in this many carries the wall clock. With nine pings per eight periods, that rotates
/// through the observed members.
const CLOCK_PINGS: u32 = 4;
/// The number of open streams at which TCP pings are skipped. Other streams have their own limits.
pub const STREAMS_MAX: usize = 512;
/// The timeout of a TCP ping.
pub(super) const STREAM_PING_TIMEOUT: Duration = Duration::from_secs(2);

impl Prober {
    /// Pings `member` over UDP. Does nothing if its address is unknown or the budget sheds the
    /// probe.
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
        let Some(seq) = self.open_probe(cx, target, purpose, priority) else {
            return false;
        };
        cx.timers.set(Timer::Probe(seq), cx.now, timeout);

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

    /// Pings `member` for the test of this node's link. Returns whether the ping was sent.
    pub fn ping_for_link_test(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        member: NameHash,
        transport: Transport,
    ) -> bool {
        let purpose = Purpose::LinkTest(transport);
        let priority = purpose.priority();
        match transport {
            Transport::Datagram => {
                let timeout = ack_timeout(cx, member);
                self.ping_within(cx, piggyback, member, purpose, priority, timeout)
            }
            Transport::Stream if cx.exchange_count() >= STREAMS_MAX => false,
            Transport::Stream => {
                let exchange = (cx.new_exchange_id(), Exchange::Ping);
                self.open_tcp_ping(cx, piggyback, member, purpose, priority, exchange)
            }
        }
    }

    /// Sends a ping that carries exactly `gossip`.
    pub fn ping_with(
        &mut self,
        cx: &mut Context,
        (to, target): (SocketAddr, Target),
        purpose: Purpose,
        timeout: Duration,
        gossip: Gossip,
    ) {
        let Some(seq) = self.open_probe(cx, target, purpose, purpose.priority()) else {
            return;
        };
        cx.timers.set(Timer::Probe(seq), cx.now, timeout);

        let ping = Ping {
            sender: cx.sender(),
            seq,
            target,
            period: cx.period_phase(),
            gossip,
        };
        self.send_ping(cx, to, ping, purpose);
    }

    /// Pings `member` over TCP, which works where UDP is blocked. Skipped while too many streams
    /// are open.
    pub fn ping_over_tcp(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        member: NameHash,
        priority: Priority,
    ) {
        if cx.exchange_count() >= STREAMS_MAX {
            return cx.count_dropped(Queue::Streams);
        }

        let exchange = cx.new_exchange_id();
        let purpose = Purpose::Stream(exchange);
        self.open_tcp_ping(
            cx,
            piggyback,
            member,
            purpose,
            priority,
            (exchange, Exchange::Ping),
        );
    }

    /// Like [`Self::ping_over_tcp`], for another `purpose`.
    pub(super) fn ping_over_tcp_for(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        member: NameHash,
        purpose: Purpose,
    ) {
        if cx.exchange_count() >= STREAMS_MAX {
            return cx.count_dropped(Queue::Streams);
        }

        let exchange = cx.new_exchange_id();
        self.open_tcp_ping(
            cx,
            piggyback,
            member,
            purpose,
            purpose.priority(),
            (exchange, Exchange::Ping),
        );
    }

    /// Pings the holder of a contested name over TCP. A host without the process refuses the
    /// connection at once, whereas a paused process stays silent.
    pub fn ping_name_holder(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        stream: StreamId,
        member: NameHash,
    ) {
        let until = cx.now + STREAM_PING_TIMEOUT;
        let exchange = (cx.new_exchange_id(), Exchange::AskHolder { stream, until });
        self.open_tcp_ping(
            cx,
            piggyback,
            member,
            Purpose::Admission(stream),
            Priority::Exempt,
            exchange,
        );
    }

    /// Opens a stream and sends a ping on it. Returns whether it did.
    pub(super) fn open_tcp_ping(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        member: NameHash,
        purpose: Purpose,
        priority: Priority,
        (exchange, carried): (ExchangeId, Exchange),
    ) -> bool {
        let (Some(to), Some(target)) = (cx.address_of(member), cx.target(member)) else {
            return false;
        };
        let Some(seq) = self.open_probe(cx, target, purpose, priority) else {
            return false;
        };
        cx.timers
            .set(Timer::Probe(seq), cx.now, STREAM_PING_TIMEOUT);

        let budget = cx.datagram_budget();
        let mut ping = build_ping(cx, piggyback, seq, target, purpose, budget);
        complete_stream_ping(&mut ping, purpose);
        cx.open_exchange(
            exchange,
            carried,
            to,
            &[Message::Ping(ping)],
            STREAM_PING_TIMEOUT,
        );
        true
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
        let round_trip = cx.now.since(probe.sent_at);

        // A late ack raises the timeout but does not affect the loss estimate.
        if !probe.timed_out && probe.purpose.measures_loss() {
            cx.loss.answered();
        }

        // A member answers all its queued pings when a stall ends, and those acks can overtake each other.
        let may_have_stalled = probe.timed_out && cx.is_stalling(member);
        if may_have_stalled && probe.is_lost {
            cx.loss.retract();
        }

        cx.emit(Event::ProbeAnswered(round_trip));
        let now = cx.now;
        let period = cx.config.probe_period;
        if let Some(contact) = cx.record_reply(member, probe.sent_at)
            && transport == Transport::Datagram
        {
            contact.path_delay.record(probe.sent_at, now);

            // The allowance covers a stall, and no timeout covers a long pause. Counting either would only
            // delay the next detection.
            let usual = contact.path_delay.get();
            let is_outlier = !usual.is_zero() && round_trip > ACK_DELAYS * usual;
            let is_interruption = is_outlier && (may_have_stalled || round_trip > period);
            if !is_interruption {
                contact.round_trip.record(round_trip);
            }
            cx.backoff.record(member, probe.sent_at, now);
        }

        self.record_path_ack(cx, probe);
        self.record_transport(cx, member, transport);
        if probe.timed_out {
            ProbeOutcome::Late
        } else {
            ProbeOutcome::Acked
        }
    }

    /// Counts the unanswered probes sent before `asked_at` as lost, since `member` was alive then.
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

/// Builds a ping with as much gossip as fits into `budget` bytes.
pub(super) fn build_ping(
    cx: &mut Context,
    piggyback: &mut Piggyback,
    seq: ProbeSeq,
    target: Target,
    purpose: Purpose,
    budget: usize,
) -> Ping {
    let flags = Flags {
        quiet: cx.is_quiet(),
    };
    let peer = Some(target.member);
    let fill = match purpose {
        Purpose::Scheduled => Fill::Heartbeats,
        _ => Fill::Updates,
    };
    let mut gossip = piggyback.build(cx, peer, budget, flags, fill);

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

/// Builds the ack for `ping` in at most `budget` bytes.
pub fn build_ack(
    cx: &mut Context,
    piggyback: &mut Piggyback,
    ping: &Ping,
    budget: usize,
    quiet: bool,
    fill: Fill,
) -> Message {
    // The stall must not be crowded out, because its absence means that this node is steady.
    let stall = cx.own_stall().map(Extension::stall);
    let room = budget.saturating_sub(stall.as_ref().map_or(0, Extension::encoded_bytes));
    let mut gossip = piggyback.build(cx, Some(ping.sender.member), room, Flags { quiet }, fill);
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

/// Builds the reply to a ping that was meant for another member or generation.
pub fn build_wrong_target(cx: &Context, ping: &Ping, budget: usize) -> Message {
    let own = cx.table.get(cx.local.hash);
    let record = own.map(|entry| cx.datagram_update(cx.local.hash, entry));
    let fits = |update: &Update| wire::update_bytes(update) + 48 <= budget;
    Message::WrongTarget(WrongTarget {
        sender: cx.sender(),
        seq: ping.seq,
        updates: Vec::from_iter(record.filter(fits)).into(),
    })
}

/// The metric label for a probe.
pub fn probe_kind(purpose: Purpose) -> ProbeKind {
    match purpose {
        Purpose::Relayed { .. } => ProbeKind::Relayed,
        Purpose::Stream(_)
        | Purpose::LinkTest(Transport::Stream)
        | Purpose::Diagnosis(Inquiry::Stream | Inquiry::FullStream)
        | Purpose::TcpRelay { .. }
        | Purpose::CallBack { .. } => ProbeKind::Stream,
        _ => ProbeKind::Direct,
    }
}
