//! The messages of the SWIM and Lifeguard models, padded to their estimated size: 24 bytes plus 18 per update.

use crate::experiments::compare::implementation::{Member, View};

/// Bytes of a message without updates.
const HEADER_BYTES: usize = 24;
/// Bytes of one update.
pub const UPDATE_BYTES: usize = 18;

// A header and an update both start with a one-byte code. These are the offsets of the 32-bit
// fields that follow it.
const HEADER_SEQUENCE_AT: usize = 1;
const HEADER_TARGET_AT: usize = 5;
const UPDATE_SUBJECT_AT: usize = 1;
const UPDATE_INCARNATION_AT: usize = 5;
const UPDATE_ACCUSER_AT: usize = 9;

/// Gossip about one member's status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Update {
    /// The member concerned.
    pub subject: Member,
    /// The new status.
    pub view: View,
    /// The member's incarnation.
    pub incarnation: u32,
    /// The member whose probe failed. Distinct accusers confirm a suspicion.
    pub accuser: Member,
}

/// The message type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A direct probe.
    Ping,
    /// The answer to the ping with the same sequence number.
    Ack,
    /// A request to probe this member.
    PingReq(Member),
    /// An indirect probe failed.
    Nack,
    /// Updates only.
    Gossip,
}

/// The content of one datagram.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// The message type.
    pub kind: Kind,
    /// The requester's sequence number.
    pub sequence: u32,
    /// Piggybacked updates.
    pub updates: Vec<Update>,
}

impl Message {
    /// Encodes the message.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (kind, target) = match self.kind {
            Kind::Ping => (0, 0),
            Kind::Ack => (1, 0),
            Kind::PingReq(target) => (2, target.0 as u32),
            Kind::Nack => (3, 0),
            Kind::Gossip => (4, 0),
        };

        let mut bytes = Vec::with_capacity(HEADER_BYTES + UPDATE_BYTES * self.updates.len());
        bytes.push(kind);
        bytes.extend(self.sequence.to_be_bytes());
        bytes.extend(target.to_be_bytes());
        bytes.resize(HEADER_BYTES, 0);

        for update in &self.updates {
            let end = bytes.len() + UPDATE_BYTES;
            bytes.push(update.view as u8);
            let fields = [
                update.subject.0 as u32,
                update.incarnation,
                update.accuser.0 as u32,
            ];
            bytes.extend(fields.iter().flat_map(|field| field.to_be_bytes()));
            bytes.resize(end, 0);
        }
        bytes
    }

    /// Decodes a message; `None` if it is corrupt.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (header, rest) = bytes.split_at_checked(HEADER_BYTES)?;
        let kind = match header[0] {
            0 => Kind::Ping,
            1 => Kind::Ack,
            2 => Kind::PingReq(Member(read_u32(header, HEADER_TARGET_AT)? as usize)),
            3 => Kind::Nack,
            4 => Kind::Gossip,
            _ => return None,
        };

        let update = |bytes: &[u8]| {
            let view = match bytes[0] {
                0 => View::Alive,
                1 => View::Suspect,
                2 => View::Dead,
                _ => return None,
            };
            Some(Update {
                subject: Member(read_u32(bytes, UPDATE_SUBJECT_AT)? as usize),
                view,
                incarnation: read_u32(bytes, UPDATE_INCARNATION_AT)?,
                accuser: Member(read_u32(bytes, UPDATE_ACCUSER_AT)? as usize),
            })
        };
        let (updates, _) = rest.as_chunks::<UPDATE_BYTES>();
        let updates: Option<Vec<Update>> = updates.iter().map(|bytes| update(bytes)).collect();
        Some(Message {
            kind,
            sequence: read_u32(header, HEADER_SEQUENCE_AT)?,
            updates: updates?,
        })
    }
}

fn read_u32(bytes: &[u8], at: usize) -> Option<u32> {
    let bytes = bytes.get(at..at + 4)?.try_into().ok()?;
    Some(u32::from_be_bytes(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_survive_a_round_trip() {
        let update = Update {
            subject: Member(70_000),
            view: View::Suspect,
            incarnation: 3,
            accuser: Member(1),
        };
        let kinds = [
            Kind::Ping,
            Kind::Ack,
            Kind::PingReq(Member(9)),
            Kind::Nack,
            Kind::Gossip,
        ];
        for kind in kinds {
            let message = Message {
                kind,
                sequence: 77,
                updates: vec![update; 3],
            };
            let bytes = message.encode();
            assert_eq!(bytes.len(), 24 + 3 * 18);
            assert_eq!(Message::decode(&bytes), Some(message));
            assert_eq!(Message::decode(&bytes[..10]), None);
        }
    }
}
