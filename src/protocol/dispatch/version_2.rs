//! Routes the message types since wire version 2, over either transport.

use std::net::SocketAddr;

use super::Subsystems;
use crate::protocol::context::{Context, Exchange, RequestSource};
use crate::protocol::outbox::{ExchangeId, StreamId};
use crate::protocol::stats::{Direction, Rejection, Transport};
use crate::protocol::sync;
use crate::wire::{Carrier, MessageKind, MessageV2};

impl Subsystems {
    pub(super) fn on_v2_datagram(&mut self, cx: &mut Context, from: SocketAddr, frame: &[u8]) {
        match decode(cx, frame, Transport::Datagram) {
            Some(MessageV2::QueryRequest(request)) => {
                let bytes = frame.len();
                self.queries
                    .on_request(cx, RequestSource::Datagram { from, bytes }, request);
            }
            Some(MessageV2::QueryStatus(status)) => self.queries.origin.on_status(cx, status),
            Some(MessageV2::Coordinate(message)) => self.locator.on_exchange(cx, from, &message),
            Some(MessageV2::Returned((node_id, address))) => {
                self.lifecycle.on_peer_returned(cx, node_id, address);
            }
            Some(MessageV2::AgedEvents((ages, events))) => {
                cx.count_message(
                    Direction::Received,
                    MessageKind::Events,
                    Transport::Datagram,
                );
                self.piggyback.events.on_events(cx, &events, Some(&ages));
            }
            Some(MessageV2::SampledAcks((samples, acks))) => {
                cx.count_message(
                    Direction::Received,
                    MessageKind::EventAcks,
                    Transport::Datagram,
                );
                self.piggyback.events.on_event_acks(cx, &acks, &samples);
            }
            Some(_) => cx.reject(Rejection::WrongTransport),
            None => {}
        }
    }

    pub(super) fn on_v2_request(&mut self, cx: &mut Context, stream: StreamId, frame: &[u8]) {
        match decode(cx, frame, Transport::Stream) {
            Some(MessageV2::QueryRequest(request)) => {
                let source = RequestSource::Stream(stream);
                return self.queries.on_request(cx, source, request);
            }
            Some(MessageV2::Checkpoint(checkpoint)) => {
                return sync::answer_checkpoint(cx, stream, &checkpoint);
            }
            Some(_) => cx.reject(Rejection::WrongTransport),
            None => {}
        }

        cx.answer(stream, &[]);
    }

    pub(super) fn on_v2_reply(&mut self, cx: &mut Context, exchange: ExchangeId, frame: &[u8]) {
        let message = decode(cx, frame, Transport::Stream);
        match (message, cx.exchange_purpose(exchange)) {
            (Some(MessageV2::EventAges(ages)), Some(Exchange::EventPull { member })) => {
                self.piggyback
                    .events
                    .on_event_ages(cx, exchange, member, &ages);
            }
            (Some(MessageV2::MetadataPart(part)), Some(Exchange::Pull { .. })) => {
                self.parts.add(cx, exchange, &part);
            }
            (Some(MessageV2::CheckpointReached(member)), Some(Exchange::Checkpoint { began })) => {
                self.checkpoints.on_reached(cx, began, member);
            }
            (Some(MessageV2::QueryStatus(status)), _) => {
                self.prober.on_stream_reply(cx, exchange);
                self.queries.origin.on_status(cx, status);
            }
            (Some(_), _) => cx.reject(Rejection::Unsolicited),
            (None, _) => {}
        }
    }
}

/// Decodes a frame and counts it as received or rejected.
fn decode(cx: &mut Context, frame: &[u8], transport: Transport) -> Option<MessageV2> {
    let carrier = match transport {
        Transport::Datagram => Carrier::Datagram,
        Transport::Stream => Carrier::Stream,
    };

    match MessageV2::decode(cx.cluster, frame, carrier) {
        Ok(message) => {
            let bytes = frame.len() as u64;
            cx.stats.bytes.add((Direction::Received, transport), bytes);
            Some(message)
        }
        Err(error) => {
            cx.reject(error.into());
            None
        }
    }
}
