//! Records lock operations and checks them with the linearizability checker Porcupine.
//!
//! The model shares no code with the product, and has no clock.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use porcupine_rs::{CheckResult, Model, Operation, check_operations_timeout};

/// An operation on one lock.
#[derive(Clone, Copy, PartialEq, Debug)]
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
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct View {
    /// The holder.
    pub holder: u64,
    /// The fencing token of the grant.
    pub token: u64,
    /// The number of the latest grant or renewal.
    pub revision: u64,
}

/// The outcome of a call.
#[derive(Clone, Copy, PartialEq, Debug)]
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

/// One lock. Numbers are `None` while only an unanswered call knows them.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
struct State {
    holder: Option<u64>,
    token: Option<u64>,
    revision: Option<u64>,
    /// The largest number seen so far.
    floor: u64,
    has_ended: bool,
}

impl State {
    fn allows(self, known: Option<u64>, number: u64) -> bool {
        known.map_or(number > self.floor, |known| known == number)
    }

    fn observe(self, view: View) -> Option<Self> {
        let matches = self.holder == Some(view.holder)
            && self.allows(self.token, view.token)
            && self.allows(self.revision, view.revision);
        matches.then_some(State {
            token: Some(view.token),
            revision: Some(view.revision),
            floor: view.revision,
            ..self
        })
    }

    /// The state after `call`, or `None` if it must be refused.
    fn execute(self, call: Call) -> Option<Self> {
        let renewed = |holder| State {
            holder: Some(holder),
            revision: None,
            ..self
        };
        let freed = |floor| State {
            floor,
            ..State::default()
        };
        let owns = |holder, token| self.holder == Some(holder) && self.token == Some(token);
        match call {
            Call::Acquire { holder } => self
                .holder
                .is_none_or(|it| it == holder)
                .then(|| renewed(holder)),
            Call::Renew { holder, token } => owns(holder, token).then(|| renewed(holder)),
            Call::Release { holder, token } => owns(holder, token).then(|| freed(self.floor)),
            Call::Expire { revision } => (self.holder.is_some()
                && self.allows(self.revision, revision))
            .then(|| freed(revision)),
            Call::Read => Some(self),
            Call::End => Some(State {
                has_ended: true,
                ..self
            }),
        }
    }
}

impl Model for State {
    type State = Self;
    type Op = (Call, Answer);
    type Metadata = ();

    fn init() -> Self {
        Self::default()
    }

    fn step(&state: &Self, &(call, answer): &(Call, Answer)) -> (bool, Self) {
        let executed = state.execute(call);
        let next = match answer {
            Answer::Granted(view) => executed.and_then(|next| next.observe(view)),
            Answer::Done => executed,
            Answer::Refused => executed.is_none().then_some(state),
            Answer::Saw(Some(view)) => state.observe(view),
            Answer::Saw(None) => state.holder.is_none().then_some(state),
            Answer::Unknown if state.has_ended => Some(state),
            Answer::Unknown => executed.filter(|next| *next != state),
        };
        (next.is_some(), next.unwrap_or(state))
    }
}

/// The calls of all clients, by lock.
#[derive(Default, Debug)]
pub struct History {
    clock: AtomicI64,
    by_name: Mutex<BTreeMap<String, Vec<Operation<State>>>>,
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

    fn operation(&self, sent: i64, call: Call, answer: Answer) -> Operation<State> {
        Operation {
            client_id: None,
            call_time: sent,
            return_time: if answer == Answer::Unknown {
                i64::MAX
            } else {
                self.now()
            },
            op: (call, answer),
            metadata: None,
        }
    }

    /// Panics if the checker does not reach a verdict.
    pub fn is_linearizable(&self) -> bool {
        let by_name = self.by_name.lock().expect("a client panicked").clone();
        by_name.into_values().all(|mut operations| {
            operations.push(self.operation(self.now(), Call::End, Answer::Done));
            let result = check_operations_timeout(&operations, Duration::from_secs(120));
            assert_ne!(result, CheckResult::Unknown, "the checker timed out");
            result == CheckResult::Ok
        })
    }
}
