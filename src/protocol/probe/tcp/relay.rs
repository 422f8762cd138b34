//! Indirect probes over TCP, as the requester and as the relay.
//!
//! The *requester* asks a *relay* to ping a target for it. The relay replies with an ack, or with a *nack* if the
//! target stays silent.
//!
//! A relay that gets no UDP from the requester may get none from the target either. It therefore pings the
//! target over both transports, and nacks only when the TCP ping has timed out.

use crate::member::NameHash;
use crate::protocol::context::{Context, Exchange, Punctuality};
use crate::protocol::gossip::Piggyback;
use crate::protocol::interface::effects::StreamId;
use crate::protocol::probe::indirect::{build_nack, build_relayed_ack, may_relay};
use crate::protocol::probe::pending::{Probe, Purpose};
use crate::protocol::probe::relay_limiter::RELAYING_MAX;
use crate::protocol::probe::tcp::ping::{STREAM_PING_TIMEOUT, STREAMS_MAX};
use crate::protocol::probe::{Priority, Prober};
use crate::protocol::stats::{Queue, Rejection};
use crate::wire::{Message, PingReq};

impl Prober {
    /// The active members that answer only over TCP, and so can be asked to relay only that way.
    pub fn tcp_relays(&self, cx: &Context) -> impl Iterator<Item = NameHash> {
        self.paths
            .tcp_only()
            .filter(|&member| cx.table.is_active(member))
    }

    /// The miss rate to assume for TCP pings. Unlike the general estimate, it ignores blocked UDP.
    pub fn tcp_miss_rate(&self, cx: &Context) -> f64 {
        self.paths.loss().max(cx.health.miss_floor(cx.now))
    }

    /// Asks `relay` over TCP to ping `member`.
    pub fn ping_through_tcp(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        relay: NameHash,
        member: NameHash,
    ) {
        if cx.exchange_count() >= STREAMS_MAX {
            return cx.count_dropped(Queue::Streams);
        }

        // The relay nacks only after its own TCP ping has timed out.
        let timeout = 2 * STREAM_PING_TIMEOUT;
        // The caller has checked the probe budget for its whole round of probes, so this one may use the reserve.
        let opened = self.open_ping_req(cx, piggyback, relay, member, Priority::Reserved, timeout);
        if let Some((to, request)) = opened {
            let exchange = cx.new_exchange_id();
            cx.open_exchange(exchange, Exchange::PingReq, to, &[request], timeout);
        }
    }

    /// Pings the target of a request that arrived on `stream`, within the relay limits.
    pub fn serve_tcp_ping_req(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        stream: StreamId,
        request: &PingReq,
    ) {
        let member = request.target.member;
        if !may_relay(cx, request) || !cx.table.is_active(member) {
            cx.reject(Rejection::WrongTarget);
            return cx.answer(stream, &[]);
        }

        let is_full = self.pending.relaying() >= RELAYING_MAX || cx.exchange_count() >= STREAMS_MAX;
        if is_full || !self.relay_limiter.take(cx.now, request.sender.member) {
            cx.drop_for_limit(Queue::Relays);
            return cx.answer(stream, &[]);
        }

        let seq = request.seq;
        self.ping_over_tcp_for(cx, piggyback, member, Purpose::TcpRelay { stream, seq });

        // An ack to this ping is not forwarded by itself, but `answer_tcp_ping_req` sees that the member has answered.
        // Like all work for other members, it is exempt from the probe budget.
        let udp_ping = Purpose::Path { large: false };
        self.ping_at_priority(cx, piggyback, member, udp_ping, Priority::Exempt);
    }

    /// Sends the outcome of `probe` to the member that has requested it over TCP.
    pub fn answer_tcp_ping_req(&self, cx: &mut Context, probe: &Probe, punctuality: Punctuality) {
        let Purpose::TcpRelay { stream, seq } = probe.purpose else {
            return;
        };
        let member = probe.target.member;

        // An answer over either transport counts.
        let reply = if cx.answered_at(member) >= Some(probe.sent_at) {
            Some(Message::RelayedAck(build_relayed_ack(cx, seq)))
        } else if punctuality == Punctuality::Late || cx.is_restarting(member) {
            // This node's own delay, or the announced restart, explains the silence.
            None
        } else {
            let miss_rate = self.tcp_miss_rate(cx);
            Some(Message::Nack(build_nack(cx, seq, member, miss_rate)))
        };
        cx.answer(stream, reply.as_slice());
    }
}
