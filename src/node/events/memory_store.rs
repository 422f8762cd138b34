//! A store without persistence. It numbers the node's own events, drops duplicates, and appends the rest to the log.
//!
//! A client may give an event an idempotency *key*. If different events have the same key, the one that was published
//! first *wins* on every member, whatever the order of arrival.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use super::backlog::Place;
use super::log::{EVENTS_MAX, KeyConflict, Logged, RejectedEvent};
use super::marks::Marks;
use super::store::{AcceptError, Accepted, Arrival, Draft, Durable, Kept, Offer, Store};
use crate::member::{Delivery, EventKey, EventRef, Generation, KeyContest, Precedence, UserEvent};
use crate::util::sorted::SortedMap;

/// A store without persistence, for nodes whose generation comes from the clock. It orders and
/// deduplicates events as a persistent store does.
#[derive(Debug, Default)]
pub struct MemoryStore(Mutex<Option<Memory>>);

/// The store's state, which exists once a node has called `follow`.
#[derive(Debug)]
struct Memory {
    /// The node's log and name, and the channel for confirmations.
    kept: Kept,
    generation: Generation,
    /// The last sequence number assigned in this generation.
    sequences: SortedMap<Delivery, u64>,
    /// The highest sequence number received from each origin. Anything up to it is a duplicate.
    marks: Marks,
    /// The events that have an idempotency key, by that key.
    keyed: BTreeMap<EventKey, Winner>,
    /// The received events that have lost their key to another event. The node takes them, and tells their origins.
    rejected: Vec<EventRef>,
    /// The keys of `keyed`, oldest first. There are at most as many as the log has entries.
    eviction_order: VecDeque<EventKey>,
}

/// The winning event for an idempotency key.
#[derive(Debug)]
struct Winner {
    event: Arc<UserEvent>,
    log_id: u64,
    logged_at: SystemTime,
    /// The earliest publication of this content under the key, which may be that of a duplicate. A different event
    /// wins only if it is earlier still.
    earliest: Precedence,
}

impl MemoryStore {
    fn memory(&self) -> MutexGuard<'_, Option<Memory>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Store for MemoryStore {
    fn follow(&self, kept: Kept) {
        *self.memory() = Some(Memory {
            generation: kept.generation,
            kept,
            sequences: SortedMap::new(),
            marks: Marks::default(),
            keyed: BTreeMap::new(),
            rejected: Vec::new(),
            eviction_order: VecDeque::new(),
        });
    }

    fn accept(&self, offer: Offer) {
        let Offer {
            draft,
            place,
            reply,
        } = offer;
        let answer = match &mut *self.memory() {
            Some(memory) => memory.accept(draft, place),
            None => Err(AcceptError::Failed("no node runs on the store".into())),
        };
        // An error means that the caller has gone.
        let _ = reply.send(answer);
    }

    fn receive(&self, arrivals: Vec<Arrival>) {
        if let Some(memory) = &mut *self.memory() {
            let mut received = Vec::new();
            for arrival in arrivals {
                match arrival {
                    Arrival::Event(event) => {
                        // Even a duplicate is confirmed, so that the node acknowledges it.
                        received.push(event.event_ref());
                        memory.receive(event);
                    }
                    // These events are no longer expected, but unlike a gap they are not logged.
                    Arrival::Missed(upto) => memory.marks.advance(&upto),
                    Arrival::Gap(gap) => {
                        memory.marks.advance(&gap.last_event());
                        memory.log(Logged::Gap(gap));
                    }
                }
            }
            memory.kept.tell(Durable::Received(received));
        }
    }

    fn take_rejected(&self) -> Vec<EventRef> {
        let take = |memory: &mut Memory| std::mem::take(&mut memory.rejected);
        self.memory().as_mut().map(take).unwrap_or_default()
    }

    fn persist_generation(&self, generation: Generation) -> io::Result<()> {
        // Sequence numbers start again in a new generation.
        if let Some(memory) = self
            .memory()
            .as_mut()
            .filter(|memory| memory.generation < generation)
        {
            memory.generation = generation;
            memory.sequences.clear();
        }
        Ok(())
    }
}

impl Memory {
    fn accept(&mut self, draft: Draft, place: Place) -> Result<Accepted, AcceptError> {
        let sequence = self
            .sequences
            .get_or_insert_with(draft.delivery, Default::default);
        let local = self.kept.local.clone();
        let generation = self.generation;
        let unix_ms = self.kept.events.time().since_epoch().as_millis();
        let unix_ms = u64::try_from(unix_ms).unwrap_or(u64::MAX);
        let event = draft.into_event(local, generation, *sequence + 1, unix_ms);

        // A repeated publication gets the answer of the first, and uses up no sequence number.
        if let Some(held) = event.key.and_then(|key| self.keyed.get(&key)) {
            return if held.event.says_the_same(&event) {
                Ok(Accepted::new(held.log_id, &held.event))
            } else {
                Err(AcceptError::KeyReused)
            };
        }

        *sequence += 1;
        let event = Arc::new(event);
        let id = self.log(Logged::User(Arc::clone(&event)));
        self.remember_key(&event, id);
        let accepted = Accepted::new(id, &event);
        self.kept.tell(Durable::Own(vec![(event, place)]));
        Ok(accepted)
    }

    /// Logs a received event unless it is a duplicate.
    fn receive(&mut self, event: Arc<UserEvent>) {
        if self.marks.know(&event.event_ref()) {
            return;
        }
        self.marks.advance(&event.event_ref());

        // A key may be used again after about a day, and its earlier winner then no longer counts.
        let now = self.kept.events.time().wall();
        let winner = event
            .key
            .and_then(|key| self.keyed.get_mut(&key))
            .filter(|winner| {
                let age = now.duration_since(winner.logged_at).unwrap_or_default();
                !event.reuses_expired_key(&winner.earliest, age)
            });
        let Some(winner) = winner else {
            let id = self.log(Logged::User(Arc::clone(&event)));
            return self.remember_key(&event, id);
        };

        // Another event has the same key. Precedence decides between them, so that all members choose the same.
        let held = Arc::clone(&winner.event);
        let id = winner.log_id;
        match KeyContest::judge(&mut winner.earliest, &event, held.says_the_same(&event)) {
            KeyContest::Duplicate => {}
            KeyContest::Wins => {
                let conflict = KeyConflict {
                    event: Arc::clone(&event),
                    overruled: id,
                    origin: held.origin.clone(),
                    generation: held.generation,
                    sequence: held.sequence,
                };
                self.remember_key(&event, self.log(Logged::Conflict(conflict)));
            }
            KeyContest::Loses => {
                self.log(Logged::Rejected(RejectedEvent::new(&event, id)));
                self.rejected.push(event.event_ref());
            }
        }
    }

    /// Appends an entry. This store makes no reservations, so the id is assigned immediately.
    fn log(&self, what: Logged) -> u64 {
        let id = self.kept.events.append_now(what);
        id.unwrap_or_else(|| self.kept.events.head())
    }

    fn remember_key(&mut self, event: &Arc<UserEvent>, id: u64) {
        let Some(key) = event.key else {
            return;
        };

        let winner = Winner {
            event: Arc::clone(event),
            log_id: id,
            logged_at: self.kept.events.time().wall(),
            earliest: event.precedence(),
        };
        // A key that gets a new winner keeps its place in the eviction order.
        if self.keyed.insert(key, winner).is_some() {
            return;
        }

        self.eviction_order.push_back(key);
        if self.eviction_order.len() > EVENTS_MAX
            && let Some(oldest) = self.eviction_order.pop_front()
        {
            self.keyed.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests;
