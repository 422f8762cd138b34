//! User events and their identifiers.
//!
//! The member that publishes an event is its *origin*. A *generation* numbers the runs of a member, so the sequence
//! numbers of a new generation can start over.

pub(super) mod event_range;

use std::fmt;
use std::sync::Arc;

use thiserror::Error;

use super::{Generation, NameHash, NodeName};

/// Longest name of an event, in bytes.
pub const EVENT_NAME_BYTES_MAX: usize = 128;
/// Largest payload of an event, in bytes.
pub const EVENT_PAYLOAD_BYTES_MAX: usize = 64 * 1024;

/// The delivery guarantee of an event.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Delivery {
    /// Gossiped a bounded number of times without acknowledgement. A member may miss it.
    AtMostOnce,
    /// Retransmitted until every alive member acknowledges it. A dead member that returns receives
    /// it as long as it is retained.
    AtLeastOnce,
}

impl Delivery {
    /// All delivery guarantees.
    pub const ALL: [Delivery; 2] = [Delivery::AtMostOnce, Delivery::AtLeastOnce];

    /// The name used in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Delivery::AtMostOnce => "at-most-once",
            Delivery::AtLeastOnce => "at-least-once",
        }
    }
}

/// Identifies an event by origin, generation and sequence number. Each delivery guarantee has its
/// own gapless sequence, starting at 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct EventRef {
    /// The member that published the event.
    #[doc(hidden)]
    pub origin: NameHash,
    /// The origin's generation.
    pub generation: Generation,
    /// The delivery guarantee, which selects the sequence.
    pub delivery: Delivery,
    /// The sequence number.
    pub sequence: u64,
}

/// A digest of a client's idempotency key. It is the same on every node for a given cluster,
/// authenticated client and key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct EventKey(pub [u8; 16]);

/// The identifier by which nodes deduplicate an event: its idempotency key if it has one, otherwise
/// its origin and sequence number.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Uid {
    /// Sent with a key, perhaps through several nodes.
    Keyed(EventKey),
    /// Sent without a key.
    Numbered {
        /// The member that published the event.
        origin: NodeName,
        /// The origin's generation.
        generation: Generation,
        /// The delivery guarantee, which selects the sequence.
        delivery: Delivery,
        /// The sequence number.
        sequence: u64,
    },
}

impl fmt::Display for Uid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Uid::Keyed(EventKey(bytes)) => {
                bytes.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
            }
            Uid::Numbered {
                origin,
                generation,
                delivery,
                sequence,
            } => {
                // The two guarantees count separately, so the text must tell their numbers apart.
                let prefix = match delivery {
                    Delivery::AtLeastOnce => "",
                    Delivery::AtMostOnce => "m",
                };
                write!(f, "{origin}/{generation}/{prefix}{sequence}")
            }
        }
    }
}

/// An event name: 1 to 128 bytes of UTF-8 without control characters. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct EventName(Arc<str>);

/// Orders conflicting events that share an idempotency key. The smallest, which was accepted first,
/// wins on every node. There are no ties, because a generation accepts each key once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Precedence {
    /// The origin's wall clock at publication, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// The member that published the event.
    pub origin: NameHash,
    /// The origin's generation.
    pub generation: Generation,
}

/// The result of comparing a received event with the winner of its idempotency key. The simulator
/// uses this, but it is not part of the stable API.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyContest {
    /// The event has the winner's content.
    Duplicate,
    /// It has other content, and replaces the winner.
    Wins,
    /// It has other content, and is not delivered.
    Loses,
}

impl KeyContest {
    /// Judges `event`, and lowers `earliest`, the best precedence seen for its key. `is_duplicate` says that `event`
    /// has the winner's content.
    ///
    /// A duplicate lowers `earliest` too, or the winner would depend on the order of arrival. If content A was
    /// published at times 1 and 3, and B at 2, then A must also win when they arrive in the order 3, 1, 2.
    pub fn judge(earliest: &mut Precedence, event: &UserEvent, is_duplicate: bool) -> Self {
        let before = *earliest;
        *earliest = before.min(event.precedence());
        match (is_duplicate, *earliest < before) {
            (true, _) => KeyContest::Duplicate,
            (false, true) => KeyContest::Wins,
            (false, false) => KeyContest::Loses,
        }
    }
}

/// An event validation error. The event was not sent.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EventError {
    /// The name is empty.
    #[error("an event's name cannot be empty; give 1-128 bytes")]
    NoName,
    /// The name has more than 128 bytes.
    #[error("an event name can have at most 128 bytes, this one has {0}; shorten it")]
    LongName(usize),
    /// The name has a control character, at this byte (counted from 0).
    #[error("the event name contains a control character at byte {0}; remove it")]
    ControlCharacter(usize),
    /// The payload has more than 64 KiB.
    #[error(
        "an event payload can have at most 65536 bytes, this one has {0}; send a reference instead"
    )]
    LargePayload(usize),
}

impl EventName {
    /// Validates `text` as an event name.
    ///
    /// # Errors
    /// See [`EventError`].
    pub fn new(text: &str) -> Result<Self, EventError> {
        if text.is_empty() {
            return Err(EventError::NoName);
        }
        if text.len() > EVENT_NAME_BYTES_MAX {
            return Err(EventError::LongName(text.len()));
        }
        if let Some((place, _)) = text.char_indices().find(|(_, letter)| letter.is_control()) {
            return Err(EventError::ControlCharacter(place));
        }
        Ok(EventName(text.into()))
    }

    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for EventName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// An event that a client sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UserEvent {
    /// The member that published the event.
    pub origin: NodeName,
    /// The origin's generation.
    pub generation: Generation,
    /// The delivery guarantee of an event.
    pub delivery: Delivery,
    /// The sequence number within the origin's generation and delivery guarantee, starting at 1.
    pub sequence: u64,
    /// The client's idempotency key.
    pub key: Option<EventKey>,
    /// The origin's wall clock at publication, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// The event name.
    pub name: EventName,
    /// The publisher's data, which the cluster does not interpret.
    pub payload: Vec<u8>,
}

impl UserEvent {
    /// The event's origin and sequence number.
    #[must_use]
    pub fn event_ref(&self) -> EventRef {
        EventRef {
            origin: self.origin.hash(),
            generation: self.generation,
            delivery: self.delivery,
            sequence: self.sequence,
        }
    }

    /// The identifier used for deduplication.
    #[must_use]
    pub fn uid(&self) -> Uid {
        match self.key {
            Some(key) => Uid::Keyed(key),
            None => Uid::Numbered {
                origin: self.origin.clone(),
                generation: self.generation,
                delivery: self.delivery,
                sequence: self.sequence,
            },
        }
    }

    /// Whether both events have the same content, regardless of origin.
    #[must_use]
    pub fn says_the_same(&self, other: &UserEvent) -> bool {
        self.content() == other.content()
    }

    /// Whether this event legitimately reuses an idempotency key that has expired, although this node still holds the
    /// key. `held` belongs to the earlier event, which the node logged `age` ago by its wall clock.
    pub(crate) fn reuses_expired_key(&self, held: &Precedence, age: std::time::Duration) -> bool {
        /// A key's retention of 24 hours, less an hour for the skew of clocks and the time in transit.
        const REUSE_MS: u64 = 23 * 3600 * 1000;
        // A node's downtime does not count towards the retention, so nodes forget a key at different times. The
        // timestamps of the two events, which are the same everywhere, therefore decide. A wrong clock can put them far
        // apart, so one more sign is needed. Either both have the same origin, which accepts a key again only after
        // forgetting it, or this node has itself held the key for that long.
        self.unix_ms.saturating_sub(held.unix_ms) >= REUSE_MS
            && (self.origin.hash() == held.origin || age.as_millis() >= u128::from(REUSE_MS))
    }

    /// The event's rank among events with the same idempotency key.
    #[must_use]
    #[doc(hidden)]
    pub fn precedence(&self) -> Precedence {
        Precedence {
            unix_ms: self.unix_ms,
            origin: self.origin.hash(),
            generation: self.generation,
        }
    }

    fn content(&self) -> (Delivery, &EventName, &[u8]) {
        (self.delivery, &self.name, &self.payload)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(origin: &str, unix_ms: u64, payload: &str) -> UserEvent {
        UserEvent {
            origin: origin.parse().expect("valid"),
            generation: Generation(7),
            delivery: Delivery::AtLeastOnce,
            sequence: 3,
            key: None,
            unix_ms,
            name: EventName::new("deploy").expect("valid"),
            payload: payload.into(),
        }
    }

    #[test]
    fn an_event_without_key_is_its_origin_and_number() {
        let one = event("n1", 5, "v1");
        assert_eq!(one.uid().to_string(), "n1/7/3");
        let most = UserEvent {
            delivery: Delivery::AtMostOnce,
            ..one.clone()
        };
        assert_eq!(most.uid().to_string(), "n1/7/m3");
        let keyed = UserEvent {
            key: Some(EventKey([0xab; 16])),
            ..one
        };
        assert_eq!(keyed.uid().to_string(), "ab".repeat(16));
    }

    #[test]
    fn the_first_event_with_a_key_wins_without_ties() {
        let later = UserEvent {
            generation: Generation(8),
            ..event("n1", 5, "v2")
        };
        let events = [event("n1", 5, "v1"), later, event("n2", 5, "v1")];
        let mut ranks: Vec<Precedence> = events.iter().map(UserEvent::precedence).collect();
        ranks.push(event("n1", 4, "v3").precedence());
        assert_eq!(ranks.iter().min(), ranks.last());
        ranks.sort_unstable();
        ranks.dedup();
        assert_eq!(ranks.len(), 4);
        assert!(events[0].says_the_same(&events[2]));
        assert!(!events[0].says_the_same(&events[1]));
    }

    #[test]
    fn names_are_checked() {
        assert_eq!(EventName::new(""), Err(EventError::NoName));
        assert_eq!(
            EventName::new(&"é".repeat(65)),
            Err(EventError::LongName(130))
        );
        assert_eq!(EventName::new("a\nb"), Err(EventError::ControlCharacter(1)));
        assert_eq!(
            EventName::new("Deploy 1 é").map(|n| n.to_string()),
            Ok("Deploy 1 é".into())
        );
    }
}
