//! The model checker's network: puts what nodes send in flight, and delivers or drops it.
//!
//! A connection carries one request and one answer, each of which is a single message in flight.

use std::net::SocketAddr;

use rumord::internals::wire::Carrier;
use rumord::protocol::{Input, StreamId, Transmit};

use super::cluster::{CLUSTER, Cluster};
use super::in_flight::{Connection, Content, InFlightMessage};
use super::transitions;
use super::violation::Violation;

impl Cluster {
    /// Checks what the node at `index` sends, and puts it in flight.
    pub(super) fn transmit(&mut self, index: usize, transmit: Transmit) -> Result<(), Violation> {
        self.check_sent(&transmit)?;
        let from = self.seats[index].address;

        match transmit {
            Transmit::Datagram { to, payload } => {
                self.flights.send(InFlightMessage::new(
                    to,
                    Content::Datagram { from, payload },
                ));
            }
            Transmit::Open {
                exchange,
                to,
                frames,
                timeout,
            } => {
                let stream = Connection::number(index, self.seats[index].starts, exchange);
                self.connections.push(Connection {
                    stream,
                    caller: (index, exchange),
                    callee: None,
                    until: self.now + timeout,
                });
                let request = Content::Request {
                    stream,
                    from,
                    frames,
                };
                self.flights.send(InFlightMessage::new(to, request));
            }
            Transmit::Answer { stream, frames } => {
                // An answer on a connection that has closed is dropped.
                if let Some(connection) = self.connection(stream)
                    && connection.callee == Some(index)
                {
                    let (caller, _) = connection.caller;
                    let to = self.seats[caller].address;
                    let answer = Content::Answer {
                        stream,
                        from,
                        frames,
                    };
                    self.flights.send(InFlightMessage::new(to, answer));
                }
            }
        }
        Ok(())
    }

    fn check_sent(&self, transmit: &Transmit) -> Result<(), Violation> {
        let bytes_max = self.config().datagram_bytes_max;
        let check = |frame: &Vec<u8>| transitions::check_sent(frame, Carrier::Stream, bytes_max);
        match transmit {
            Transmit::Datagram { payload, .. } => {
                transitions::check_sent(payload, Carrier::Datagram, bytes_max)
            }
            Transmit::Open { frames, .. } | Transmit::Answer { frames, .. } => {
                frames.iter().try_for_each(check)
            }
        }
    }

    fn connection(&self, stream: StreamId) -> Option<Connection> {
        self.connections
            .iter()
            .copied()
            .find(|connection| connection.stream == stream)
    }

    /// Delivers a message.
    ///
    /// # Errors
    /// An invariant does not hold afterwards.
    pub fn deliver(&mut self, message: &InFlightMessage) -> Result<(), Violation> {
        let Some(index) = self.seat_at(message.to) else {
            return Ok(());
        };

        match &message.content {
            Content::Datagram { from, payload } => {
                let rewritten = self.apply_injected_bug(index, payload, Carrier::Datagram);
                let payload = rewritten.as_deref().unwrap_or(payload);
                self.feed(
                    index,
                    Input::Datagram {
                        from: *from,
                        payload,
                    },
                )
            }
            Content::Request {
                stream,
                from,
                frames,
            } => self.deliver_request(index, *stream, *from, frames),
            Content::Answer { stream, frames, .. } => {
                let Some(connection) = self.connection(*stream) else {
                    return Ok(());
                };
                let (_, exchange) = connection.caller;
                for frame in frames {
                    let rewritten = self.apply_injected_bug(index, frame, Carrier::Stream);
                    let frame = rewritten.as_deref().unwrap_or(frame);
                    self.feed(index, Input::Reply { exchange, frame })?;
                }
                self.close(*stream)
            }
        }
    }

    /// Accepts a connection and delivers its request. A node that is down refuses the connection.
    fn deliver_request(
        &mut self,
        index: usize,
        stream: StreamId,
        from: SocketAddr,
        frames: &[Vec<u8>],
    ) -> Result<(), Violation> {
        if !self.runs(index) {
            return self.close(stream);
        }
        let connection = self
            .connections
            .iter_mut()
            .find(|connection| connection.stream == stream);
        let Some(connection) = connection else {
            return Ok(());
        };

        connection.callee = Some(index);
        for frame in frames {
            let rewritten = self.apply_injected_bug(index, frame, Carrier::Stream);
            let frame = rewritten.as_deref().unwrap_or(frame);
            let request = Input::Request {
                stream,
                from,
                frame,
            };
            self.feed(index, request)?;
        }
        Ok(())
    }

    /// Rewrites `frame` to simulate the injected bug. Returns `None` if the frame is unchanged.
    fn apply_injected_bug(&self, index: usize, frame: &[u8], carrier: Carrier) -> Option<Vec<u8>> {
        let node = self.seats[index].node.as_deref()?;
        self.injected_bug.rewrite(node, CLUSTER, frame, carrier)
    }

    /// Drops a message. For a stream, this closes the connection.
    ///
    /// # Errors
    /// An invariant does not hold afterwards.
    pub fn lose(&mut self, message: &InFlightMessage) -> Result<(), Violation> {
        match message.stream() {
            Some(stream) => self.close(stream),
            None => Ok(()),
        }
    }

    /// Closes a connection, drops its messages in flight and notifies both ends.
    pub(super) fn close(&mut self, stream: StreamId) -> Result<(), Violation> {
        let Some(connection) = self.connection(stream) else {
            return Ok(());
        };

        self.connections.retain(|other| other.stream != stream);
        self.flights
            .drop_where(|message| message.stream() == Some(stream));

        let (caller, exchange) = connection.caller;
        self.feed(caller, Input::ExchangeEnded { exchange })?;
        match connection.callee {
            Some(callee) => self.feed(callee, Input::StreamClosed { stream }),
            None => Ok(()),
        }
    }
}
