//! The contents of one group commit: requests with idempotency keys, local events and received events.
//!
//! There are two kinds of idempotency key:
//!
//! - A request's key (`Keyed`, in `key_rows`) is local to this node. The request claims it for a limited time, the
//!   *lease*, and then stores its HTTP response under it, which retries get.
//! - An event's key (`EventKey`, in `winner_rows`) is unique in the cluster. Of two different events under one key, the
//!   one that was accepted first wins.
//!
//! The member that accepts an event is its *origin*, and gives it the next number of a sequence. There is one sequence
//! for each *generation* (run) of the origin and each delivery mode. A `Draft` is a local event without a number yet.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rusqlite::Transaction;

use super::journal::Journal;
use super::task::{Task, TaskResult};
use crate::member::{
    Delivery, EventKey, EventRef, Generation, KeyContest, NameHash, NodeName, Uid, UserEvent,
};
use crate::node::{
    AcceptError, Accepted, Arrival, Draft, KeyConflict, LogEntry, Logged, Marks, Place,
    RejectedEvent,
};
use crate::store::digest::{content, content_of};
use crate::store::idempotency::{
    Answer, KEY_BYTES_MAX, KEYS_MAX, Keyed, Outcome, Post, Token, Verdict,
};
use crate::store::tables::columns::millis;
use crate::store::tables::key_rows::KeyCount;
use crate::store::tables::winner_rows::Winner;
use crate::store::tables::{event_rows, key_rows, winner_rows};

/// The event already stored under a new event's key.
enum Existing {
    /// It has the same content, so the new event is a retry.
    Same(Accepted),
    /// It has different content.
    Other,
}

/// The result of an attempt to take an idempotency key.
enum Claim {
    Granted(Token),
    /// The request ends with this outcome.
    Refused(Outcome),
}

/// A transaction in progress.
pub(super) struct Batch<'a> {
    transaction: &'a Transaction<'a>,
    journal: Journal<'a>,
    local: &'a NodeName,
    generation: Generation,
    /// The high-water marks before this transaction. `Work::upto` has those that it has advanced.
    marks: &'a Marks,
    now: SystemTime,
    /// The id of the first entry.
    first: u64,
    work: Work,
}

/// The changes of a transaction, applied to memory after the commit.
#[derive(Default)]
pub(super) struct Work {
    pub(crate) entries: Vec<(SystemTime, Logged)>,
    /// Local events, each with its slot in the send queue.
    pub(crate) own: Vec<(Arc<UserEvent>, Place)>,
    /// Received events, which the node may acknowledge after the commit.
    pub(crate) received: Vec<EventRef>,
    /// Events stored for peers but not logged, because their key was already logged.
    pub(super) copies: Vec<Arc<UserEvent>>,
    /// The copies that lost their key to a different event.
    pub(crate) rejected: Vec<EventRef>,
    /// The idempotency keys that this transaction has claimed.
    pub(crate) taken: Vec<Keyed>,
    pub(crate) count: KeyCount,
    /// The last token issued. Each claim of a request's key gets a new one, which identifies its holder.
    pub(super) last_token: u64,
    /// The advanced high-water marks: the sequence number up to which no more events are expected.
    upto: BTreeMap<(NameHash, Generation, Delivery), u64>,
    /// Whether this transaction has already deleted expired keys to make room.
    expired: bool,
}

/// The writer's state at the start of a transaction.
pub(super) struct BatchContext<'a> {
    pub(crate) journal: Journal<'a>,
    pub(crate) local: &'a NodeName,
    pub(crate) generation: Generation,
    pub(crate) marks: &'a Marks,
    pub(crate) now: SystemTime,
    pub(crate) first: u64,
    pub(super) last_token: u64,
    pub(crate) count: KeyCount,
}

impl<'a> Batch<'a> {
    pub(crate) fn new(context: BatchContext<'a>) -> Self {
        Batch {
            transaction: context.journal.transaction,
            journal: context.journal,
            local: context.local,
            generation: context.generation,
            marks: context.marks,
            now: context.now,
            first: context.first,
            work: Work {
                count: context.count,
                last_token: context.last_token,
                ..Work::default()
            },
        }
    }

    /// Runs one task. A rejected request is a result and does not affect other tasks; only database
    /// failures are errors.
    pub(crate) fn run(&mut self, task: Task) -> rusqlite::Result<TaskResult> {
        match task {
            Task::Accept { draft, place } => self.accept(draft, place).map(TaskResult::Accept),
            Task::Post(post) => self.post(post).map(TaskResult::Outcome),
            Task::Begin { keyed, lease } => self.begin(&keyed, lease).map(TaskResult::Outcome),
            Task::Complete {
                keyed,
                token,
                answer,
            } => {
                let done = key_rows::complete(self.transaction, &keyed, token, &answer, None)?;
                if done {
                    self.work.count.bytes += answer_bytes(&keyed, &answer);
                }
                Ok(TaskResult::Settled(keyed, done))
            }
            Task::Job(job) | Task::Record(job) => {
                job(self.transaction, self.journal.targets).map(|()| TaskResult::Job)
            }
            Task::Abandon { keyed, token } => {
                let done = key_rows::abandon(self.transaction, &keyed, token)?;
                if done {
                    self.work.count.keys -= 1;
                    self.work.count.bytes -= key_rows::bytes(&keyed, None) as u64;
                }
                Ok(TaskResult::Settled(keyed, done))
            }
        }
    }

    /// Stores an item received from the cluster.
    pub(crate) fn take(&mut self, arrival: Arrival) -> rusqlite::Result<()> {
        match arrival {
            // These events are lost, which the log reports.
            Arrival::Gap(gap) => {
                self.advance(gap.last_event());
                self.append(Logged::Gap(gap)).map(drop)
            }
            // This event and its predecessors are no longer expected, and nothing is logged.
            Arrival::Missed(upto) => {
                self.advance(upto);
                Ok(())
            }
            Arrival::Event(event) => {
                let reference = event.event_ref();
                // An event that is already known is acknowledged too.
                self.work.received.push(reference);
                if self.knows(&reference) {
                    return Ok(());
                }
                self.advance(reference);
                self.take_new(event)
            }
        }
    }

    /// Writes the updated high-water marks. Call this last before the commit.
    pub(super) fn finish(self) -> rusqlite::Result<Work> {
        for upto in self.work.marks() {
            event_rows::write_mark(self.transaction, &upto)?;
        }
        Ok(self.work)
    }

    /// Stores a received event that is not yet known. If another event has its key, they contend for it.
    fn take_new(&mut self, event: Arc<UserEvent>) -> rusqlite::Result<()> {
        let held = event
            .key
            .map(|key| winner_rows::read(self.transaction, key));
        let Some((key, mut held)) = event.key.zip(held.transpose()?.flatten()) else {
            return self.append(Logged::User(event)).map(drop);
        };

        // This node may still hold a key that has expired elsewhere. Its reuse is then a new event, and no conflict.
        let age = self.now.duration_since(held.logged_at).unwrap_or_default();
        if event.reuses_expired_key(&held.earliest, age) {
            self.release(key)?;
            return self.append(Logged::User(event)).map(drop);
        }

        // Whichever event wins, peers need this one to complete its origin's sequence.
        event_rows::write_user_event(self.transaction, &event, self.now, self.journal.now, None)?;
        self.work.copies.push(Arc::clone(&event));

        let has_same_content = content_of(&event) == held.content;
        match KeyContest::judge(&mut held.earliest, &event, has_same_content) {
            // It repeats the held event, so it is not logged. Only the earlier rank of the two is saved.
            KeyContest::Duplicate => {
                winner_rows::write_earliest(self.transaction, key, held.earliest)
            }
            KeyContest::Loses => self.reject(&event, &held),
            KeyContest::Wins => {
                self.release(key)?;
                let conflict = KeyConflict {
                    event,
                    overruled: held.log_id,
                    origin: held.origin,
                    generation: held.generation,
                    sequence: held.sequence,
                };
                self.append(Logged::Conflict(conflict)).map(drop)
            }
        }
    }

    /// Deletes the stored responses for `key`, which has passed to another event.
    fn release(&mut self, key: EventKey) -> rusqlite::Result<()> {
        let freed = key_rows::release(self.transaction, key)?;
        self.work.count = self.work.count.without(freed);
        Ok(())
    }

    /// Reports a received event whose key belongs to `winner`.
    fn reject(&mut self, event: &UserEvent, winner: &Winner) -> rusqlite::Result<()> {
        self.work.rejected.push(event.event_ref());
        if event.delivery == Delivery::AtLeastOnce {
            winner_rows::write_rejected(self.transaction, event)?;
        }
        let rejected = RejectedEvent::new(event, winner.log_id);
        self.append(Logged::Rejected(rejected)).map(drop)
    }

    fn accept(
        &mut self,
        draft: Draft,
        place: Place,
    ) -> rusqlite::Result<Result<Accepted, AcceptError>> {
        match self.existing(&draft)? {
            Some(Existing::Same(accepted)) => Ok(Ok(accepted)),
            Some(Existing::Other) => Ok(Err(AcceptError::KeyReused)),
            None => self.log_own(draft, place).map(Ok),
        }
    }

    /// Assigns a local event its sequence number and logs it.
    fn log_own(&mut self, draft: Draft, place: Place) -> rusqlite::Result<Accepted> {
        // This only names the sequence. `upto` ignores the number.
        let series = EventRef {
            origin: self.local.hash(),
            generation: self.generation,
            delivery: draft.delivery,
            sequence: 0,
        };
        let sequence = self.upto(&series) + 1;
        self.advance(EventRef { sequence, ..series });
        let unix_ms = millis(self.now).unsigned_abs();
        let event = draft.into_event(self.local.clone(), self.generation, sequence, unix_ms);
        let event = Arc::new(event);
        let id = self.append(Logged::User(Arc::clone(&event)))?;
        let accepted = Accepted::new(id, &event);
        self.work.own.push((event, place));
        Ok(accepted)
    }

    /// Compares `draft` with the event stored under its key, if any.
    fn existing(&self, draft: &Draft) -> rusqlite::Result<Option<Existing>> {
        let Some(key) = draft.key else {
            return Ok(None);
        };
        let Some(existing) = winner_rows::read(self.transaction, key)? else {
            return Ok(None);
        };
        if !same_content(draft, &existing) {
            return Ok(Some(Existing::Other));
        }
        Ok(Some(Existing::Same(Accepted {
            id: existing.log_id,
            uid: Uid::Keyed(key),
            origin: existing.origin,
            generation: existing.generation,
            sequence: existing.sequence,
        })))
    }

    /// Stores the key, the event and the response atomically.
    fn post(&mut self, post: Post) -> rusqlite::Result<Outcome> {
        let Post {
            keyed,
            draft,
            place,
            render,
        } = post;
        if let Some(keyed) = &keyed
            && let Some(outcome) = self.known(keyed)?
        {
            return Ok(outcome);
        }

        // `draft` is an error if the event is invalid, and `place` if it got no slot in the send queue.
        let offer = match (draft, place) {
            (Ok(draft), Ok(place)) => match self.existing(&draft)? {
                // This response is not stored, because the key belongs to another request, which may still be retried.
                Some(Existing::Other) => return Ok(Outcome::Done(render(&Verdict::KeyReused))),
                existing => Ok((draft, place, existing)),
            },
            // A temporary refusal is not stored either, because a retry may succeed.
            (Ok(_), Err(refusal)) => return Ok(Outcome::Done(refusal)),
            // A validation error is final, so it is stored like any other response.
            (Err(invalid), _) => Err(invalid),
        };

        let token = match &keyed {
            Some(keyed) => match self.claim(keyed, key_rows::LEASE)? {
                Claim::Granted(token) => Some((keyed, token)),
                Claim::Refused(outcome) => return Ok(outcome),
            },
            None => None,
        };

        let event_key = offer.as_ref().ok().and_then(|(draft, ..)| draft.key);
        let answer = match offer {
            Ok((_, _, Some(Existing::Same(accepted)))) => render(&Verdict::Accepted(accepted)),
            Ok((draft, place, _)) => render(&Verdict::Accepted(self.log_own(draft, place)?)),
            Err(invalid) => invalid,
        };

        if let Some((keyed, token)) = token {
            key_rows::complete(self.transaction, keyed, token, &answer, event_key)?;
            self.work.count.bytes += answer_bytes(keyed, &answer);
        }
        Ok(Outcome::Done(answer))
    }

    fn begin(&mut self, keyed: &Keyed, lease: Duration) -> rusqlite::Result<Outcome> {
        if let Some(outcome) = self.known(keyed)? {
            return Ok(outcome);
        }
        match self.claim(keyed, lease)? {
            Claim::Granted(token) => Ok(Outcome::Begun(token)),
            Claim::Refused(outcome) => Ok(outcome),
        }
    }

    /// The outcome for a key that is in use. A different request is rejected whatever the state of
    /// the first one.
    fn known(&self, keyed: &Keyed) -> rusqlite::Result<Option<Outcome>> {
        let Some(known) = key_rows::find(self.transaction, keyed, self.journal.now)? else {
            return Ok(None);
        };
        if known.fingerprint != keyed.fingerprint {
            return Ok(Some(Outcome::OtherRequest));
        }
        match known.answer {
            Some(answer) => Ok(Some(Outcome::Replayed(answer))),
            // The first request has not finished within its lease, so this one may take over.
            None if known.lease_end <= self.journal.now => Ok(None),
            None => Ok(Some(Outcome::Running)),
        }
    }

    /// Claims a free key.
    fn claim(&mut self, keyed: &Keyed, lease: Duration) -> rusqlite::Result<Claim> {
        // A row whose key or lease has expired may still exist. It is overwritten, and so needs no further room.
        let existing = key_rows::held_bytes(self.transaction, keyed)?;
        if existing.is_none() && !self.has_room()? {
            return Ok(Claim::Refused(Outcome::Full));
        }
        self.work.last_token += 1;
        let token = Token(self.work.last_token);
        if !key_rows::take(self.transaction, keyed, token, self.journal.now, lease)? {
            return Ok(Claim::Refused(Outcome::Running));
        }
        let count = &mut self.work.count;
        count.keys += u64::from(existing.is_none());
        count.bytes -= existing.unwrap_or(0);
        count.bytes += key_rows::bytes(keyed, None) as u64;
        self.work.taken.push(keyed.clone());
        Ok(Claim::Granted(token))
    }

    /// Whether another key fits, after deleting expired ones if necessary.
    fn has_room(&mut self) -> rusqlite::Result<bool> {
        let fits = |count: &KeyCount| count.keys < KEYS_MAX && count.bytes < KEY_BYTES_MAX;
        if !fits(&self.work.count) && !std::mem::replace(&mut self.work.expired, true) {
            let freed = key_rows::expire(self.transaction, self.journal.now)?;
            self.work.count = self.work.count.without(freed);
        }
        Ok(fits(&self.work.count))
    }

    /// Logs an entry under the next id.
    fn append(&mut self, what: Logged) -> rusqlite::Result<u64> {
        let id = self.first + self.work.entries.len() as u64;
        let entry = LogEntry {
            id,
            time: self.now,
            what,
        };
        self.journal.log(&entry)?;
        self.work.entries.push((entry.time, entry.what));
        Ok(id)
    }

    fn knows(&self, event: &EventRef) -> bool {
        self.marks.know(event) || event.sequence <= self.upto(event)
    }

    /// The high-water mark of the sequence to which `event` belongs, including this transaction's changes.
    fn upto(&self, event: &EventRef) -> u64 {
        let key = (event.origin, event.generation, event.delivery);
        let fresh = self.work.upto.get(&key);
        fresh.copied().unwrap_or_else(|| self.marks.upto(event))
    }

    fn advance(&mut self, event: EventRef) {
        let upto = self.upto(&event).max(event.sequence);
        let key = (event.origin, event.generation, event.delivery);
        self.work.upto.insert(key, upto);
    }
}

impl Work {
    /// The high-water marks that the transaction advanced.
    pub(crate) fn marks(&self) -> Vec<EventRef> {
        let mark = |(&(origin, generation, delivery), &sequence): (&_, &_)| EventRef {
            origin,
            generation,
            delivery,
            sequence,
        };
        self.upto.iter().map(mark).collect()
    }
}

/// Whether `draft` has the same content as the event stored under its key.
fn same_content(draft: &Draft, existing: &Winner) -> bool {
    existing.content == content(draft.delivery, &draft.name, &draft.payload)
}

/// The size that `answer` adds to the row of its key.
fn answer_bytes(keyed: &Keyed, answer: &Answer) -> u64 {
    (key_rows::bytes(keyed, Some(answer)) - key_rows::bytes(keyed, None)) as u64
}
