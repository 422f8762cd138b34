//! Distributes the encryption keyring and polls which keys the members hold.
//!
//! Pings and acks carry a checksum of the keyring. Two members whose checksums differ send each
//! other their keyrings and merge them. Keys go only to joiners and to the advertised address of an
//! active member. Every poll ends with exactly one report, even if the node resets its state meanwhile.
//!
//! The core encrypts nothing. The driver does, with the keyring from
//! [`Event::KeyringChanged`](super::Event::KeyringChanged).
//!
//! A member that was absent during a rotation catches up, as long as the others still accept the key with which it
//! encrypts. Otherwise they cannot read its messages, and `rumord info` lists its address.
//!
//! A keyring starts as the agent's key file, and spreads only once `rumord keys` has changed it. From then on all its
//! keys spread. That first change is therefore refused if it would spread a key from the file that the command does not
//! name.

mod distribution;
mod poll;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use super::context::Context;
use super::interface::effects::KeysHeld;
use crate::member::{Keyring, NameHash, NodeName};
use crate::time::Instant;
use crate::util::sorted::{SortedMap, SortedSet};
use crate::wire::KeyringSummary;

/// The number of messages that carry the checksum after startup or a change. They make a new keyring spread quickly.
const EAGER_CHECKSUMS: u32 = 32;
/// Afterwards, one message in this many carries it. The choice is random, because a counter could
/// fall into step with the probe schedule and skip some members forever.
pub const CHECKSUM_ONE_IN: u32 = 8;
/// The timeout of a poll. It leaves time for many retries.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of members contacted per round. This spreads a large cluster's poll over time.
pub const ROUND_MEMBERS_MAX: usize = 200;

/// A running poll.
#[derive(Clone, Debug)]
struct Poll {
    until: Instant,
    /// The members that have not answered yet.
    silent: SortedSet<NameHash>,
    answers: SortedMap<NameHash, KeysHeld>,
    /// The member after which the next round continues.
    last_asked: NameHash,
}

/// Holds the keyring, keeps it in step with the cluster and runs polls.
#[derive(Clone, Debug)]
pub struct KeyManager {
    ring: Option<Arc<Keyring>>,
    /// The checksum of `ring`. It is 0 for a keyring that is still that of the key file.
    sum: u64,
    /// The number of messages that must still carry the checksum. See [`EAGER_CHECKSUMS`].
    eager: u32,
    /// Whether the ping being answered carried a checksum, so that the ack must carry one too.
    echo: bool,
    poll: Option<Poll>,
    /// The members of an earlier run that may still be running, but are not in the table. The running poll cannot ask
    /// them, and reports them as silent.
    awaited: Vec<NodeName>,
}

impl Default for KeyManager {
    fn default() -> Self {
        KeyManager {
            ring: None,
            sum: 0,
            eager: EAGER_CHECKSUMS,
            echo: false,
            poll: None,
            awaited: Vec::new(),
        }
    }
}

impl KeyManager {
    #[must_use]
    fn ring(&self) -> Option<&Arc<Keyring>> {
        self.ring.as_ref()
    }

    #[must_use]
    fn sum(&self) -> u64 {
        self.sum
    }

    fn set(&mut self, ring: Arc<Keyring>) {
        self.sum = ring.sum();
        self.ring = Some(ring);
        self.eager = EAGER_CHECKSUMS;
    }

    /// Whether the next message carries the checksum. `drawn` is true for one message in
    /// [`CHECKSUM_ONE_IN`].
    fn is_checksum_due(&mut self, drawn: bool) -> bool {
        let echo = std::mem::take(&mut self.echo);
        if self.ring.is_none() {
            return false;
        }
        if self.eager > 0 {
            self.eager -= 1;
            return true;
        }

        // A keyring that has never been changed has nothing to spread, so its checksum is sent only in reply.
        (drawn && self.sum != 0) || echo
    }

    /// Starts a poll of `members`, replacing any running one.
    fn begin_poll(&mut self, now: Instant, members: impl Iterator<Item = NameHash>) {
        self.poll = Some(Poll {
            until: now + POLL_TIMEOUT,
            silent: members.collect(),
            answers: SortedMap::new(),
            last_asked: NameHash::MIN,
        });
    }

    /// Records a member's answer to the poll. Returns whether the poll was waiting for it.
    fn note_held(&mut self, held: &KeyringSummary) -> bool {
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

    /// Stops waiting for members that are no longer active.
    fn stop_waiting_for_inactive(&mut self, is_active: impl Fn(NameHash) -> bool) {
        if let Some(poll) = &mut self.poll {
            poll.silent.retain(|&member| is_active(member));
        }
    }

    /// The next batch of members that have not answered. It continues after the previous batch, and wraps around.
    fn next_round(&mut self) -> Vec<NameHash> {
        let Some(poll) = &mut self.poll else {
            return Vec::new();
        };
        let last_asked = poll.last_asked;
        let after = poll.silent.iter().filter(|&&member| member > last_asked);
        let before = poll.silent.iter().filter(|&&member| member <= last_asked);
        let round: Vec<NameHash> = after
            .chain(before)
            .copied()
            .take(ROUND_MEMBERS_MAX)
            .collect();
        poll.last_asked = round.last().copied().unwrap_or(last_asked);
        round
    }

    /// Takes the answers and the silent members once the poll is complete or has timed out.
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
