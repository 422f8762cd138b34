//! Per-peer state for the members that this node has exchanged messages with.

use std::cell::Cell;
use std::fmt;

use crate::member::NameHash;
use crate::protocol::context::Context;
use crate::protocol::context::estimates::round_trip::{PathDelay, RoundTrip};
use crate::protocol::context::estimates::stalls::Stall;
use crate::protocol::stats::Transport;
use crate::time::Instant;

/// The probe periods after its start within which a node gets its first ack, if UDP works.
const FIRST_ACK_PERIODS: u64 = 2;

/// The start of one of a member's probe periods.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PeriodStart {
    /// The start time, by the local clock.
    pub at: Instant,
    /// The period's number, modulo 2^16.
    pub number: u16,
}

/// The state for one peer. Under the default probe schedule a node regularly probes only a few members, so most
/// members of a large cluster have none.
#[derive(Clone, Debug, Default)]
pub struct Contact {
    pub round_trip: RoundTrip,
    pub path_delay: PathDelay,
    /// The send time of the latest answered request. A delayed answer proves nothing about later
    /// times.
    pub answered_at: Option<Instant>,
    /// The latest known start of one of the peer's probe periods.
    pub period_start: Option<PeriodStart>,
    /// The time at which the peer last sent its fingerprint, the hash of its member table.
    pub table_at: Option<Instant>,
    /// The transport that is known to reach the peer. It is TCP only while UDP fails.
    pub transport: Option<Transport>,
    /// The longest recent pause of its process that the peer reported in its latest ack.
    pub(crate) stall: Option<Stall>,
}

/// All contacts, ordered by name hash.
#[derive(Clone, Default)]
pub struct Contacts {
    members: Vec<NameHash>,
    contacts: Vec<Contact>,
    /// The index of the latest lookup. Handling a message looks up its sender several times.
    found: Cell<usize>,
}

impl Contacts {
    #[inline]
    fn index(&self, member: NameHash) -> Result<usize, usize> {
        let found = self.found.get();
        if self.members.get(found) == Some(&member) {
            return Ok(found);
        }
        let index = self.members.binary_search(&member)?;
        self.found.set(index);
        Ok(index)
    }

    pub fn get(&self, member: NameHash) -> Option<&Contact> {
        Some(&self.contacts[self.index(member).ok()?])
    }

    pub fn get_mut(&mut self, member: NameHash) -> Option<&mut Contact> {
        let index = self.index(member).ok()?;
        Some(&mut self.contacts[index])
    }

    /// Inserts a contact for `member`, which must not have one.
    fn begin(&mut self, member: NameHash) -> &mut Contact {
        let index = self.members.partition_point(|&held| held < member);
        self.members.insert(index, member);
        self.contacts.insert(index, Contact::default());
        &mut self.contacts[index]
    }

    pub fn remove(&mut self, member: NameHash) {
        if let Ok(index) = self.index(member) {
            self.members.remove(index);
            self.contacts.remove(index);
        }
    }

    pub fn clear(&mut self) {
        *self = Contacts::default();
    }

    pub fn iter(&self) -> impl Iterator<Item = (NameHash, &Contact)> + Clone {
        self.members.iter().copied().zip(&self.contacts)
    }
}

/// Omits the lookup cache. `Node::state_hash` hashes the `Debug` output, and a cache must not affect it.
impl fmt::Debug for Contacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl Context {
    /// The contact state of `member`.
    pub fn contact(&self, member: NameHash) -> Option<&Contact> {
        self.contacts.get(member)
    }

    /// The contact state of `member`, created on first use if the member is in the table.
    pub fn contact_mut(&mut self, member: NameHash) -> Option<&mut Contact> {
        match self.contacts.index(member) {
            Ok(index) => Some(&mut self.contacts.contacts[index]),
            Err(_) if self.table.get(member).is_some() => Some(self.contacts.begin(member)),
            Err(_) => None,
        }
    }

    /// Records that `member` answered a request sent at `asked_at`.
    pub fn record_reply(&mut self, member: NameHash, asked_at: Instant) -> Option<&mut Contact> {
        let contact = self.contact_mut(member)?;
        contact.answered_at = contact.answered_at.max(Some(asked_at));
        Some(contact)
    }

    /// The send time of the latest request that `member` answered.
    pub fn answered_at(&self, member: NameHash) -> Option<Instant> {
        self.contact(member)?.answered_at
    }

    /// Whether only TCP is expected to reach `member`. For a member that has not been tried, UDP is assumed to work
    /// if it works for any other, or if the node has only just started.
    pub fn needs_tcp(&self, member: NameHash) -> bool {
        if let Some(transport) = self.contact(member).and_then(|contact| contact.transport) {
            return transport == Transport::Stream;
        }

        let mut transports = self.contacts.iter().map(|(_, contact)| contact.transport);
        self.local.periods > FIRST_ACK_PERIODS
            && !transports.any(|transport| transport == Some(Transport::Datagram))
    }

    /// Whether `member` has answered within the pause tolerance.
    pub fn answered_recently(&self, member: NameHash) -> bool {
        self.answered_at(member)
            .is_some_and(|at| self.now.since(at) <= self.config.pause_tolerance)
    }
}
