//! Sends the outgoing messages of a process, and delivers datagrams and stream frames to its core,
//! the protocol state machine.
//!
//! A running process handles an arrival at once. A stalled one, or one that shares a CPU, finds it
//! in its inbox later.

use std::net::SocketAddr;

use rumord::internals::wire::{Carrier, MessageKind};
use rumord::protocol::{Input, Transmit};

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
                self.trace_datagram(id, "send", &payload, to);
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
                self.schedule_arrivals(sending, to);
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

    fn trace_datagram(&mut self, id: ProcessId, verb: &str, payload: &[u8], peer: SocketAddr) {
        if self.trace.is_on() {
            let kind = kind_of(payload);
            let bytes = payload.len();
            let rest = format_args!("{kind} {bytes} {peer}");
            let process = Some(&self.processes[id.0]);
            self.trace.note(self.now, process, verb, rest);
        }
    }

    fn check_datagram(&mut self, id: ProcessId, payload: &[u8]) {
        if self.options.checking == Checking::Everything {
            let result = self.checker.invariant_datagram_fits_and_decodes(
                self.now,
                &self.processes[id.0],
                payload,
                self.options.config.datagram_bytes_max,
            );
            self.report_if_violated(result);
        }
    }

    /// Schedules the arrival of a datagram and of its duplicate, or traces its loss.
    pub(super) fn schedule_arrivals(&mut self, sending: Sending, to: SocketAddr) {
        if let Sending::Dropped(reason) = sending {
            self.trace_loss(reason, to);
        }
        for (at, packet) in sending.arrivals() {
            self.queue
                .push(at, Class::Delivery, Scheduled::Datagram(packet));
        }
    }

    fn trace_loss(&mut self, reason: Dropped, to: SocketAddr) {
        let reason = reason.as_str();
        self.trace
            .note(self.now, None, "lose", format_args!("{reason} {to}"));
    }

    /// Handles a datagram that has reached its destination address.
    pub(super) fn on_datagram(&mut self, packet: Packet) {
        let to = packet.to;
        let Some(id) = self.listener(to) else {
            let reason = self.network.drop(Dropped::NoListener);
            return self.trace_loss(reason, to);
        };

        let process = &self.processes[id.0];
        let drop_reason = match process.condition {
            Condition::Running if !self.scheduler.manages(id) => {
                return self.handle_datagram(id, &packet);
            }
            Condition::Outage => Some(Dropped::Outage),
            _ => (process.waiting_datagrams() >= SOCKET_PACKETS_MAX).then_some(Dropped::SocketFull),
        };
        if let Some(reason) = drop_reason {
            let reason = self.network.drop(reason);
            return self.trace_loss(reason, to);
        }

        self.deliver(id, Arrival::Datagram(packet));
    }

    /// Passes an arrival to the core of a process, or queues it in the inbox if the core cannot run now.
    pub(super) fn deliver(&mut self, id: ProcessId, arrival: Arrival) {
        let process = &mut self.processes[id.0];
        match process.condition {
            Condition::Running if self.scheduler.manages(id) => {
                process.inbox.push_back(arrival);
                self.wait_for_cpu(id);
            }
            Condition::Running => self.handle_arrival(id, arrival),
            // A timeout can end a stream, and timers keep running while IO is blocked.
            Condition::IoBlocked
                if matches!(arrival, Arrival::Ended { .. } | Arrival::Closed { .. }) =>
            {
                self.handle_arrival(id, arrival);
            }
            Condition::Stopped => {}
            Condition::Paused | Condition::Outage | Condition::IoBlocked => {
                process.inbox.push_back(arrival);
            }
        }
    }

    /// Decrypts an arrival and passes it to the core.
    pub(super) fn handle_arrival(&mut self, id: ProcessId, arrival: Arrival) {
        match arrival {
            Arrival::Datagram(packet) => self.handle_datagram(id, &packet),
            Arrival::Request {
                stream,
                from,
                frames,
            } => {
                let frames = self.decrypt_frames(id, Some(stream), frames);
                for frame in &self.rewrite_frames(id, frames) {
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
                for frame in &self.rewrite_frames(id, frames) {
                    self.feed(id, Input::Reply { exchange, frame });
                }
                self.feed(id, Input::ExchangeEnded { exchange });
            }
            Arrival::Closed { stream } => self.feed(id, Input::StreamClosed { stream }),
            Arrival::Ended { exchange } => self.feed(id, Input::ExchangeEnded { exchange }),
        }
    }

    /// Rewrites `frame` to simulate the injected bug.
    fn rewrite_frame(&self, id: ProcessId, frame: &[u8], carrier: Carrier) -> Option<Vec<u8>> {
        let Process { node, cluster, .. } = &self.processes[id.0];
        self.options
            .injected_bug
            .rewrite(node, cluster, frame, carrier)
    }

    fn rewrite_frames(&self, id: ProcessId, mut frames: Frames) -> Frames {
        for frame in &mut frames {
            if let Some(rewritten) = self.rewrite_frame(id, frame, Carrier::Stream) {
                *frame = rewritten;
            }
        }
        frames
    }

    fn handle_datagram(&mut self, id: ProcessId, packet: &Packet) {
        self.network.note_delivered();
        if packet.content == Content::Damaged {
            self.checker.note_damaged();
        }

        let from = packet.from;
        self.trace_datagram(id, "hear", &packet.payload, from);
        let Some(opened) = self.decrypt_datagram(id, from, &packet.payload) else {
            return;
        };

        let rewritten = self.rewrite_frame(id, &opened, Carrier::Datagram);
        let payload = rewritten.as_deref().unwrap_or(&opened);
        self.feed(id, Input::Datagram { from, payload });
    }

    /// Delivers `payload` to a process immediately, from any source address.
    pub fn inject(&mut self, from: SocketAddr, id: ProcessId, payload: &[u8]) {
        // The payload may claim anything, so it disables the same checks as a corrupted packet.
        self.checker.note_damaged();
        self.feed(id, Input::Datagram { from, payload });
    }
}

/// The name of the message kind in `payload`.
pub(crate) fn kind_of(payload: &[u8]) -> &'static str {
    let kind = payload
        // The kind is the last byte of the header.
        .get(rumord::internals::wire::HEADER_BYTES - 1)
        .and_then(|&byte| MessageKind::from_wire(byte));
    kind.map_or("unknown", MessageKind::as_str)
}
