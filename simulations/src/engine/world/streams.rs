//! Moves each TCP exchange through its steps: connect, request and answer, or a refusal or timeout.
//!
//! The caller opens the connection and knows it as an exchange. The callee accepts it and knows it
//! as a stream. A step that meets a cut path is dropped, so the caller's timeout ends the exchange.

use std::net::SocketAddr;
use std::time::Duration;

use rumord::protocol::{ExchangeId, Input, StreamId};

use super::{Scheduled, World};
use crate::engine::process::{Arrival, Condition, ProcessId};
use crate::engine::queue::Class;
use crate::engine::streams::{Connection, ConnectionId, Frames, Step};
use crate::net::rules::TransportFilter;

/// The one-way delay to a firewall that rejects a connection.
const REJECTION_DELAY: Duration = Duration::from_micros(100);
/// The exchange id of a connection that no process has opened.
const NO_EXCHANGE: ExchangeId = ExchangeId(u64::MAX);

/// Why an exchange ended without an answer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StreamFailure {
    Refused,
    Timeout,
}

impl StreamFailure {
    fn trace_verb(self) -> &'static str {
        match self {
            StreamFailure::Refused => "refused",
            StreamFailure::Timeout => "timeout",
        }
    }
}

impl World {
    /// Opens a connection that will carry the request `frames`.
    pub(super) fn open_stream(
        &mut self,
        caller: ProcessId,
        exchange: ExchangeId,
        to: SocketAddr,
        frames: Frames,
        timeout: Duration,
    ) {
        let from = self.processes[caller.0].address;
        let id = self.connections.open(Connection {
            caller,
            exchange,
            from,
            to,
            callee: None,
        });
        self.trace_stream(caller, "connect", id, frames.len(), to);

        let delay = self.segment_delay(from, to);
        self.schedule_stream_step(delay, id, Step::Connect(frames));
        self.schedule_stream_step(timeout, id, Step::Timeout);
    }

    /// The travel time of an empty segment. A firewall that rejects causes no retransmissions.
    pub(super) fn segment_delay(&mut self, from: SocketAddr, to: SocketAddr) -> Duration {
        if self.is_rejected(from, to) {
            REJECTION_DELAY
        } else {
            self.network.stream_delay(from, to, 0)
        }
    }

    /// Sends the callee's answer, unless the connection has ended.
    pub(super) fn answer_stream(&mut self, callee: ProcessId, stream: StreamId, frames: Frames) {
        if self.exits.owns(stream) {
            return self.end_watch(stream, frames);
        }

        let id = ConnectionId::of(stream);
        let open = self.connections.get(id);
        if let Some(connection) = open.filter(|connection| connection.callee == Some(callee)) {
            let bytes = frames.iter().map(Vec::len).sum();
            let delay = self
                .network
                .stream_delay(connection.to, connection.from, bytes);
            self.schedule_stream_step(delay, id, Step::Answer(frames));
        }
    }

    fn schedule_stream_step(&mut self, after: Duration, id: ConnectionId, step: Step) {
        let scheduled_event = Scheduled::Stream(id, step);
        self.queue
            .push(self.now + after, Class::Delivery, scheduled_event);
    }

    /// Advances a connection by one step, unless it has ended.
    pub(super) fn on_stream(&mut self, id: ConnectionId, step: Step) {
        let Some(connection) = self.connections.get(id) else {
            return;
        };
        match step {
            Step::Connect(frames) => self.on_connect(id, connection, frames),
            Step::Request(frames) => self.on_stream_request(id, connection, frames),
            Step::Answer(frames) => self.on_stream_answer(id, connection, frames),
            Step::Refused => self.fail_stream(id, connection, StreamFailure::Refused),
            Step::Timeout => self.fail_stream(id, connection, StreamFailure::Timeout),
        }
    }

    /// Whether either direction of a connection is cut. Every step needs both directions, because TCP
    /// acknowledges it.
    pub(super) fn is_stream_cut(&self, connection: Connection) -> bool {
        let Connection { from, to, .. } = connection;
        let rules = self.network.rules();
        let is_silent = |address: SocketAddr| {
            let listener = self.listeners.get(&address);
            listener.is_some_and(|id| self.processes[id.0].condition == Condition::Outage)
                || self.failed_hosts.contains(&address)
        };

        rules.is_cut(from, to, TransportFilter::Streams)
            || rules.is_cut(to, from, TransportFilter::Streams)
            || is_silent(from)
            || is_silent(to)
    }

    fn on_connect(&mut self, id: ConnectionId, connection: Connection, frames: Frames) {
        if self.is_rejected(connection.from, connection.to) {
            return self.schedule_stream_step(Duration::ZERO, id, Step::Refused);
        }
        if self.is_stream_cut(connection) {
            return;
        }

        let Connection { from, to, .. } = connection;
        let return_delay = self.network.stream_delay(to, from, 0);
        // The kernel accepts connections for a paused process.
        let Some(&callee) = self.listeners.get(&to) else {
            return self.schedule_stream_step(return_delay, id, Step::Refused);
        };

        self.connections.accept(id, callee);
        let bytes = frames.iter().map(Vec::len).sum();
        let request_delay = self.network.stream_delay(from, to, bytes);
        self.schedule_stream_step(return_delay + request_delay, id, Step::Request(frames));
    }

    fn on_stream_request(&mut self, id: ConnectionId, connection: Connection, frames: Frames) {
        let Some(callee) = connection.callee else {
            return;
        };
        if self.is_stream_cut(connection) || !self.processes[callee.0].is_up() {
            return;
        }

        let from = connection.from;
        self.trace_stream(callee, "request", id, frames.len(), from);
        let stream = id.stream();
        self.deliver(
            callee,
            Arrival::Request {
                stream,
                from,
                frames,
            },
        );
    }

    fn on_stream_answer(&mut self, id: ConnectionId, connection: Connection, frames: Frames) {
        if self.is_stream_cut(connection) {
            return;
        }
        self.close_stream(id, connection);
        let Connection {
            caller,
            exchange,
            to,
            ..
        } = connection;
        self.trace_stream(caller, "answer", id, frames.len(), to);
        self.deliver(caller, Arrival::Answer { exchange, frames });
    }

    /// Closes both ends of a connection at the same instant.
    fn close_stream(&mut self, id: ConnectionId, connection: Connection) {
        self.connections.close(id);
        self.notify_callee_of_close(id, connection);
    }

    fn notify_callee_of_close(&mut self, id: ConnectionId, connection: Connection) {
        if let Some(callee) = connection.callee {
            let stream = id.stream();
            self.deliver(callee, Arrival::Closed { stream });
        }
    }

    fn fail_stream(&mut self, id: ConnectionId, connection: Connection, failure: StreamFailure) {
        self.close_stream(id, connection);
        let Connection {
            caller,
            exchange,
            to,
            ..
        } = connection;
        self.trace_stream(caller, failure.trace_verb(), id, 0, to);

        // Exit detection counts a refusal as evidence. A reset of an accepted connection is no refusal.
        let is_refused =
            failure == StreamFailure::Refused && connection.callee.is_none() && self.exits.enabled;
        if is_refused && self.processes[caller.0].condition == Condition::Running {
            self.feed(caller, Input::ExchangeRefused { exchange });
        } else {
            self.deliver(caller, Arrival::Ended { exchange });
        }
    }

    /// Ends the connections of a stopped process. Those that it opened are closed. Those that it accepted
    /// are reset, unless its host has failed too.
    pub(super) fn reset_streams(&mut self, process: ProcessId) {
        for (id, connection) in self.connections.abandon(process) {
            self.notify_callee_of_close(id, connection);
        }

        if self.failed_hosts.contains(&self.address(process)) {
            return;
        }
        for id in self.connections.accepted_by(process) {
            if let Some(connection) = self.connections.get(id) {
                let return_delay = self.network.stream_delay(connection.to, connection.from, 0);
                self.schedule_stream_step(return_delay, id, Step::Refused);
            }
        }
    }

    /// Delivers a frame from any source on a new stream and discards the reply.
    pub fn inject_frame(&mut self, from: SocketAddr, id: ProcessId, frame: &[u8]) {
        // The frame may claim anything, so it disables the same checks as a corrupted packet.
        self.checker.note_damaged();
        let stream = self.allocate_orphan_stream(id, from);
        let request = Input::Request {
            stream,
            from,
            frame,
        };
        self.feed(id, request);
        self.feed(id, Input::StreamClosed { stream });
    }

    /// Allocates a stream whose caller has already gone, so that replies are dropped.
    pub(super) fn allocate_orphan_stream(
        &mut self,
        callee: ProcessId,
        from: SocketAddr,
    ) -> StreamId {
        let id = self.connections.open(Connection {
            caller: callee,
            exchange: NO_EXCHANGE,
            from,
            to: self.processes[callee.0].address,
            callee: None,
        });
        self.connections.close(id);
        id.stream()
    }

    /// Checks that outgoing frames decode and fit the size limit.
    pub(super) fn check_frames(&mut self, process: ProcessId, frames: &Frames) {
        for frame in frames {
            let result = self.checker.invariant_frame_fits_and_decodes(
                self.now,
                &self.processes[process.0],
                frame,
            );
            self.report_if_violated(result);
        }
    }

    fn trace_stream(
        &mut self,
        process: ProcessId,
        verb: &str,
        id: ConnectionId,
        frame_count: usize,
        peer: SocketAddr,
    ) {
        let process = Some(&self.processes[process.0]);
        let stream = id.stream().0;
        self.trace.note(
            self.now,
            process,
            verb,
            format_args!("{stream} {frame_count} {peer}"),
        );
    }
}
