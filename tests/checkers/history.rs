//! Reads the history of each lock from stdin, and prints whether Porcupine finds all of them
//! linearizable. `support::lock_history` runs this program.
//!
//! The model shares no code with the product, and has no clock.

use std::io;
use std::time::Duration;

use porcupine_rs::{CheckResult, Model, Operation, check_operations_timeout};
use support::lock_history::{Answer, Call, Record, View};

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

fn is_linearizable(history: Vec<Record>) -> bool {
    let operations = Vec::from_iter(history.into_iter().map(|record| Operation::<State> {
        client_id: None,
        call_time: record.sent,
        return_time: record.answered,
        op: (record.call, record.answer),
        metadata: None,
    }));

    let result = check_operations_timeout(&operations, Duration::from_secs(120));
    assert_ne!(result, CheckResult::Unknown, "the checker timed out");
    result == CheckResult::Ok
}

fn main() -> io::Result<()> {
    let histories: Vec<Vec<Record>> = serde_json::from_str(&io::read_to_string(io::stdin())?)?;
    println!("{}", histories.into_iter().all(is_linearizable));
    Ok(())
}
