//! Sends datagrams, opens and answers streams, and limits the size of replies.
//!
//! An outgoing TCP stream, with one request and its reply, is called an *exchange*. A *seed* is an address
//! through which this node tries to join. The *holder* of a name is the member that the table lists under it.

use std::net::SocketAddr;
use std::time::Duration;

use super::Context;
use crate::member::NameHash;
use crate::protocol::config::Spreading;
use crate::protocol::interface::effects::{Event, ExchangeId, StreamId, Transmit};
use crate::protocol::stats::{Direction, Transport};
use crate::time::Instant;
use crate::wire;
use crate::wire::{Busy, List, Message, MessageKind, RefusalCode, Refused, SEALING_BYTES, Sender};

/// The time for which a stream that carries a table may make no progress.
pub const TABLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest life of a stream that keeps making progress.
pub const TRANSFER_TIME_MAX: Duration = Duration::from_secs(300);

/// The transport on which a request arrived.
#[derive(Clone, Copy, Debug)]
pub enum RequestSource {
    Datagram { from: SocketAddr, bytes: usize },
    Stream(StreamId),
}

/// The purpose of an outgoing stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exchange {
    /// A join request.
    Join {
        /// The seed on whose behalf the request is sent.
        address: SocketAddr,
        /// The destination: the seed itself or a member it redirected to.
        asked: SocketAddr,
    },
    /// A comparison of the two member tables, which exchanges the records that differ.
    Tables,
    /// The local record, pushed after an address change.
    Announce,
    /// A fetch of this member's metadata.
    Pull { member: NameHash },
    /// A comparison with this member of how far each has received the user events.
    EventHeads { member: NameHash },
    /// A fetch of user events from this member.
    EventPull { member: NameHash },
    /// A query request to this member.
    Query { id: u64, member: NameHash },
    /// A question whether a member has all records that this node had at a checkpoint. `began` identifies the
    /// round.
    Checkpoint { began: Instant },
    /// A ping, tracked as a pending probe.
    Ping,
    /// A request for an indirect probe, tracked likewise.
    PingReq,
    /// A ping to the holder of a contested name.
    AskHolder {
        /// The joiner's stream.
        stream: StreamId,
        /// The end of the timeout. A stream that ends unanswered before then was refused, and did not time out.
        until: Instant,
    },
}

impl Context {
    /// The sender header for outgoing messages.
    pub fn sender(&self) -> Sender {
        let heartbeat = self.heartbeat();
        Sender {
            member: self.local.hash,
            generation: heartbeat.generation,
            version: heartbeat.version,
        }
    }

    /// The maximum datagram payload before encryption.
    pub fn datagram_budget(&self) -> usize {
        self.config.datagram_bytes_max - SEALING_BYTES
    }

    /// The maximum size of the reply to a request of `bytes`. Unless the member recently answered
    /// from the same address, the reply may not exceed the request. That prevents amplification
    /// through forged source addresses.
    pub fn reply_budget(&self, sender: &Sender, from: SocketAddr, bytes: usize) -> usize {
        let proven =
            self.address_of(sender.member) == Some(from) && self.answered_recently(sender.member);
        // The infection mode exists to study plain SWIM, whose acks must have room for updates.
        let trusting = self.config.spreading == Spreading::Infection;
        if proven || trusting {
            self.datagram_budget()
        } else {
            bytes.min(self.datagram_budget())
        }
    }

    /// Sends a datagram.
    pub fn send(&mut self, to: SocketAddr, message: &Message) {
        self.send_measured(to, message);
    }

    /// Sends a datagram and returns its size.
    pub fn send_measured(&mut self, to: SocketAddr, message: &Message) -> usize {
        let payload = self.encode(message, Transport::Datagram);
        let bytes = payload.len();
        debug_assert!(
            bytes <= self.datagram_budget(),
            "a {:?} of {bytes} bytes",
            message.kind()
        );

        self.count_sent(Transport::Datagram, Some(to), bytes);
        self.effects
            .outbox
            .transmits
            .push(Transmit::Datagram { to, payload });
        bytes
    }

    /// Whether `message` fits into a datagram.
    pub fn fits_datagram(&self, message: &Message) -> bool {
        wire::encode(self.cluster, message).len() <= self.datagram_budget()
    }

    /// Allocates the id for an outgoing stream.
    pub fn new_exchange_id(&mut self) -> ExchangeId {
        self.next_exchange += 1;
        ExchangeId(self.next_exchange)
    }

    /// Opens a stream to `to` and sends `messages` as the request.
    pub fn open_exchange(
        &mut self,
        exchange: ExchangeId,
        purpose: Exchange,
        to: SocketAddr,
        messages: &[Message],
        timeout: Duration,
    ) {
        let frames = self.encode_stream(messages);
        self.exchanges.insert(exchange, purpose);
        self.count_sent(
            Transport::Stream,
            Some(to),
            frames.iter().map(Vec::len).sum(),
        );
        self.effects.outbox.transmits.push(Transmit::Open {
            exchange,
            to,
            frames,
            timeout,
        });
    }

    /// Stops expecting replies on an outgoing stream and returns its purpose.
    pub fn close_exchange(&mut self, exchange: ExchangeId) -> Option<Exchange> {
        self.exchanges.remove(&exchange)
    }

    /// The purpose of an open outgoing stream.
    pub fn exchange_purpose(&self, exchange: ExchangeId) -> Option<Exchange> {
        self.exchanges.get(&exchange).copied()
    }

    /// The purposes of all open outgoing streams.
    pub fn open_exchanges(&self) -> impl Iterator<Item = &Exchange> {
        self.exchanges.values()
    }

    /// Records that a large table is arriving on `exchange`.
    pub fn note_download(&mut self, exchange: ExchangeId) {
        self.download = Some(exchange);
    }

    /// Whether a large table is arriving. Other transfers of the same records would only slow it down.
    pub fn is_downloading(&self) -> bool {
        self.download
            .is_some_and(|exchange| self.exchanges.contains_key(&exchange))
    }

    /// The number of open outgoing streams.
    pub fn exchange_count(&self) -> usize {
        self.exchanges.len()
    }

    /// Answers a request, which closes its stream.
    pub fn answer(&mut self, stream: StreamId, messages: &[Message]) {
        let frames = self.encode_stream(messages);
        self.answer_frames(stream, frames);
    }

    /// Like [`Self::answer`], for encoded messages.
    pub fn answer_frames(&mut self, stream: StreamId, frames: Vec<Vec<u8>>) {
        let to = self
            .current_sender
            .and_then(|sender| self.address_of(sender));
        self.count_sent(Transport::Stream, to, frames.iter().map(Vec::len).sum());
        self.effects
            .outbox
            .transmits
            .push(Transmit::Answer { stream, frames });
    }

    /// Refuses a request. A joiner whose name is taken or forgotten also gets the record of the name's `holder`.
    pub fn refuse(&mut self, stream: StreamId, reason: RefusalCode, holder: Option<NameHash>) {
        let record = holder.and_then(|member| self.table.get(member));
        let record = record.map(|entry| self.record_update(entry));
        let holder = record.into_iter().collect::<Vec<_>>().into();
        self.answer(stream, &[Message::Refused(Refused { reason, holder })]);
    }

    /// Answers that this node is overloaded and suggests `others`.
    pub fn answer_busy(&mut self, stream: StreamId, others: Vec<SocketAddr>) {
        self.stats.busy += 1;
        let busy = Busy {
            others: others.into(),
            extensions: List::default(),
        };
        self.answer(stream, &[Message::Busy(busy)]);
    }

    /// Encodes and counts `messages`. Their bytes are counted only when the frames are sent.
    pub fn encode_stream(&mut self, messages: &[Message]) -> Vec<Vec<u8>> {
        messages
            .iter()
            .map(|message| self.encode(message, Transport::Stream))
            .collect()
    }

    /// Encodes a message for a stream and counts it as sent.
    pub fn encode_frame(&mut self, message: &Message) -> Vec<u8> {
        let frame = self.encode(message, Transport::Stream);
        self.count_sent(Transport::Stream, None, frame.len());
        frame
    }

    /// Encodes and counts an outgoing message.
    fn encode(&mut self, message: &Message, transport: Transport) -> Vec<u8> {
        self.count_message(Direction::Sent, message.kind(), transport);
        wire::encode(self.cluster, message)
    }

    /// Counts a message, but not its bytes.
    fn count_message(&mut self, direction: Direction, kind: MessageKind, by: Transport) {
        self.stats.messages.add((direction, kind, by), 1);
    }

    /// Notifies the caller of the bytes sent to other zones since the last call.
    pub fn report_zone_traffic(&mut self) {
        if let bytes @ 1.. = std::mem::take(&mut self.bytes_to_other_zones) {
            self.emit(Event::SentToOtherZones(bytes));
        }
    }

    fn count_sent(&mut self, transport: Transport, to: Option<SocketAddr>, bytes: usize) {
        if to.is_some_and(|address| self.table.is_in_other_zone(address)) {
            self.bytes_to_other_zones += bytes as u64;
        }
        self.stats
            .bytes
            .add((Direction::Sent, transport), bytes as u64);
    }

    /// Counts an incoming message.
    pub fn count_received(&mut self, message: &Message, by: Transport, bytes: usize) {
        self.count_message(Direction::Received, message.kind(), by);
        self.stats
            .bytes
            .add((Direction::Received, by), bytes as u64);
    }
}
