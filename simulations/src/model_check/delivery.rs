//! Delivery and loss of datagrams and stream frames.

use std::net::SocketAddr;

use rumord::protocol::{Input, StreamId, Transmit};
use rumord::wire::Carrier;

use super::cluster::{CLUSTER, Cluster};
use super::in_flight::{Connection, Content, InFlightMessage};
use super::transitions;
use super::violation::Violation;

impl Cluster {
    pub(super) fn transmit(&mut self, seat: usize, transmit: Transmit) -> Result<(), Violation> {
        self.check_sent(&transmit)?;
        let (from, life) = (self.seats[seat].address, self.seats[seat].life);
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
                let stream = Connection::number(seat, life, exchange);
                self.connections.push(Connection {
                    stream,
                    caller: (seat, exchange),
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
                let taken = self.connection(stream);
                if let Some(open) = taken.filter(|open| open.callee == Some(seat)) {
                    let to = self.seats[open.caller.0].address;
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
        let most = self.config().datagram_bytes_max;
        let check = |frame: &Vec<u8>| transitions::check_sent(frame, Carrier::Stream, most);
        match transmit {
            Transmit::Datagram { payload, .. } => {
                transitions::check_sent(payload, Carrier::Datagram, most)
            }
            Transmit::Open { frames, .. } | Transmit::Answer { frames, .. } => {
                frames.iter().try_for_each(check)
            }
        }
    }

    fn connection(&self, stream: StreamId) -> Option<Connection> {
        let mut all = self.connections.iter().copied();
        all.find(|connection| connection.stream == stream)
    }

    /// Delivers a message.
    ///
    /// # Errors
    /// An invariant does not hold afterwards.
    pub fn deliver(&mut self, flight: &InFlightMessage) -> Result<(), Violation> {
        let Some(seat) = self.seat_at(flight.to) else {
            return Ok(());
        };
        match &flight.content {
            Content::Datagram { from, payload } => {
                let heard = self.heard(seat, payload, Carrier::Datagram);
                let payload = heard.as_deref().unwrap_or(payload);
                self.feed(
                    seat,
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
            } => self.take_request(seat, *stream, *from, frames),
            Content::Answer { stream, frames, .. } => {
                let Some(Connection { caller, .. }) = self.connection(*stream) else {
                    return Ok(());
                };
                let exchange = caller.1;
                for frame in frames {
                    let heard = self.heard(seat, frame, Carrier::Stream);
                    let frame = heard.as_deref().unwrap_or(frame);
                    self.feed(seat, Input::Reply { exchange, frame })?;
                }
                self.end(*stream)
            }
        }
    }

    fn take_request(
        &mut self,
        seat: usize,
        stream: StreamId,
        from: SocketAddr,
        frames: &[Vec<u8>],
    ) -> Result<(), Violation> {
        if !self.runs(seat) {
            return self.end(stream);
        }
        let mut open = self.connections.iter_mut();
        let Some(open) = open.find(|connection| connection.stream == stream) else {
            return Ok(());
        };
        open.callee = Some(seat);
        for frame in frames {
            let heard = self.heard(seat, frame, Carrier::Stream);
            let frame = heard.as_deref().unwrap_or(frame);
            let request = Input::Request {
                stream,
                from,
                frame,
            };
            self.feed(seat, request)?;
        }
        Ok(())
    }

    /// Rewrites `frame` to simulate the injected bug.
    fn heard(&self, seat: usize, frame: &[u8], carrier: Carrier) -> Option<Vec<u8>> {
        let node = self.seats[seat].node.as_deref()?;
        self.tampering.rewrite(node, CLUSTER, frame, carrier)
    }

    /// Drops a message. For a stream, this closes the connection.
    ///
    /// # Errors
    /// An invariant does not hold afterwards.
    pub fn lose(&mut self, flight: &InFlightMessage) -> Result<(), Violation> {
        match flight.stream() {
            Some(stream) => self.end(stream),
            None => Ok(()),
        }
    }

    /// A connection ends, and both ends see it.
    pub(super) fn end(&mut self, stream: StreamId) -> Result<(), Violation> {
        let Some(connection) = self.connection(stream) else {
            return Ok(());
        };
        self.connections.retain(|other| other.stream != stream);
        self.flights
            .drop_where(|flight| flight.stream() == Some(stream));
        let (caller, exchange) = connection.caller;
        self.feed(caller, Input::ExchangeEnded { exchange })?;
        match connection.callee {
            Some(callee) => self.feed(callee, Input::StreamClosed { stream }),
            None => Ok(()),
        }
    }
}
