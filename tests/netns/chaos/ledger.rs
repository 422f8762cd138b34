//! Records the events that clients sent and the responses they got.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// An event awaiting a successful response.
pub struct Job {
    /// Its idempotency key, which is also its payload.
    pub key: String,
    /// Whether this repeats an accepted request, so that the response must be the same.
    pub again: bool,
}

/// An accepted event.
pub struct Answered {
    /// When it was sent for the first time.
    pub sent: Instant,
    /// The cluster-wide event id.
    pub uid: String,
}

#[derive(Default)]
struct Book {
    next: u64,
    sent: BTreeMap<String, Instant>,
    answered: BTreeMap<String, Answered>,
    waiting: VecDeque<Job>,
    /// Successful requests, including repeats.
    answers: u64,
    /// Requests with no response or a retryable error.
    failures: u64,
    contradictions: Vec<String>,
}

/// All events of a run.
#[derive(Default)]
pub struct Ledger(Mutex<Book>);

/// Totals.
pub struct Totals {
    /// Events.
    pub sent: usize,
    /// Accepted events.
    pub answered: usize,
    /// Successful requests.
    pub answers: u64,
    /// Requests with no response or a retryable error.
    pub failures: u64,
}

impl Ledger {
    fn book(&self) -> MutexGuard<'_, Book> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A new event.
    pub fn new_job(&self) -> Job {
        let mut book = self.book();
        book.next += 1;
        let key = format!("event-{}", book.next);
        book.sent.insert(key.clone(), Instant::now());
        Job { key, again: false }
    }

    /// The next job to retry.
    pub fn waiting_job(&self) -> Option<Job> {
        self.book().waiting.pop_front()
    }

    /// Queues a failed job for retry.
    pub fn retry_later(&self, job: Job) {
        let mut book = self.book();
        book.failures += 1;
        book.waiting.push_back(job);
    }

    /// Queues an accepted event to be sent again through any node.
    pub fn repeat(&self, job: Job) {
        let job = Job { again: true, ..job };
        self.book().waiting.push_back(job);
    }

    /// Records a response, which must match earlier ones for the same key.
    pub fn answer(&self, job: &Job, uid: String) {
        let mut book = self.book();
        book.answers += 1;
        let sent = book.sent.get(&job.key).copied();
        let sent = sent.expect("the ledger created this job");
        let first = book.answered.entry(job.key.clone());
        let first = first.or_insert_with(|| Answered {
            sent,
            uid: uid.clone(),
        });
        if first.uid != uid {
            let said = format!("{} is {} and {uid}", job.key, first.uid);
            book.contradictions.push(said);
        }
    }

    /// Records an incorrect response.
    pub fn contradict(&self, what: String) {
        self.book().contradictions.push(what);
    }

    /// Whether every event has been accepted.
    pub fn is_settled(&self) -> bool {
        let book = self.book();
        book.answered.len() == book.sent.len() && book.waiting.is_empty()
    }

    /// Calls `work` with all accepted events.
    pub fn with_answered<T>(&self, work: impl FnOnce(&BTreeMap<String, Answered>) -> T) -> T {
        work(&self.book().answered)
    }

    /// The incorrect responses.
    pub fn contradictions(&self) -> Vec<String> {
        self.book().contradictions.clone()
    }

    /// Totals.
    pub fn totals(&self) -> Totals {
        let book = self.book();
        Totals {
            sent: book.sent.len(),
            answered: book.answered.len(),
            answers: book.answers,
            failures: book.failures,
        }
    }
}
