//! Distributes the encryption keyring and polls which keys the members hold.
//!
//! Pings and acks carry a checksum of the keyring. Two members whose checksums differ send each
//! other their keyrings and merge them. Keys go only to joiners and to the advertised address of an
//! active member. Every poll ends with exactly one report, even after a reset.
//!
//! The core encrypts nothing. The driver does, with the keyring from
//! [`Event::KeyringChanged`](super::Event::KeyringChanged).

mod distribution;
mod poll;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use super::context::Context;
use super::outbox::KeysHeld;
use crate::member::{Keyring, NameHash};
use crate::sorted::{SortedMap, SortedSet};
use crate::time::Instant;
use crate::wire::KeyringHeld;

/// Messages that carry the sum of the ring in any case, after it changed and at the start.
const EAGER: u32 = 32;
/// Then one message in so many does, by chance: messages come in a rhythm, and whoever counts them
/// may meet the same members again and again, and others never.
pub const SELDOM: u32 = 8;
/// How long the answers to a poll are waited for.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);
/// Members asked in one round of a poll: a large cluster is asked in several.
pub const ROUND_MEMBERS_MAX: usize = 200;

/// A question to all members which keys they hold. It tells them the ring.
#[derive(Clone, Debug)]
struct Poll {
    until: Instant,
    silent: SortedSet<NameHash>,
    answers: SortedMap<NameHash, KeysHeld>,
    /// The last one asked: the next round goes on behind it.
    asked: NameHash,
}

/// The own ring, and a poll under way.
#[derive(Clone, Debug)]
pub struct KeyManager {
    ring: Option<Arc<Keyring>>,
    sum: u64,
    eager: u32,
    /// Whether the message that is being answered carried a sum.
    echo: bool,
    poll: Option<Poll>,
}

impl Default for KeyManager {
    fn default() -> Self {
        KeyManager {
            ring: None,
            sum: 0,
            eager: EAGER,
            echo: false,
            poll: None,
        }
    }
}

impl KeyManager {
    /// The ring; none where nothing is sealed.
    #[must_use]
    fn ring(&self) -> Option<&Arc<Keyring>> {
        self.ring.as_ref()
    }

    /// The ring's sum.
    #[must_use]
    fn sum(&self) -> u64 {
        self.sum
    }

    /// Holds `ring` from now on.
    fn set(&mut self, ring: Arc<Keyring>) {
        self.sum = ring.sum();
        self.ring = Some(ring);
        self.eager = EAGER;
    }

    /// Whether the message that is being made is to carry the sum; `drawn` is true for one in
    /// [`SELDOM`].
    fn is_to_be_told(&mut self, drawn: bool) -> bool {
        let echo = std::mem::take(&mut self.echo);
        if self.ring.is_none() {
            return false;
        }
        if self.eager > 0 {
            self.eager -= 1;
            return true;
        }
        (drawn && self.sum != 0) || echo
    }

    /// Asks these members anew which keys they hold.
    fn begin_poll(&mut self, now: Instant, members: impl Iterator<Item = NameHash>) {
        self.poll = Some(Poll {
            until: now + POLL_TIMEOUT,
            silent: members.collect(),
            answers: SortedMap::new(),
            asked: NameHash::MIN,
        });
    }

    /// A member has said which keys it holds; whether that was asked.
    fn note_held(&mut self, held: &KeyringHeld) -> bool {
        let Some(poll) = &mut self.poll else {
            return false;
        };
        if !poll.silent.remove(&held.sender.member) {
            return false;
        }
        let keys = KeysHeld {
            keys: held.keys.to_vec(),
            primary: held.primary,
        };
        poll.answers.insert(held.sender.member, keys);
        true
    }

    /// A member that is not active any more is not waited for.
    fn retain_asked(&mut self, is_active: impl Fn(NameHash) -> bool) {
        if let Some(poll) = &mut self.poll {
            poll.silent.retain(|&member| is_active(member));
        }
    }

    /// Whom to ask in this round: those that have not answered, in turn.
    fn next_round(&mut self) -> Vec<NameHash> {
        let Some(poll) = &mut self.poll else {
            return Vec::new();
        };
        let asked = poll.asked;
        let after = poll.silent.iter().filter(|&&member| member > asked);
        let before = poll.silent.iter().filter(|&&member| member <= asked);
        let round: Vec<NameHash> = after
            .chain(before)
            .copied()
            .take(ROUND_MEMBERS_MAX)
            .collect();
        poll.asked = round.last().copied().unwrap_or(asked);
        round
    }

    /// The answers and who gave none, once all have answered or the time is over.
    fn take_ended(
        &mut self,
        now: Instant,
    ) -> Option<(SortedMap<NameHash, KeysHeld>, SortedSet<NameHash>)> {
        let ended = |poll: &mut Poll| poll.silent.is_empty() || now >= poll.until;
        let poll = self.poll.take_if(ended)?;
        Some((poll.answers, poll.silent))
    }

    /// Makes the running poll time out at `now`.
    fn expire_poll(&mut self, now: Instant) {
        if let Some(poll) = &mut self.poll {
            poll.until = now;
        }
    }

    /// Whether a poll is under way.
    #[must_use]
    fn is_polling(&self) -> bool {
        self.poll.is_some()
    }

    /// Ends a running poll and reports the members that have not answered as silent.
    pub fn reset(&mut self, cx: &mut Context) {
        self.expire_poll(cx.now);
        self.end_poll(cx);
    }
}
