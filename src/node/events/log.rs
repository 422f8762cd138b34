//! The in-memory event log: a bounded ring of entries with increasing ids.
//!
//! A reader resumes from a *cursor*, the last id that it has seen. The *head* is the last id assigned. A persistent
//! store must know the ids of user events before it writes them, but may show them only afterwards, so it takes a
//! [`Reservation`].

mod entries;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use tokio::sync::watch;

use super::health::HealthEvent;
use super::update::MemberUpdate;
use crate::member::{Delivery, EventName, EventRange, Generation, NodeName, UserEvent};
use crate::node::clock::TimeSource;
use crate::protocol::{EventKind, MemberEvent, Renumbering};
use entries::Entries;

/// Maximum entries held in memory; the oldest are evicted. The limit applies separately to
/// [routine](Logged::is_routine) entries and to all others.
pub const EVENTS_MAX: usize = 16_384;
/// Maximum payload bytes held in memory; the oldest entries are evicted.
pub const EVENT_BYTES_MAX: usize = 32 * 1024 * 1024;
/// How long an entry is kept.
pub const EVENT_AGE_MAX: Duration = Duration::from_hours(7 * 24);
/// Log ids reserved for each generation, the number that identifies one run of a node. After a crash the last id is
/// unknown, so the next run starts in the range of its own generation. Generations follow the clock in seconds, so a
/// node that logs fewer than a million entries per second never reuses an id.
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
    /// A member's tags or services have changed. Only after
    /// [`log_changed_keys`](crate::node::Node::log_changed_keys) does this replace [`Self::Member`].
    #[doc(hidden)]
    Update(Box<MemberUpdate>),
    /// Two different events share an idempotency key, and this node logged the winning one first.
    Rejected(RejectedEvent),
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

/// An event that this node will never log, because its idempotency key belongs to a different event.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct RejectedEvent {
    /// The event's origin, generation and sequence number.
    pub range: EventRange,
    /// The event's name.
    pub name: EventName,
    /// The event's delivery mode, within which its sequence number counts.
    pub delivery: Delivery,
    /// The log id of the winning event.
    pub winner: u64,
}

impl RejectedEvent {
    /// Describes `event`, which lost to the log entry `winner`.
    #[must_use]
    pub fn new(event: &UserEvent, winner: u64) -> Self {
        let sequences = event.sequence..=event.sequence;
        RejectedEvent {
            range: EventRange::new(event.origin.clone(), event.generation, sequences),
            name: event.name.clone(),
            delivery: event.delivery,
            winner,
        }
    }
}

impl Logged {
    /// Whether this is a `member-updated` or `service-health` entry. These are frequent and their
    /// outcome is in the member table, so they are saved in batches and never evict other entries.
    #[must_use]
    pub fn is_routine(&self) -> bool {
        match self {
            Logged::Member(event) => event.kind == EventKind::MemberUpdated,
            Logged::Health(_) | Logged::Update(_) => true,
            Logged::User(_) | Logged::Conflict(_) | Logged::Gap(_) | Logged::Rejected(_) => false,
        }
    }

    /// The member that the entry is about, or the origin of a user event.
    #[must_use]
    pub fn member(&self) -> &NodeName {
        match self {
            Logged::Member(event) => &event.member,
            Logged::Update(update) => &update.event.member,
            Logged::User(event) => &event.origin,
            Logged::Conflict(conflict) => &conflict.event.origin,
            Logged::Health(event) => &event.member,
            Logged::Gap(range) | Logged::Rejected(RejectedEvent { range, .. }) => &range.origin,
        }
    }

    /// The entry's member event, unless only metadata has changed. A `member-updated` event counts if the status
    /// differs before and after it.
    pub(crate) fn status_change(&self) -> Option<&MemberEvent> {
        let event = match self {
            Logged::Member(event) => event,
            Logged::Update(update) => &update.event,
            _ => return None,
        };
        (event.kind != EventKind::MemberUpdated || event.from != Some(event.to)).then_some(event)
    }

    /// Bytes of the payload that a client sent, which count against [`EVENT_BYTES_MAX`].
    #[must_use]
    pub fn payload_bytes(&self) -> usize {
        match self {
            Logged::Member(_)
            | Logged::Gap(_)
            | Logged::Health(_)
            | Logged::Update(_)
            | Logged::Rejected(_) => 0,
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

impl Page {
    /// Takes up to `limit` of the entries that follow the cursor `after`, or of all entries if the
    /// cursor is beyond `head`.
    pub(crate) fn new(
        following: impl Iterator<Item = Arc<LogEntry>>,
        after: u64,
        limit: usize,
        head: u64,
    ) -> Self {
        let mut following = following.peekable();
        // The cursor from which the page would follow without a gap.
        let start = following
            .peek()
            .map_or(head, |first| first.id.saturating_sub(1));
        let entries: Vec<_> = following.take(limit).collect();
        // Cursor 0 asks for the oldest entry, whichever that is, so it never misses any.
        let reset = if after > head {
            Some(Reset::Ahead)
        } else if after > 0 && start > after {
            Some(Reset::Gap)
        } else {
            None
        };
        Page {
            next: entries.last().map_or(start, |last| last.id),
            reset,
            entries,
            head,
        }
    }

    /// Ends a page that resumes exactly at `after` before the first missing id, so that the next
    /// read reports the gap.
    pub(crate) fn until_gap(mut self, after: u64) -> Self {
        let mut pairs = self.entries.windows(2);
        if after > 0
            && self.reset.is_none()
            && let Some(last) = pairs.position(|pair| pair[0].id + 1 != pair[1].id)
        {
            self.next = self.entries[last].id;
            self.entries.truncate(last + 1);
        }
        self
    }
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
    time: TimeSource,
}

#[derive(Debug)]
struct Ring {
    /// Ids are missing where entries were trimmed or lost in a crash.
    entries: Entries,
    head: u64,
    /// The entries appended during the current reservation. It is `Some` exactly while there is one.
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
        Self::timed_by(TimeSource::System, generation, held, next)
    }

    pub(in crate::node) fn timed_by(
        time: TimeSource,
        generation: Generation,
        held: Vec<LogEntry>,
        next: Option<u64>,
    ) -> Self {
        let first = generation.0.saturating_mul(IDS_PER_GENERATION) + 1;
        let after_held = held.last().map_or(0, |entry| entry.id + 1);
        // The next id lies beyond the held entries whatever `next` says, and is never 0. The head is the id before it.
        let head = next.unwrap_or(first).max(after_held).max(1) - 1;
        let mut ring = Ring {
            entries: Entries::default(),
            head,
            deferred: None,
        };
        held.into_iter().for_each(|entry| ring.entries.push(entry));
        EventLog(Arc::new(Shared {
            ring: Mutex::new(ring),
            head: watch::channel(head).0,
            time,
        }))
    }

    /// The clock of the node that writes the log.
    pub(in crate::node) fn time(&self) -> TimeSource {
        self.0.time
    }

    /// Appends an entry with the current time.
    pub(in crate::node) fn append_now(&self, what: Logged) -> Option<u64> {
        self.append(self.time().wall(), what)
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
        // The ids of the evicted entries are skipped, so that readers see a gap.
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

    /// Gives this node's events a new generation and sequence number after its virtual machine was reverted to a
    /// snapshot. The node has then reused sequence numbers, so other members would take two events for one.
    pub(in crate::node) fn renumber(&self, renumbering: &Renumbering) {
        self.ring().entries.renumber(renumbering);
    }

    /// Evicts entries older than [`EVENT_AGE_MAX`].
    pub fn expire(&self, now: SystemTime) {
        self.evict_while(|entry| {
            now.duration_since(entry.time)
                .is_ok_and(|age| age > EVENT_AGE_MAX)
        });
    }

    /// Evicts the oldest entry for as long as it `has_expired`.
    pub(crate) fn evict_while(&self, has_expired: impl Fn(&LogEntry) -> bool) {
        let mut ring = self.ring();
        while ring
            .entries
            .oldest()
            .is_some_and(|entry| has_expired(entry))
        {
            ring.entries.drop_oldest();
        }
    }

    /// Reads up to `limit` entries after the cursor `after`. Cursor 0 starts at the oldest entry.
    /// A page may end early where entries are missing; the next read then reports the gap.
    #[must_use]
    pub fn read(&self, after: u64, limit: usize) -> Page {
        self.read_across_gaps(after, limit).until_gap(after)
    }

    /// Like [`read`](Self::read), but the page does not end where entries are missing.
    pub(crate) fn read_across_gaps(&self, after: u64, limit: usize) -> Page {
        let ring = self.ring();
        // A cursor beyond the head belongs to another log, so that reader starts over.
        let from = if after > ring.head { 0 } else { after };
        Page::new(ring.entries.after(from).cloned(), after, limit, ring.head)
    }

    /// Looks up an entry by id.
    #[must_use]
    pub fn get(&self, id: u64) -> Lookup {
        let ring = self.ring();
        match ring.entries.after(id.saturating_sub(1)).next() {
            Some(entry) if entry.id == id => Lookup::Found(Arc::clone(entry)),
            _ if id > ring.head || id == 0 => Lookup::Unknown,
            _ => Lookup::Gone,
        }
    }

    /// The oldest id held, or the next id if the log is empty.
    #[must_use]
    pub fn oldest(&self) -> u64 {
        let ring = self.ring();
        ring.entries
            .oldest()
            .map_or(ring.head + 1, |entry| entry.id)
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
        self.entries.push(LogEntry { id, time, what });
        id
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

/// Lets a persistent store evict entries from memory.
impl EventLog {
    /// Whether any entry after `id` meets `condition`, which runs with the log locked.
    pub(crate) fn any_after(&self, id: u64, condition: impl Fn(&Logged) -> bool) -> bool {
        self.ring()
            .entries
            .after(id)
            .any(|entry| condition(&entry.what))
    }

    /// Evicts the routine entries up to the id `last`, except for the newest `keep`.
    pub(crate) fn trim(&self, keep: usize, last: u64) {
        self.ring().entries.trim(keep, last);
    }
}

#[cfg(test)]
mod tests;
