//! The set of members known to hold the sender's table, used to detect convergence.

use bincode::{Decode, Encode};

use super::list::List;
use crate::wire::Centiseconds;

/// Maximum bytes or gaps in a holder set, chosen to fit a datagram.
pub const HOLDER_BYTES_MAX: usize = 1300;

/// The alive members known to have held the sender's exact table. Valid only for receivers with the
/// same fingerprint.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub enum Holders {
    /// The message says nothing about the holders, for example because it had no room.
    #[default]
    Omitted,
    /// All alive members.
    All,
    /// A subset of the alive members.
    Some(HolderMap),
}

/// A subset of the alive members.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct HolderMap {
    /// The number of alive members, including the sender. They are indexed in name hash order.
    pub members: u32,
    /// Whether a client is waiting for convergence.
    pub wish: Wish,
    /// The members that hold the table.
    pub places: HolderPlaces,
}

/// Member indexes, in the shortest of three encodings.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum HolderPlaces {
    /// The holders: the first index, then the gap before each following one.
    Held(List<u32, HOLDER_BYTES_MAX>),
    /// The members that are not holders, encoded in the same way.
    Missing(List<u32, HOLDER_BYTES_MAX>),
    /// A bitmap, least significant bit first. Unused bits are 0.
    Map(List<u8, HOLDER_BYTES_MAX>),
}

/// Signals that a client is waiting for convergence. Receivers gossip their holder sets more often
/// until these are complete.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Wish {
    /// The remaining time; 0 if no client is waiting.
    pub left: Centiseconds,
    /// The interval between messages to random members.
    pub pause: Centiseconds,
}

impl Wish {
    /// No client is waiting.
    pub const NONE: Wish = Wish {
        left: Centiseconds(0),
        pause: Centiseconds(0),
    };
}
