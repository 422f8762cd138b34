//! Keyring replication messages, sent only in encrypted clusters.
//!
//! ```text
//!             A --KeyringPush-----> B   the whole keyring; B merges it
//!             A <--KeyringSummary-- B   B's keys, if requested
//!             A <--KeyringPush----- B   if B's keyring has newer entries
//! ```
//!
//! Some pings and their acks carry a keyring checksum. On a mismatch, the prober sends its keyring.
//! A joining node receives the keyring with its first table.

use bincode::{Decode, Encode};

use super::values::list::List;
use super::values::peer::Sender;
use crate::member::{KEYRING_ENTRIES_MAX, KeyId, Keyring};

/// Carries a complete keyring.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct KeyringPush {
    /// The sending member.
    pub sender: Sender,
    /// The keyring.
    pub ring: Keyring,
    /// Whether the receiver should report its keys.
    pub asks: bool,
}

/// Reports the sender's installed keys.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct KeyringSummary {
    /// The sending member.
    pub sender: Sender,
    /// The keyring checksum.
    pub sum: u64,
    /// The installed keys, ordered by id.
    pub keys: List<KeyId, KEYRING_ENTRIES_MAX>,
    /// The primary key.
    pub primary: KeyId,
}

impl KeyringSummary {
    /// Creates the report for `ring`.
    #[must_use]
    pub fn of(sender: Sender, ring: &Keyring) -> Self {
        KeyringSummary {
            sender,
            sum: ring.sum(),
            keys: ring.keys().map(|key| key.id()).collect::<Vec<_>>().into(),
            primary: ring.primary_id(),
        }
    }
}
