//! The log entry that names the changed keys of a member.

use crate::member::ChangedKey;
use crate::protocol::MemberEvent;

/// The maximum number of keys that one entry names, and their maximum total length.
const KEYS_MAX: usize = 16;
const KEY_BYTES_MAX: usize = 1024;

/// A `member-updated` event with the keys that have changed since the member's previous entry.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct MemberUpdate {
    /// The event.
    pub event: MemberEvent,
    /// The first of the keys.
    pub keys: Vec<ChangedKey>,
    /// The number of further keys.
    pub more_keys: usize,
}

impl MemberUpdate {
    pub(in crate::node) fn new(event: MemberEvent, changed: &[ChangedKey]) -> Self {
        let mut bytes = 0;
        let fitting = changed.iter().take(KEYS_MAX).take_while(|key| {
            bytes += key.to_string().len();
            bytes <= KEY_BYTES_MAX
        });
        let (keys, more) = changed.split_at(fitting.count());
        MemberUpdate {
            event,
            keys: keys.into(),
            more_keys: more.len(),
        }
    }
}
