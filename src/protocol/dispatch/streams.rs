//! Routes TCP messages: the requests on incoming streams, and the replies on outgoing ones, which are *exchanges*.
//!
//! Both sides of a join are in [`joins`](super::joins).

use super::Subsystems;
use crate::protocol::context::{Context, Exchange, RequestSource};
use crate::protocol::interface::effects::{ExchangeId, RefusalReason, StreamId};
use crate::protocol::lifecycle::{JoinRoute, Lifecycle};
use crate::protocol::stats::{Rejection, Transport};
use crate::protocol::sync::ReplySource;
use crate::protocol::{metadata, probe, sync};
use crate::wire;
use crate::wire::{Carrier, DecodeError, Message, RefusalCode};

impl Subsystems {
    /// Handles a frame on an incoming stream.
    pub(super) fn on_request(&mut self, cx: &mut Context, stream: StreamId, frame: &[u8]) {
        let message = match wire::decode(cx.cluster, frame, Carrier::Stream) {
            Ok(message) => message,
            Err(error) => {
                cx.reject(error.into());
                // A node of another cluster is told so, which lets it explain its failed join. Otherwise the stream
                // is just closed.
                if error == DecodeError::Cluster {
                    cx.refuse(stream, RefusalCode::CLUSTER, None);
                } else {
                    cx.answer(stream, &[]);
                }
                return;
            }
        };
        cx.count_received(&message, Transport::Stream, frame.len());

        // A watch, the idle connection that reveals this node's exit, handles its own frames.
        if self.watches.enabled && self.watches.incoming.on_request(cx, stream, &message) {
            return;
        }

        // A *silent* node has yielded its name to another process, and keeps trying to join. It also tries through
        // this joiner, because its only peer may have moved, and it would otherwise keep asking the old address.
        if let Message::Join(join) = &message
            && cx.is_silent()
        {
            self.lifecycle.join_through_joiner(cx, &join.record.record);
        }

        let source = RequestSource::Stream(stream);
        match message {
            Message::Ping(ping) => {
                let mut answer = self.answer_ping(cx, &ping, cx.datagram_budget());
                probe::complete_stream_ack(cx, &ping, &mut answer);
                cx.answer(stream, &[answer]);
            }
            Message::Checkpoint(checkpoint) => sync::answer_checkpoint(cx, stream, &checkpoint),
            Message::QueryRequest(request) => self.queries.on_request(cx, source, request),
            // A node that has yielded its name must not act for it in the requests below.
            message
                if cx.is_silent() && !self.lifecycle.conflict.serves_while_silent(cx, &message) =>
            {
                cx.refuse(stream, RefusalCode::UNAVAILABLE, None);
            }
            Message::PingReq(request) => self.on_tcp_ping_req(cx, stream, &request),
            Message::Join(join) => self.on_join(cx, stream, join),
            // A digest asks to exchange the records in which two tables differ. While this node is joining and
            // downloads a large table, that would transfer the same records and slow the download.
            Message::Digest(_) if cx.is_downloading() => cx.answer_busy(stream, Vec::new()),
            Message::Digest(digest) => self.sync.on_digest(cx, source, &digest),
            Message::Delta(delta) => self.on_delta(cx, source, &delta),
            Message::Pull(pull) => self.metadata.on_pull(cx, stream, &pull),
            Message::EventPull(pull) => self.piggyback.events.on_event_pull(cx, stream, &pull),
            Message::EventHeads(heads) => self.piggyback.events.on_event_heads(cx, source, &heads),
            _ => {
                cx.reject(Rejection::WrongTransport);
                cx.answer(stream, &[]);
            }
        }
    }

    /// Handles a frame on an outgoing stream.
    pub(super) fn on_reply(&mut self, cx: &mut Context, exchange: ExchangeId, frame: &[u8]) {
        let Some(purpose) = cx.exchange_purpose(exchange) else {
            cx.reject(Rejection::Unsolicited);
            return;
        };

        let message = match wire::decode(cx.cluster, frame, Carrier::Stream) {
            Ok(message) => message,
            Err(error) => {
                cx.reject(error.into());
                if let (Exchange::Join { address, .. }, DecodeError::Cluster) = (purpose, error) {
                    self.abandon_join(cx, exchange, address, RefusalReason::Cluster);
                }
                return;
            }
        };
        cx.count_received(&message, Transport::Stream, frame.len());
        self.prober.on_stream_reply(cx, exchange);

        match (purpose, message) {
            (Exchange::Ping | Exchange::AskHolder { .. }, Message::Ack(ack)) => {
                self.on_stream_ack(cx, &ack)
            }
            (Exchange::Ping | Exchange::AskHolder { .. }, Message::WrongTarget(answer)) => {
                self.on_wrong_target(cx, &answer);
            }
            (Exchange::PingReq, Message::Nack(nack)) => self.on_tcp_nack(cx, &nack),
            (Exchange::PingReq, Message::RelayedAck(ack)) => self.on_tcp_relayed_ack(cx, &ack),
            (Exchange::Join { address, asked }, message) => {
                let route = JoinRoute {
                    seed: address,
                    asked,
                };
                self.on_join_reply(cx, exchange, route, message);
            }
            (Exchange::Tables, Message::Difference(answer)) => {
                self.on_difference(cx, ReplySource::Stream(exchange), &answer);
            }
            // The request only pushed this node's record, so the answer is of no interest.
            (Exchange::Announce, Message::Difference(_) | Message::Busy(_)) => {}
            (Exchange::Tables, Message::Busy(_)) => {
                self.sync.on_busy(cx, &mut self.prober, exchange)
            }
            (Exchange::Checkpoint { began }, Message::CheckpointReached(member)) => {
                self.checkpoints.on_reached(cx, began, member);
            }
            (Exchange::Pull { .. }, Message::MetadataPart(part)) => {
                self.parts.add(cx, exchange, &part);
            }
            (Exchange::Pull { member }, Message::Values(values)) => {
                self.on_values(cx, exchange, member, &values);
            }
            (Exchange::EventHeads { .. }, Message::EventHeads(heads)) => {
                self.note_reply_from(cx, heads.sender.member);
                self.piggyback.events.on_heads_reply(cx, exchange, &heads);
            }
            (Exchange::EventPull { member }, Message::EventAges(ages)) => {
                self.piggyback
                    .events
                    .on_event_ages(cx, exchange, member, &ages);
            }
            (Exchange::EventPull { member }, Message::EventValues(values)) => {
                cx.observe_sender(&values.sender);
                self.note_reply_from(cx, values.sender.member);
                self.piggyback
                    .events
                    .on_event_values(cx, exchange, member, &values);
            }
            (Exchange::Query { .. }, Message::QueryStatus(status)) => {
                self.queries.origin.on_status(cx, status);
            }
            _ => cx.reject(Rejection::Unsolicited),
        }
    }

    /// Handles the end of an outgoing stream.
    pub(super) fn on_exchange_ended(&mut self, cx: &mut Context, exchange: ExchangeId) {
        self.prober.on_stream_ended(cx, exchange);
        match cx.close_exchange(exchange) {
            Some(Exchange::Join { address, .. }) => {
                let Lifecycle { joins, rejoin, .. } = &mut self.lifecycle;
                joins.on_failed(cx, rejoin, &mut self.piggyback.events, address);
            }
            Some(Exchange::Tables) => self.sync.on_stream_ended(cx, &mut self.prober, exchange),
            Some(Exchange::Query { id, member }) => {
                self.queries.origin.on_stream_ended(cx, id, member)
            }
            Some(Exchange::Checkpoint { .. }) => self.checkpoints.ask(cx),
            Some(Exchange::Pull { member }) => metadata::on_fetch_ended(cx, exchange, member),
            Some(Exchange::EventPull { member }) => self
                .piggyback
                .events
                .on_event_pull_failed(cx, exchange, member),
            // This stream asked whether the holder of a joiner's name is still running. An end before the timeout
            // means that nothing listens at the holder's address.
            Some(Exchange::AskHolder { stream, until }) if cx.now < until => {
                self.lifecycle.admissions.on_holder_refused(cx, stream);
            }
            Some(
                Exchange::EventHeads { .. }
                | Exchange::Announce
                | Exchange::Ping
                | Exchange::PingReq
                | Exchange::AskHolder { .. },
            )
            | None => {}
        }
    }

    /// Handles an outgoing stream that the peer's host refused.
    pub(super) fn on_exchange_refused(&mut self, cx: &mut Context, exchange: ExchangeId) {
        // Only a refused ping is evidence, and only about the generation that it was meant for.
        if let Some(target) = self.prober.tcp_ping_target(exchange)
            && cx.target(target.member) == Some(target)
        {
            let member = target.member;
            if self.watches.enabled {
                self.membership.on_ping_refused(member);
            }

            // The refusal suggests that the process is gone, so its silence is no longer excused as a possible
            // stall. That does not hold if TCP to the member fails anyway: a firewall rejects it whether or not the
            // member runs.
            if !self.prober.is_tcp_failing(member) {
                self.membership
                    .waive_allowance(cx, &mut self.piggyback, &mut self.prober, member);
            }
        }

        self.on_exchange_ended(cx, exchange);
    }
}
