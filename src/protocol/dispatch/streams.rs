//! Routes TCP messages.

use std::net::SocketAddr;

use super::Subsystems;
use crate::protocol::context::{Context, Exchange, RequestSource};
use crate::protocol::gossip::bare_gossip;
use crate::protocol::interface::effects::{ExchangeId, RefusalReason, StreamId};
use crate::protocol::membership::Source;
use crate::protocol::stats::{Rejection, Transport};
use crate::protocol::sync::ReplySource;
use crate::protocol::{lifecycle, membership, metadata, probe, sync};
use crate::util::situation;
use crate::wire;
use crate::wire::{Carrier, DecodeError, Extension, Message, News, RefusalCode, Table};

impl Subsystems {
    /// Handles a frame on an incoming stream.
    pub(super) fn on_request(&mut self, cx: &mut Context, stream: StreamId, frame: &[u8]) {
        let message = match wire::decode(cx.cluster, frame, Carrier::Stream) {
            Ok(message) => message,
            Err(error) => {
                cx.reject(error.into());
                if error == DecodeError::Cluster {
                    cx.refuse(stream, RefusalCode::CLUSTER, None);
                } else {
                    cx.answer(stream, &[]);
                }
                return;
            }
        };
        cx.count_received(&message, Transport::Stream, frame.len());

        if self.watches.enabled && self.watches.incoming.on_request(cx, stream, &message) {
            return;
        }
        // A silent node asks the joiner in turn even if it serves the request. Its only peer may
        // have moved, and it would keep asking the old address.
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
            message if cx.is_silent() && !self.lifecycle.serves_while_silent(cx, &message) => {
                cx.refuse(stream, RefusalCode::UNAVAILABLE, None);
            }
            Message::PingReq(request) => self.on_tcp_ping_req(cx, stream, &request),
            Message::Join(join) => {
                situation::note_if("silent-node-serves-a-join", || cx.is_silent());
                if let Some(join) = self.lifecycle.hold_join(cx, stream, join) {
                    self.serve_join(cx, stream, join);
                }
            }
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
                    cx.close_exchange(exchange);
                    self.lifecycle
                        .on_join_refused(cx, address, RefusalReason::Cluster);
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
                self.on_join_reply(cx, exchange, address, asked, message);
            }
            (Exchange::Tables, Message::Difference(answer)) => {
                self.on_difference(cx, ReplySource::Stream(exchange), &answer);
            }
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

    fn on_join_reply(
        &mut self,
        cx: &mut Context,
        exchange: ExchangeId,
        address: SocketAddr,
        asked: SocketAddr,
        message: Message,
    ) {
        let route = lifecycle::JoinRoute {
            seed: address,
            asked,
        };

        match message {
            Message::EventHeads(heads) => {
                self.piggyback.events.on_join_heads(exchange, &heads);
            }
            Message::KeyringPush(incoming) => {
                if !self.piggyback.keys.merge(cx, &incoming) {
                    cx.reject(Rejection::Unsolicited);
                }
            }
            Message::News(news) => {
                self.lifecycle.on_table_mark(cx, exchange, &news.gossip);
                self.lifecycle.adopt_awaited_restarts(cx, &news.gossip);
                self.merge_updates(cx, &news.gossip.updates, &[]);
            }
            Message::Table(table) => {
                self.on_join_table(cx, exchange, (address, asked), &table);
            }
            Message::Refused(refused) => {
                cx.close_exchange(exchange);
                self.lifecycle.on_refused(
                    cx,
                    &mut self.piggyback,
                    &mut self.prober,
                    &mut self.membership,
                    route,
                    &refused,
                );
            }
            Message::Busy(busy) => {
                cx.close_exchange(exchange);
                self.lifecycle.on_join_busy(cx, address, &busy);
            }
            Message::Superseded(superseded) => {
                cx.close_exchange(exchange);
                self.lifecycle.on_superseded(
                    cx,
                    &mut self.piggyback,
                    &mut self.membership,
                    route,
                    superseded.generation,
                );
            }
            _ => cx.reject(Rejection::Unsolicited),
        }
    }

    /// Handles the end of an outgoing stream.
    pub(super) fn on_exchange_ended(&mut self, cx: &mut Context, exchange: ExchangeId) {
        self.prober.on_stream_ended(cx, exchange);
        match cx.close_exchange(exchange) {
            Some(Exchange::Join { address, .. }) => {
                let events = &mut self.piggyback.events;
                self.lifecycle.on_join_failed(cx, events, address);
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
            Some(Exchange::AskHolder { stream, until }) if cx.now < until => {
                self.lifecycle.on_holder_refused(cx, stream);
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
        if let Some(target) = self.prober.tcp_ping_target(exchange)
            && cx.target(target.member) == Some(target)
        {
            let member = target.member;
            if self.watches.enabled {
                self.membership.on_ping_refused(member);
            }

            // A firewall that rejects TCP does so whether or not the member is running.
            if !self.prober.is_tcp_failing(member) {
                self.membership
                    .waive_allowance(cx, &mut self.piggyback, &mut self.prober, member);
            }
        }

        self.on_exchange_ended(cx, exchange);
    }

    /// Answers the requests that no longer wait for this node's own join.
    pub(super) fn serve_held_joins(&mut self, cx: &mut Context) {
        for (stream, join) in self.lifecycle.release_joins(cx) {
            self.serve_join(cx, stream, join);
        }
    }

    fn serve_join(&mut self, cx: &mut Context, stream: StreamId, join: wire::Join) {
        if join.extensions.has(Extension::HAS_PEERS) {
            self.lifecycle.expect_cluster(cx);
        }

        let admitted =
            self.lifecycle
                .on_join_request(cx, &mut self.piggyback, &mut self.prober, stream, join);
        if let Some(joiner) = admitted {
            self.admit(cx, stream, &joiner);
        }
    }

    /// Admits a joiner whose name turned out to be free.
    pub(super) fn admit_pending(&mut self, cx: &mut Context, stream: StreamId) {
        if let Some(joiner) = self.lifecycle.take_admission(cx, stream) {
            self.admit(cx, stream, &joiner);
        }
    }

    fn admit(&mut self, cx: &mut Context, stream: StreamId, request: &wire::Join) {
        let joiner = &request.record;
        let member = joiner.record.name.hash();
        if !lifecycle::check_generation(cx, stream, joiner) {
            return;
        }
        if !self.sync.reserve_stream(cx, stream) {
            return lifecycle::redirect_joiner(cx, stream, member);
        }

        self.merge_record(cx, joiner, Source::Peer);
        membership::invite_refutation(cx, &joiner.record);
        self.lifecycle.on_admitted(cx, &mut self.piggyback.events);

        cx.current_sender = Some(member);
        let is_new = request.extensions.has(Extension::NEW_MEMBER);
        self.answer_table(cx, stream, is_new);

        // A request could overtake this answer. A newcomer would then pass its empty table off as a whole one.
        if !(is_new && self.lifecycle.is_in_minority(cx)) {
            self.lifecycle.join_through_any(cx);
        }
    }

    /// Sends a joiner the event marks, the keyring and the table.
    fn answer_table(&self, cx: &mut Context, stream: StreamId, is_new: bool) {
        let mut answer = self.piggyback.events.heads_for_joiner(cx, is_new);
        answer.extend(self.piggyback.keys.ring_for_joiner(cx));

        let marks = [
            self.lifecycle.table_mark(cx),
            self.lifecycle.awaited_restarts(cx),
        ];
        for mark in marks.into_iter().flatten() {
            let sender = cx.sender();
            let mut gossip = bare_gossip(cx, Vec::new());
            gossip.extensions.push(mark);
            answer.push(Message::News(News { sender, gossip }));
        }

        answer.extend(metadata::announcements_for_joiner(cx).map(|update| {
            Message::News(News {
                sender: cx.sender(),
                gossip: bare_gossip(cx, vec![update]),
            })
        }));

        answer.extend(sync::table_frames(cx).into_iter().map(Message::Table));
        cx.answer(stream, &answer);
    }

    fn on_join_table(
        &mut self,
        cx: &mut Context,
        exchange: ExchangeId,
        (address, asked): (SocketAddr, SocketAddr),
        table: &Table,
    ) {
        let seed = table.sender.member;
        let of_seed = table
            .records
            .iter()
            .find(|update| update.record.name.hash() == seed);
        if of_seed.is_some_and(|update| cx.reject_if_incompatible(&update.record)) {
            cx.close_exchange(exchange);
            return self
                .lifecycle
                .on_join_refused(cx, address, RefusalReason::Version);
        }

        cx.current_sender = Some(seed);
        self.merge_records(cx, &table.records, Source::JoinTable);
        for update in table.records.iter() {
            membership::invite_refutation(cx, &update.record);
        }

        cx.observe_sender(&table.sender);
        // A reply through a balancer or a NAT gateway does not show that probes reach the seed again.
        if !self.membership.is_isolated() || cx.address_of(seed) == Some(asked) {
            self.note_reply_from(cx, seed);
        }

        if table.last {
            cx.close_exchange(exchange);
            self.lifecycle.on_table(cx, exchange, seed);
            self.piggyback.events.begin_events(cx, exchange, seed);
            self.lifecycle
                .on_joined(cx, &mut self.piggyback, &mut self.prober, address, seed);
            metadata::start_fetches(cx);
        } else {
            cx.note_download(exchange);
        }
    }
}
