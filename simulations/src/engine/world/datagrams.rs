//! Sending and delivery of datagrams.

use std::net::SocketAddr;

use rumord::protocol::{Input, Transmit};
use rumord::wire::{Carrier, MessageKind};

use super::{Checking, Scheduled, World};
use crate::engine::process::{Arrival, Condition, Process, ProcessId, SOCKET_PACKETS_MAX};
use crate::engine::queue::Class;
use crate::engine::streams::Frames;
use crate::net::network::{Content, Dropped, Packet, Sending};

impl World {
    /// Sends a core's outgoing message.
    pub(super) fn transmit(&mut self, id: ProcessId, transmit: Transmit) {
        let process = &mut self.processes[id.0];
        if process.condition == Condition::IoBlocked {
            process.send_later(transmit);
            return;
        }

        match transmit {
            Transmit::Datagram { to, payload } => {
                let from = process.address;
                self.note_datagram(id, "send", &payload, to);
                self.check_datagram(id, &payload);
                let is_push = kind_of(&payload) == MessageKind::News.as_str();
                self.network
                    .topology
                    .count(from, to, payload.len(), is_push);

                let packet = Packet {
                    from,
                    to,
                    payload: self.encrypt_datagram(id, to, payload),
                    content: Content::Intact,
                };
                let sending = self.network.send(self.now, packet);
                self.dispatch(sending, to);
            }
            Transmit::Open {
                exchange,
                to,
                frames,
                timeout,
            } => {
                self.check_frames(id, &frames);
                let frames = self.encrypt_request(id, to, frames);
                self.open_stream(id, exchange, to, frames, timeout);
            }
            Transmit::Answer { stream, frames } => {
                self.check_frames(id, &frames);
                let frames = self.encrypt_reply(id, stream, frames);
                self.answer_stream(id, stream, frames);
            }
        }
    }

    fn note_datagram(&mut self, id: ProcessId, verb: &str, payload: &[u8], other: SocketAddr) {
        if self.trace.is_on() {
            let (kind, bytes) = (kind_of(payload), payload.len());
            let rest = format_args!("{kind} {bytes} {other}");
            let process = Some(&self.processes[id.0]);
            self.trace.note(self.now, process, verb, rest);
        }
    }

    fn check_datagram(&mut self, id: ProcessId, payload: &[u8]) {
        if self.options.checking == Checking::Everything {
            let sound = self.checker.invariant_datagram_fits_and_decodes(
                self.now,
                &self.processes[id.0],
                payload,
                self.options.config.datagram_bytes_max,
            );
            self.report(sound);
        }
    }

    /// Puts a datagram that was sent into the queue.
    pub(super) fn dispatch(&mut self, sending: Sending, to: SocketAddr) {
        if let Sending::Dropped(reason) = sending {
            self.note_lost(reason, to);
        }
        for (at, packet) in sending.arrivals() {
            self.queue
                .push(at, Class::Delivery, Scheduled::Datagram(packet));
        }
    }

    fn note_lost(&mut self, reason: Dropped, to: SocketAddr) {
        let reason = reason.as_str();
        self.trace
            .note(self.now, None, "lose", format_args!("{reason} {to}"));
    }

    /// A datagram reaches an address.
    pub(super) fn arrive(&mut self, packet: Packet) {
        let to = packet.to;
        let Some(id) = self.listener(to) else {
            let reason = self.network.drop(Dropped::NoListener);
            return self.note_lost(reason, to);
        };
        let process = &self.processes[id.0];
        let lost = match process.condition {
            Condition::Running if !self.scheduler.manages(id) => {
                return self.take_datagram(id, &packet);
            }
            Condition::Outage => Some(Dropped::Outage),
            _ => (process.waiting_datagrams() >= SOCKET_PACKETS_MAX).then_some(Dropped::SocketFull),
        };
        if let Some(reason) = lost {
            let reason = self.network.drop(reason);
            return self.note_lost(reason, to);
        }
        self.deliver(id, Arrival::Datagram(packet));
    }

    /// Hands something to a process, or lets it wait there.
    pub(super) fn deliver(&mut self, id: ProcessId, arrival: Arrival) {
        let process = &mut self.processes[id.0];
        match process.condition {
            Condition::Running if self.scheduler.manages(id) => {
                process.inbox.push_back(arrival);
                self.wait_for_cpu(id);
            }
            Condition::Running => self.take(id, arrival),
            // The end of a stream is a timer's work, and timers run while IO is blocked.
            Condition::IoBlocked
                if matches!(arrival, Arrival::Ended { .. } | Arrival::Closed { .. }) =>
            {
                self.take(id, arrival);
            }
            Condition::Stopped => {}
            Condition::Paused | Condition::Outage | Condition::IoBlocked => {
                process.inbox.push_back(arrival);
            }
        }
    }

    /// The core handles something that has arrived.
    pub(super) fn take(&mut self, id: ProcessId, arrival: Arrival) {
        match arrival {
            Arrival::Datagram(packet) => self.take_datagram(id, &packet),
            Arrival::Request {
                stream,
                from,
                frames,
            } => {
                let frames = self.decrypt_frames(id, Some(stream), frames);
                for frame in &self.tampered(id, frames) {
                    let request = Input::Request {
                        stream,
                        from,
                        frame,
                    };
                    self.feed(id, request);
                }
            }
            Arrival::Answer { exchange, frames } => {
                let frames = self.decrypt_frames(id, None, frames);
                for frame in &self.tampered(id, frames) {
                    self.feed(id, Input::Reply { exchange, frame });
                }
                self.feed(id, Input::ExchangeEnded { exchange });
            }
            Arrival::Closed { stream } => self.feed(id, Input::StreamClosed { stream }),
            Arrival::Ended { exchange } => self.feed(id, Input::ExchangeEnded { exchange }),
        }
    }

    /// Rewrites `frame` to simulate the injected bug.
    fn tamper(&self, id: ProcessId, frame: &[u8], carrier: Carrier) -> Option<Vec<u8>> {
        let Process { node, cluster, .. } = &self.processes[id.0];
        self.options
            .tampering
            .rewrite(node, cluster, frame, carrier)
    }

    fn tampered(&self, id: ProcessId, mut frames: Frames) -> Frames {
        for frame in &mut frames {
            if let Some(rewritten) = self.tamper(id, frame, Carrier::Stream) {
                *frame = rewritten;
            }
        }
        frames
    }

    fn take_datagram(&mut self, id: ProcessId, packet: &Packet) {
        self.network.note_delivered();
        if packet.content == Content::Damaged {
            self.checker.note_damaged();
        }
        let from = packet.from;
        self.note_datagram(id, "hear", &packet.payload, from);
        let Some(opened) = self.decrypt_datagram(id, from, &packet.payload) else {
            return;
        };
        let rewritten = self.tamper(id, &opened, Carrier::Datagram);
        let payload = rewritten.as_deref().unwrap_or(&opened);
        self.feed(id, Input::Datagram { from, payload });
    }

    /// Delivers `payload` to a process immediately, from any source address.
    pub fn inject(&mut self, from: SocketAddr, id: ProcessId, payload: &[u8]) {
        self.checker.note_damaged();
        self.feed(id, Input::Datagram { from, payload });
    }
}

/// The name of the message kind in `payload`.
pub(crate) fn kind_of(payload: &[u8]) -> &'static str {
    let kind = payload
        .get(rumord::wire::HEADER_BYTES - 1)
        .and_then(|&byte| MessageKind::from_wire(byte));
    kind.map_or("unknown", MessageKind::as_str)
}
