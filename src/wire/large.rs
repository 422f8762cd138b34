//! Messages that announce and fetch metadata too large for a datagram.

use std::net::SocketAddr;

use bincode::{Decode, Encode};

use super::values::list::List;
use super::values::peer::Sender;
use super::values::update::RecordUpdate;
use super::values::{Age, MetadataDigest};
use crate::member::{Generation, NameHash, NodeId, NodeName, StatusClaim, Version};

/// A record with a digest in place of metadata that is too large for a datagram.
#[derive(Clone, PartialEq, Debug)]
pub struct Announcement {
    /// The member's name.
    pub name: NodeName,
    /// The member's status, with the generation and incarnation that rank it.
    pub claim: StatusClaim,
    /// The latest heartbeat version in this generation; 0 if unknown.
    pub version: Version,
    /// For dead, left and forgotten members: seconds since that was decided.
    pub age: Age,
    /// The gossip address (UDP and TCP).
    pub address: SocketAddr,
    /// The digest of the metadata.
    pub digest: MetadataDigest,
    /// A member from which the metadata can be fetched: the sender, or else the sender's own source for it.
    pub holder: NameHash,
}

/// Requests a member's metadata. Opens a stream.
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct Pull {
    /// The sending member.
    pub sender: Sender,
    /// The member whose metadata is requested.
    pub member: NameHash,
    /// The expected generation.
    pub generation: Generation,
    /// The expected node id.
    pub node_id: NodeId,
    /// The announced digest. Newer metadata is also acceptable.
    pub digest: MetadataDigest,
}

/// Answers a pull.
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct Values {
    /// The sending member.
    pub sender: Sender,
    /// The record. Empty if the responder lacks it or is overloaded.
    pub records: List<RecordUpdate, 1>,
}
