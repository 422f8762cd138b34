//! One client per node sends events with idempotency keys. Any client may retry a failed request.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use support::Answer;

use super::api;
use super::ledger::{Job, Ledger};
use super::node::Node;

/// Delay after a failed request, and while idle.
const PAUSE: Duration = Duration::from_millis(50);
/// One in this many accepted events is sent again.
const REPEATED: u64 = 8;
/// Timeout for the remaining retries at the end of a run.
const SETTLED_WITHIN: Duration = Duration::from_secs(60);

/// Controls when the clients stop.
pub struct Phase {
    /// Set when only retries are still sent.
    closing: AtomicBool,
    over: AtomicBool,
}

impl Phase {
    pub fn new() -> Self {
        Phase {
            closing: AtomicBool::new(false),
            over: AtomicBool::new(false),
        }
    }

    /// Stops new events and waits for the retries. Returns whether all were accepted.
    pub fn settle(&self, ledger: &Ledger) -> bool {
        self.closing.store(true, Ordering::Relaxed);
        let begun = Instant::now();
        while !ledger.is_settled() && begun.elapsed() < SETTLED_WITHIN {
            thread::sleep(PAUSE);
        }
        ledger.is_settled()
    }

    /// Ends the clients.
    pub fn end(&self) {
        self.over.store(true, Ordering::Relaxed);
    }
}

/// Sends events to `node` at the given rate. Call inside its namespace.
pub fn send(node: &Node, per_second: f64, ledger: &Ledger, phase: &Phase) {
    let (begun, mut made) = (Instant::now(), 0);
    while !phase.over.load(Ordering::Relaxed) {
        if !node.answers() {
            thread::sleep(PAUSE);
            continue;
        }
        let due = (begun.elapsed().as_secs_f64() * per_second) as u64;
        let new = made < due && !phase.closing.load(Ordering::Relaxed);
        match ledger.waiting_job() {
            Some(job) => attempt(job, ledger),
            None if new => {
                // Do not catch up on events skipped during an outage.
                made = due;
                attempt(ledger.new_job(), ledger);
            }
            None => thread::sleep(PAUSE),
        }
    }
}

/// One request.
fn attempt(job: Job, ledger: &Ledger) {
    let body = json!({ "name": "charge", "payload": job.key }).to_string();
    let answer = api::client().post_once("/v1/events", &body, &job.key);
    match answer.map(|Answer { status, body }| (status, body)) {
        Some((200 | 201, body)) => {
            let body: Value = serde_json::from_str(&body).unwrap_or_default();
            let uid = body["uid"].as_str().unwrap_or("none").to_owned();
            ledger.answer(&job, uid);
            let number: u64 = job
                .key
                .rsplit('-')
                .next()
                .map_or(0, |n| n.parse().unwrap_or(0));
            if !job.again && number.is_multiple_of(REPEATED) {
                ledger.repeat(job);
            }
        }
        None | Some((409 | 429 | 503, _)) => {
            ledger.retry_later(job);
            thread::sleep(PAUSE);
        }
        Some((status, body)) => {
            ledger.contradict(format!("{} was answered with {status}: {body}", job.key));
        }
    }
}
