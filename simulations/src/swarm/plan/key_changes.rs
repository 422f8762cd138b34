//! The changes that a script can make to the keyring, which holds the cluster's encryption keys.
//!
//! Frames are not encrypted here, but keyrings are replicated as usual and must converge after any
//! sequence of changes.

use rumord::internals::member::KeyringChange;

use crate::engine::world::ring_key;

/// A change or a poll of the keyring. A key is given by its number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyChange {
    /// A key is installed.
    Install(u8),
    /// A key is used, if it is installed.
    Use(u8),
    /// A key is removed, if it is installed and not used.
    Remove(u8),
    /// Every member is asked which keys it holds.
    Poll,
}

impl KeyChange {
    /// All coverage labels.
    pub const WORDS: [&'static str; 4] = ["install", "use", "remove", "poll"];

    /// The coverage label.
    #[must_use]
    pub fn word(self) -> &'static str {
        let index = match self {
            KeyChange::Install(_) => 0,
            KeyChange::Use(_) => 1,
            KeyChange::Remove(_) => 2,
            KeyChange::Poll => 3,
        };
        Self::WORDS[index]
    }

    /// The keyring change; `None` for a poll.
    #[must_use]
    pub fn change(self) -> Option<KeyringChange> {
        Some(match self {
            KeyChange::Install(number) => KeyringChange::Install(ring_key(number)),
            KeyChange::Use(number) => KeyringChange::Use(ring_key(number).id()),
            KeyChange::Remove(number) => KeyringChange::Remove(ring_key(number).id()),
            KeyChange::Poll => return None,
        })
    }
}
