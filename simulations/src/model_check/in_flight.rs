//! Datagrams and stream frames in flight.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::rc::Rc;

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
    /// A connection attempt, with its request.
    Request {
        /// The connection.
        stream: StreamId,
        /// The source address.
        from: SocketAddr,
        /// The request.
        frames: Vec<Vec<u8>>,
    },
    /// The answer to a request. Its delivery closes the connection.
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

    /// The connection that the message belongs to; `None` for a datagram.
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
    /// Sorted by key, so that indexes and the hash do not depend on the order of sending.
    messages: Vec<Rc<InFlightMessage>>,
}

impl InFlight {
    /// Adds a message.
    pub fn send(&mut self, message: InFlightMessage) {
        let index = self
            .messages
            .partition_point(|other| other.key < message.key);
        self.messages.insert(index, Rc::new(message));
    }

    /// The message at an index.
    #[must_use]
    pub fn get(&self, index: usize) -> Option<&Rc<InFlightMessage>> {
        self.messages.get(index)
    }

    /// Removes the message at an index.
    pub fn take(&mut self, index: usize) -> Rc<InFlightMessage> {
        self.messages.remove(index)
    }

    /// Removes all messages.
    pub fn take_all(&mut self) -> Vec<Rc<InFlightMessage>> {
        std::mem::take(&mut self.messages)
    }

    /// Removes the messages that match `dropped`.
    pub fn drop_where(&mut self, dropped: impl Fn(&InFlightMessage) -> bool) {
        self.messages.retain(|message| !dropped(message));
    }

    /// Whether no message is in flight.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// The distinct messages with their indexes.
    pub fn different(&self) -> impl Iterator<Item = (usize, &InFlightMessage)> {
        let is_duplicate =
            |index: usize| index > 0 && self.messages[index - 1].key == self.messages[index].key;
        self.messages
            .iter()
            .enumerate()
            .filter(move |&(index, _)| !is_duplicate(index))
            .map(|(index, message)| (index, &**message))
    }
}

impl Hash for InFlight {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for message in &self.messages {
            message.key.hash(state);
        }
        self.messages.len().hash(state);
    }
}

/// A connection that has not ended.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Connection {
    /// The stream id, which does not depend on the order of events.
    pub stream: StreamId,
    /// The index of the calling node, and its id for the exchange.
    pub caller: (usize, ExchangeId),
    /// The index of the accepting node, once connected.
    pub callee: Option<usize>,
    /// The time at which the connection times out.
    pub until: Instant,
}

impl Connection {
    /// A deterministic stream id. From the top, its bits hold the index of the calling node (8), the
    /// number of that node's starts (16) and its exchange id (40).
    #[must_use]
    pub fn number(node: usize, starts: u32, exchange: ExchangeId) -> StreamId {
        StreamId((node as u64) << 56 | u64::from(starts) << 40 | exchange.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn datagram(port: u16, byte: u8) -> InFlightMessage {
        let from = ([10, 0, 0, 1], 1).into();
        let payload = vec![byte];
        InFlightMessage::new(
            ([10, 0, 0, 2], port).into(),
            Content::Datagram { from, payload },
        )
    }

    #[test]
    fn messages_are_unordered_and_duplicates_count_once() {
        let mut one = InFlight::default();
        let mut other = InFlight::default();
        let all = [
            datagram(1, 7),
            datagram(2, 7),
            datagram(1, 7),
            datagram(1, 8),
        ];
        for message in &all {
            one.send(message.clone());
        }
        for message in all.iter().rev() {
            other.send(message.clone());
        }

        let hash = |messages: &InFlight| {
            let mut hasher = DefaultHasher::new();
            messages.hash(&mut hasher);
            hasher.finish()
        };
        assert_eq!(hash(&one), hash(&other));
        assert_eq!(one.different().count(), 3);
        one.take(0);
        assert_ne!(hash(&one), hash(&other));
    }
}
