//! Records lock operations, and passes them to the linearizability checker in `tests/checkers`.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};

use serde::{Deserialize, Serialize};

use crate::{binary, tools};

/// An operation on one lock.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Debug)]
#[expect(missing_docs, reason = "the names are those of the lock API")]
pub enum Call {
    Acquire {
        holder: u64,
    },
    Renew {
        holder: u64,
        token: u64,
    },
    Release {
        holder: u64,
        token: u64,
    },
    Expire {
        revision: u64,
    },
    Read,
    /// Follows all answered calls. Unanswered calls that had no effect are ordered after it.
    End,
}

/// A held lock.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Debug)]
pub struct View {
    /// The holder.
    pub holder: u64,
    /// The fencing token of the grant.
    pub token: u64,
    /// The number of the latest grant or renewal.
    pub revision: u64,
}

/// The outcome of a call.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Debug)]
pub enum Answer {
    /// The lock was acquired or renewed.
    Granted(View),
    /// The lock was freed.
    Done,
    /// The call had no effect.
    Refused,
    /// The result of a read.
    Saw(Option<View>),
    /// The call may take effect at any later time, or never.
    Unknown,
}

/// A call with its outcome, and the logical times between which it took effect.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct Record {
    /// The time before the call was sent.
    pub sent: i64,
    /// The time after its answer, or the largest time if there was none.
    pub answered: i64,
    /// The operation.
    pub call: Call,
    /// Its outcome.
    pub answer: Answer,
}

/// The calls of all clients, by lock.
#[derive(Default, Debug)]
pub struct History {
    clock: AtomicI64,
    by_name: Mutex<BTreeMap<String, Vec<Record>>>,
}

impl History {
    /// A logical time, to be taken before a call is sent.
    pub fn now(&self) -> i64 {
        self.clock.fetch_add(1, Ordering::SeqCst)
    }

    /// Records a call to the lock `name` that was sent at time `sent` and has just ended.
    pub fn record(&self, name: &str, sent: i64, call: Call, answer: Answer) {
        let operation = self.operation(sent, call, answer);
        let mut by_name = self.by_name.lock().expect("a client panicked");
        by_name.entry(name.into()).or_default().push(operation);
    }

    fn operation(&self, sent: i64, call: Call, answer: Answer) -> Record {
        Record {
            sent,
            answered: if answer == Answer::Unknown {
                i64::MAX
            } else {
                self.now()
            },
            call,
            answer,
        }
    }

    /// Panics if the checker does not reach a verdict.
    pub fn is_linearizable(&self) -> bool {
        let by_name = self.by_name.lock().expect("a client panicked").clone();
        let mut histories = Vec::from_iter(by_name.into_values());
        for history in &mut histories {
            history.push(self.operation(self.now(), Call::End, Answer::Done));
        }

        let checker = binary::built("check-history", "rumord-checkers");
        let input = serde_json::to_string(&histories).expect("encode the histories");
        let verdict = tools::clean(&tools::run(&checker, &[], &input));
        verdict.trim().parse().expect("the checker's verdict")
    }
}
