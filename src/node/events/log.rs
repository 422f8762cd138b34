//! The in-memory event log: a bounded ring of entries with increasing ids.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use tokio::sync::watch;

use super::health::HealthEvent;
use crate::member::{EventRange, Generation, NodeName, UserEvent};
use crate::protocol::MemberEvent;

/// Maximum entries held in memory; the oldest are evicted.
pub const EVENTS_MAX: usize = 16_384;
/// Maximum payload bytes held in memory; the oldest entries are evicted.
pub const EVENT_BYTES_MAX: usize = 32 * 1024 * 1024;
/// How long an entry is kept.
pub const EVENT_AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// Log ids reserved for each generation. Generations follow the clock in seconds, so a node that
/// logs fewer than a million entries per second never reuses an id after a crash.
pub const IDS_PER_GENERATION: u64 = 1 << 20;

/// An entry of the event log.
#[derive(Clone, Debug, PartialEq)]
pub struct LogEntry {
    /// The entry's id in this node's log.
    pub id: u64,
    /// The time at which this node logged the entry.
    pub time: SystemTime,
    /// The entry's content.
    pub what: Logged,
}

/// The content of a log entry.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Logged {
    /// A change of the member table.
    Member(MemberEvent),
    /// An event that a client sent, through this node or another.
    User(Arc<UserEvent>),
    /// Two different events share an idempotency key, and this node logged the losing one first.
    Conflict(KeyConflict),
    /// At-least-once events that this node could not obtain and will never log.
    Gap(EventRange),
    /// The health of a service instance has changed.
    Health(HealthEvent),
}

/// Two different events that share an idempotency key.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyConflict {
    /// The winning event.
    pub event: Arc<UserEvent>,
    /// The log id of the losing event.
    pub overruled: u64,
    /// The origin of the losing event.
    pub origin: NodeName,
    /// The generation of the losing event.
    pub generation: Generation,
    /// The sequence number of the losing event.
    pub sequence: u64,
}

impl Logged {
    /// Bytes of the payload that a client sent, which count against [`EVENT_BYTES_MAX`].
    #[must_use]
    pub fn payload_bytes(&self) -> usize {
        match self {
            Logged::Member(_) | Logged::Gap(_) | Logged::Health(_) => 0,
            Logged::User(event) | Logged::Conflict(KeyConflict { event, .. }) => {
                event.payload.len()
            }
        }
    }
}

/// The reason why a reader cannot resume exactly at its cursor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reset {
    /// Entries after the cursor expired or were lost in a crash, or the cursor is from another
    /// node.
    Gap,
    /// The cursor is beyond this log's head, so it belongs to another log.
    Ahead,
}

/// The result of one read.
#[derive(Clone, Debug, PartialEq)]
pub struct Page {
    /// The entries, in id order.
    pub entries: Vec<Arc<LogEntry>>,
    /// The cursor for the next read.
    pub next: u64,
    /// Set if entries are missing between the cursor and the first entry.
    pub reset: Option<Reset>,
    /// The last id assigned.
    pub head: u64,
}

/// The result of looking up an id.
#[derive(Clone, Debug, PartialEq)]
pub enum Lookup {
    /// The entry exists.
    Found(Arc<LogEntry>),
    /// The entry expired or was lost in a crash.
    Gone,
    /// The id has not been assigned.
    Unknown,
}

/// A node's event log. Clones share the same log, and no method blocks.
#[derive(Clone, Debug)]
pub struct EventLog(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    ring: Mutex<Ring>,
    head: watch::Sender<u64>,
}

#[derive(Debug)]
struct Ring {
    /// Sorted by id; ids may be missing where a crash lost them.
    entries: VecDeque<Arc<LogEntry>>,
    head: u64,
    /// Total payload size of `entries`.
    bytes: usize,
    /// Entries appended during a reservation.
    deferred: Option<Deferred>,
}

#[derive(Debug, Default)]
struct Deferred {
    waiting: VecDeque<(SystemTime, Logged)>,
    /// The number of deferred entries evicted for lack of room.
    lost: u64,
}

/// Reserves a log's next ids for entries that are being made durable. Entries appended meanwhile
/// are numbered after them. Dropping the reservation releases the ids.
#[derive(Debug)]
pub struct Reservation {
    log: EventLog,
    first: u64,
}

impl EventLog {
    /// Creates a log that contains `held`, which must be sorted by id. Ids continue at `next`, or
    /// by default after `generation` times [`IDS_PER_GENERATION`].
    #[must_use]
    pub fn new(generation: Generation, held: Vec<LogEntry>, next: Option<u64>) -> Self {
        let first = generation.0.saturating_mul(IDS_PER_GENERATION) + 1;
        let after_held = held.last().map_or(0, |entry| entry.id + 1);
        let head = next.unwrap_or(first).max(after_held).max(1) - 1;
        let mut ring = Ring {
            entries: VecDeque::new(),
            head,
            bytes: 0,
            deferred: None,
        };
        held.into_iter().for_each(|entry| ring.push(entry));
        EventLog(Arc::new(Shared {
            ring: Mutex::new(ring),
            head: watch::channel(head).0,
        }))
    }

    /// Appends an entry and returns its id. During a reservation the entry is deferred and has no
    /// id yet.
    pub fn append(&self, time: SystemTime, what: Logged) -> Option<u64> {
        let mut ring = self.ring();
        if let Some(deferred) = &mut ring.deferred {
            deferred.push(time, what);
            return None;
        }
        let id = ring.append(time, what);
        self.notify(&ring);
        Some(id)
    }

    /// Reserves the next ids. Returns `None` if a reservation already exists.
    #[must_use]
    pub fn reserve(&self) -> Option<Reservation> {
        let mut ring = self.ring();
        if ring.deferred.is_some() {
            return None;
        }
        ring.deferred = Some(Deferred::default());
        Some(Reservation {
            log: self.clone(),
            first: ring.head + 1,
        })
    }

    fn end_reservation(&self, entries: Vec<(SystemTime, Logged)>) {
        let mut ring = self.ring();
        let Some(deferred) = ring.deferred.take() else {
            return;
        };
        for (time, what) in entries {
            ring.append(time, what);
        }
        ring.head += deferred.lost;
        for (time, what) in deferred.waiting {
            ring.append(time, what);
        }
        self.notify(&ring);
    }

    /// Wakes readers. Runs under the lock so that the published head never moves backwards.
    fn notify(&self, ring: &Ring) {
        self.0.head.send_if_modified(|head| {
            let grown = *head != ring.head;
            *head = ring.head;
            grown
        });
    }

    /// Evicts entries older than [`EVENT_AGE_MAX`].
    pub fn expire(&self, now: SystemTime) {
        let mut ring = self.ring();
        let old = |entry: &Arc<LogEntry>| {
            let age = now.duration_since(entry.time);
            age.is_ok_and(|age| age > EVENT_AGE_MAX)
        };
        while ring.entries.front().is_some_and(old) {
            ring.drop_oldest();
        }
    }

    /// Reads up to `limit` entries after the cursor `after`. Cursor 0 starts at the oldest entry.
    #[must_use]
    pub fn read(&self, after: u64, limit: usize) -> Page {
        let ring = self.ring();
        let ahead = after > ring.head;
        let from = if ahead { 0 } else { after };
        let start = ring.entries.partition_point(|entry| entry.id <= from);
        let taken = ring.entries.range(start..).take(limit);
        let entries: Vec<_> = taken.cloned().collect();
        let following = ring
            .entries
            .get(start)
            .map_or(ring.head + 1, |entry| entry.id);
        let reset = match ahead {
            true => Some(Reset::Ahead),
            false if after > 0 && following > after + 1 => Some(Reset::Gap),
            false => None,
        };
        let all = start + entries.len() == ring.entries.len();
        let next = match entries.last() {
            Some(last) => last.id,
            None if all => ring.head,
            None => following - 1,
        };
        Page {
            entries,
            next,
            reset,
            head: ring.head,
        }
    }

    /// Looks up an entry by id.
    #[must_use]
    pub fn get(&self, id: u64) -> Lookup {
        let ring = self.ring();
        match ring.entries.binary_search_by_key(&id, |entry| entry.id) {
            Ok(index) => Lookup::Found(Arc::clone(&ring.entries[index])),
            Err(_) if id > ring.head || id == 0 => Lookup::Unknown,
            Err(_) => Lookup::Gone,
        }
    }

    /// The oldest id held, or the next id if the log is empty.
    #[must_use]
    pub fn oldest(&self) -> u64 {
        let ring = self.ring();
        ring.entries.front().map_or(ring.head + 1, |entry| entry.id)
    }

    /// The last id assigned.
    #[must_use]
    pub fn head(&self) -> u64 {
        self.ring().head
    }

    /// Returns a receiver that tracks the head.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.head.subscribe()
    }

    fn ring(&self) -> MutexGuard<'_, Ring> {
        self.0.ring.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Ring {
    fn append(&mut self, time: SystemTime, what: Logged) -> u64 {
        self.head += 1;
        let id = self.head;
        self.push(LogEntry { id, time, what });
        id
    }

    fn push(&mut self, entry: LogEntry) {
        self.bytes += entry.what.payload_bytes();
        self.entries.push_back(Arc::new(entry));
        while self.entries.len() > EVENTS_MAX || self.bytes > EVENT_BYTES_MAX {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.bytes -= entry.what.payload_bytes();
        }
    }
}

impl Deferred {
    fn push(&mut self, time: SystemTime, what: Logged) {
        if self.waiting.len() >= EVENTS_MAX {
            self.waiting.pop_front();
            self.lost += 1;
        }
        self.waiting.push_back((time, what));
    }
}

impl Reservation {
    /// The first reserved id.
    #[must_use]
    pub fn first(&self) -> u64 {
        self.first
    }

    /// Appends the now durable `entries` from [`Reservation::first`] on, followed by any deferred
    /// ones.
    pub fn fill(self, entries: Vec<(SystemTime, Logged)>) {
        self.log.end_reservation(entries);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        // Does nothing after `fill`.
        self.log.end_reservation(Vec::new());
    }
}

#[cfg(test)]
mod tests;
