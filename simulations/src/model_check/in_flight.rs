//! Datagrams and stream frames in flight.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::rc::Rc;

pub use crate::compat::in_flight::*;
use rumord::protocol::{ExchangeId, StreamId};
use rumord::time::Instant;

/// The content of a message in flight.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Content {
    /// A datagram.
    Datagram {
        /// The source address.
        from: SocketAddr,
        /// The payload.
        payload: Vec<u8>,
    },
    /// A connection that is being made, with its request.
    Request {
        /// The connection.
        stream: StreamId,
        /// The source address.
        from: SocketAddr,
        /// The request.
        frames: Vec<Vec<u8>>,
    },
    /// The answer on a connection, and its end.
    Answer {
        /// The connection.
        stream: StreamId,
        /// The source address.
        from: SocketAddr,
        /// The answer.
        frames: Vec<Vec<u8>>,
    },
}

/// A message in flight.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InFlightMessage {
    /// The destination address.
    pub to: SocketAddr,
    /// The payload.
    pub content: Content,
    /// A hash of the message, used for ordering and state comparison.
    key: u64,
}

impl InFlightMessage {
    /// Creates a message for `to`.
    #[must_use]
    pub fn new(to: SocketAddr, content: Content) -> Self {
        let mut hasher = DefaultHasher::new();
        (to, &content).hash(&mut hasher);
        let key = hasher.finish();
        InFlightMessage { to, content, key }
    }

    /// The connection that it belongs to.
    #[must_use]
    pub fn stream(&self) -> Option<StreamId> {
        match self.content {
            Content::Datagram { .. } => None,
            Content::Request { stream, .. } | Content::Answer { stream, .. } => Some(stream),
        }
    }

    /// The source address.
    #[must_use]
    pub fn from(&self) -> SocketAddr {
        match self.content {
            Content::Datagram { from, .. }
            | Content::Request { from, .. }
            | Content::Answer { from, .. } => from,
        }
    }

    /// The encoded message: one datagram, or the frames of a connection.
    pub fn bytes(&self) -> impl Iterator<Item = &[u8]> {
        let (payload, frames) = match &self.content {
            Content::Datagram { payload, .. } => (Some(payload.as_slice()), &[][..]),
            Content::Request { frames, .. } | Content::Answer { frames, .. } => {
                (None, frames.as_slice())
            }
        };
        payload.into_iter().chain(frames.iter().map(Vec::as_slice))
    }
}

/// The unordered set of messages in flight.
#[derive(Clone, Default, Debug)]
pub struct InFlight {
    flights: Vec<Rc<InFlightMessage>>,
}

impl InFlight {
    /// Adds a message.
    pub fn send(&mut self, flight: InFlightMessage) {
        let place = self.flights.partition_point(|other| other.key < flight.key);
        self.flights.insert(place, Rc::new(flight));
    }

    /// The message at an index.
    #[must_use]
    pub fn get(&self, place: usize) -> Option<&Rc<InFlightMessage>> {
        self.flights.get(place)
    }

    /// Removes the message at an index.
    pub fn take(&mut self, place: usize) -> Rc<InFlightMessage> {
        self.flights.remove(place)
    }

    /// Removes all messages.
    pub fn take_all(&mut self) -> Vec<Rc<InFlightMessage>> {
        std::mem::take(&mut self.flights)
    }

    /// Removes the messages that match `dropped`.
    pub fn drop_where(&mut self, dropped: impl Fn(&InFlightMessage) -> bool) {
        self.flights.retain(|flight| !dropped(flight));
    }

    /// Whether no message is in flight.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.flights.is_empty()
    }

    /// The distinct messages with their indexes.
    pub fn different(&self) -> impl Iterator<Item = (usize, &InFlightMessage)> {
        let repeated =
            |place: usize| place > 0 && self.flights[place - 1].key == self.flights[place].key;
        let all = self.flights.iter().enumerate();
        all.filter(move |&(place, _)| !repeated(place))
            .map(|(place, flight)| (place, &**flight))
    }
}

impl Hash for InFlight {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for flight in &self.flights {
            flight.key.hash(state);
        }
        self.flights.len().hash(state);
    }
}

/// A connection that has not ended.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Connection {
    /// The stream id, which does not depend on the order of events.
    pub stream: StreamId,
    /// The calling node and its exchange id.
    pub caller: (usize, ExchangeId),
    /// The accepting node, once connected.
    pub callee: Option<usize>,
    /// The connection's deadline.
    pub until: Instant,
}

impl Connection {
    /// A deterministic stream id for a node, start count and exchange.
    #[must_use]
    pub fn number(seat: usize, life: u32, exchange: ExchangeId) -> StreamId {
        StreamId((seat as u64) << 56 | u64::from(life) << 40 | exchange.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flight(port: u16, byte: u8) -> InFlightMessage {
        let from = ([10, 0, 0, 1], 1).into();
        let payload = vec![byte];
        InFlightMessage::new(
            ([10, 0, 0, 2], port).into(),
            Content::Datagram { from, payload },
        )
    }

    #[test]
    fn messages_are_unordered_and_duplicates_count_once() {
        let (mut one, mut other) = (InFlight::default(), InFlight::default());
        let all = [flight(1, 7), flight(2, 7), flight(1, 7), flight(1, 8)];
        for flight in &all {
            one.send(flight.clone());
        }
        for flight in all.iter().rev() {
            other.send(flight.clone());
        }
        let hash = |flights: &InFlight| {
            let mut hasher = DefaultHasher::new();
            flights.hash(&mut hasher);
            hasher.finish()
        };
        assert_eq!(hash(&one), hash(&other));
        assert_eq!(one.different().count(), 3);
        one.take(0);
        assert_ne!(hash(&one), hash(&other));
    }
}
