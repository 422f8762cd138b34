//! Decodes each UDP datagram, and routes its message to the subsystem that handles it.

use std::net::SocketAddr;

use super::Subsystems;
use crate::protocol::context::{Context, RequestSource};
use crate::protocol::membership::{self, Source};
use crate::protocol::metadata::Fragments;
use crate::protocol::probe::{Priority, Purpose};
use crate::protocol::stats::{Rejection, Transport};
use crate::protocol::sync::ReplySource;
use crate::wire;
use crate::wire::{Carrier, DecodeError, Message, News};

impl From<DecodeError> for Rejection {
    fn from(error: DecodeError) -> Self {
        match error {
            DecodeError::NotOurs => Rejection::NotOurs,
            DecodeError::Version => Rejection::Version,
            DecodeError::Cluster => Rejection::Cluster,
            DecodeError::Sealed => Rejection::Sealing,
            DecodeError::Plain => Rejection::Plain,
            DecodeError::UnknownType => Rejection::UnknownType,
            DecodeError::Malformed => Rejection::Malformed,
        }
    }
}

impl Subsystems {
    /// Decodes and handles a datagram.
    pub(super) fn on_datagram(&mut self, cx: &mut Context, from: SocketAddr, payload: &[u8]) {
        match &wire::decode(cx.cluster, payload, Carrier::Datagram) {
            Err(error) => cx.reject((*error).into()),
            Ok(message) => {
                cx.count_received(message, Transport::Datagram, payload.len());
                self.prober.record_datagram(cx, message);
                self.on_message(cx, from, payload.len(), message);

                // A handler that accepts a message sets `current_sender`.
                if let Some(sender) = cx.current_sender {
                    self.membership.note_udp_from(cx, &self.prober, sender);
                }
            }
        }
    }

    fn on_message(&mut self, cx: &mut Context, from: SocketAddr, bytes: usize, message: &Message) {
        let source = RequestSource::Datagram { from, bytes };
        match message {
            Message::Ping(ping) => {
                // The source address can be forged, so the size of the reply is limited.
                let budget = cx.reply_budget(&ping.sender, from, bytes);
                let mut answer = self.answer_ping(cx, ping, budget);
                self.locator.attach(cx, &mut answer, budget);
                cx.send(from, &answer);
                // A node that still needs a member table can ask the pinger for one.
                self.lifecycle.join_through(cx, from, ping);
            }
            Message::Ack(ack) => self.on_ack(cx, ack),
            Message::PingReq(request) => self.on_ping_req(cx, from, bytes, request),
            Message::Nack(nack) => self.on_nack(cx, nack),
            Message::RelayedAck(ack) => self.on_relayed_ack(cx, ack),
            Message::WrongTarget(answer) => self.on_wrong_target(cx, answer),
            Message::News(news) => self.on_news(cx, news),
            // A digest asks to exchange the records in which two tables differ. While this node is joining and
            // downloads a large table, that would transfer the same records and slow the download.
            Message::Digest(_) if cx.is_downloading() => {}
            Message::Digest(digest) => self.sync.on_digest(cx, source, digest),
            Message::Delta(delta) => self.on_delta(cx, source, delta),
            Message::Difference(answer) => {
                self.on_difference(cx, ReplySource::Datagram(from), answer);
            }
            Message::Returned((node_id, address)) => {
                self.lifecycle.on_peer_returned(cx, *node_id, *address);
            }
            Message::Events(events) => self.piggyback.events.on_events(cx, events, None),
            Message::AgedEvents((ages, events)) => {
                self.piggyback.events.on_events(cx, events, Some(ages));
            }
            Message::EventAcks(acks) => self.piggyback.events.on_event_acks(cx, acks, &[]),
            Message::SampledAcks((samples, acks)) => {
                self.piggyback.events.on_event_acks(cx, acks, samples);
            }
            Message::EventHeads(heads) => self.piggyback.events.on_event_heads(cx, source, heads),
            Message::KeyringPush(push) => self.piggyback.keys.on_keyring(cx, push),
            Message::KeyringSummary(held) => self.piggyback.keys.on_key_ids(cx, held),
            Message::QueryRequest(request) => self.queries.on_request(cx, source, request.clone()),
            Message::QueryStatus(status) => self.queries.origin.on_status(cx, status.clone()),
            Message::Coordinate(exchange) => self.locator.on_exchange(cx, from, exchange),
            // These messages travel only over TCP.
            Message::Checkpoint(_)
            | Message::CheckpointReached(_)
            | Message::Join(_)
            | Message::Table(_)
            | Message::Busy(_)
            | Message::Refused(_)
            | Message::Superseded(_)
            | Message::Pull(_)
            | Message::MetadataPart(_)
            | Message::Values(_)
            | Message::EventPull(_)
            | Message::EventAges(_)
            | Message::EventValues(_) => cx.reject(Rejection::WrongTransport),
        }
    }

    /// Handles pushed gossip, and the requests and reports in its extensions.
    fn on_news(&mut self, cx: &mut Context, news: &News) {
        cx.observe_sender(&news.sender);
        self.merge_gossip(cx, &news.gossip);
        // A sender that suspects this node may be waiting for the refutation.
        membership::answer_accuser(cx, news);

        // The fingerprint is the hash of the sender's table, and the holders are the members known to share it.
        self.piggyback
            .gossip
            .on_fingerprint(cx, &news.sender, &news.gossip);
        self.piggyback.gossip.answer_holders(cx, news);

        // A peer may report events that it has lost, or that it knows a later state of this node than the node
        // itself does, as after a revert to a snapshot.
        self.piggyback.events.on_gap_report(cx, news);
        self.piggyback.events.on_ahead(cx, news);

        // A member whose TCP is blocked asks for this node's large metadata in UDP fragments.
        if Fragments::is_request(cx, news) {
            let member = news.sender.member;
            if cx.answered_recently(member) {
                self.fragments.serve(cx, member);
            } else {
                // The reply is large and the request could be forged, so this node first pings the member. The
                // member repeats its request, which is served once it has answered.
                self.prober.ping_at_priority(
                    cx,
                    &mut self.piggyback,
                    member,
                    Purpose::Contact,
                    Priority::Auxiliary,
                );
            }
        }

        // The message may also bring the last fragment of a record that this node has asked for.
        if let Some(record) = self.fragments.receive(cx, news) {
            self.merge_whole(cx, record, Source::Peer);
        }
    }
}
