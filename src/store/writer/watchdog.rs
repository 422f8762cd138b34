//! Turns a write that the disk does not finish into a failed one.
//!
//! A write cannot be cancelled, so another thread answers for the writer. It refuses every waiting
//! caller, and all later ones until the write returns. The writer then skips or undoes their tasks.
//!
//! There are two limits. A change to the outbox that was being written is not undone. And a refused event can stay in
//! the database if the agent stops before the disk answers.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::task::Waiting;
use crate::store::error::{WRITE_TIMEOUT, WriteError};
use crate::util::mutex::locked;

/// Identifies a caller that waits for a task.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

/// The waiting callers, and the state of the write that they depend on.
#[derive(Default)]
pub(crate) struct Watchdog(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    callers: BTreeMap<Ticket, Waiting>,
    last_ticket: u64,
    writing_since: Option<Instant>,
    /// Whether the current write has passed its deadline.
    is_overdue: bool,
    /// Whether no commit has been in time since a write was overdue.
    is_failing: bool,
    overdue_writes: u64,
}

/// A use of the disk, which ends on drop.
pub(crate) struct Watched(Arc<Mutex<State>>);

impl Watchdog {
    /// Holds `caller` until its task is done. While a write is overdue, it is refused instead.
    pub(crate) fn admit(&self, caller: Waiting) -> Ticket {
        let mut state = locked(&self.0);
        state.last_ticket += 1;
        let ticket = Ticket(state.last_ticket);
        if state.is_overdue {
            caller.refuse(&WriteError::Overdue.to_string());
        } else {
            state.callers.insert(ticket, caller);
        }
        ticket
    }

    pub(crate) fn is_waiting(&self, ticket: Ticket) -> bool {
        locked(&self.0).callers.contains_key(&ticket)
    }

    /// Hands over the callers to be answered, with `None` for those that were refused.
    pub(crate) fn release(&self, tickets: &[Ticket]) -> Vec<Option<Waiting>> {
        let callers = &mut locked(&self.0).callers;
        tickets
            .iter()
            .map(|ticket| callers.remove(ticket))
            .collect()
    }

    /// Drops all callers, which tells them that the writer has stopped.
    pub(super) fn dismiss(&self) {
        locked(&self.0).callers.clear();
    }

    /// Starts the deadline of a use of the disk.
    pub(crate) fn watch(&self) -> Watched {
        locked(&self.0).writing_since = Some(Instant::now());
        Watched(Arc::clone(&self.0))
    }

    pub(crate) fn is_overdue(&self) -> bool {
        locked(&self.0).is_overdue
    }

    pub(crate) fn is_failing(&self) -> bool {
        locked(&self.0).is_failing
    }

    /// Records that the current write has reached the disk. That ends the failure only if the write was in time.
    pub(super) fn on_commit(&self) {
        let mut state = locked(&self.0);
        state.is_failing = state.is_overdue;
    }

    pub(crate) fn overdue_writes(&self) -> u64 {
        locked(&self.0).overdue_writes
    }

    /// Checks each write at its deadline, until the sender of `stop` is dropped.
    pub(crate) fn run(&self, stop: &Receiver<()>) {
        while stop.recv_timeout(self.check(Instant::now())) == Err(RecvTimeoutError::Timeout) {}
    }

    /// Fails the write if it is overdue at `now`. Returns the time until one can next be overdue.
    fn check(&self, now: Instant) -> Duration {
        let mut state = locked(&self.0);
        if state.is_overdue {
            return WRITE_TIMEOUT;
        }
        let Some(since) = state.writing_since else {
            return WRITE_TIMEOUT;
        };
        if now < since + WRITE_TIMEOUT {
            return since + WRITE_TIMEOUT - now;
        }

        state.is_overdue = true;
        state.is_failing = true;
        state.overdue_writes += 1;
        let callers = std::mem::take(&mut state.callers);
        let reason = WriteError::Overdue.to_string();
        drop(state);
        tracing::error!(
            reason,
            "cannot write to the store; waiting while membership continues in memory"
        );
        callers
            .into_values()
            .for_each(|caller| caller.refuse(&reason));
        WRITE_TIMEOUT
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        let mut state = locked(&self.0);
        let since = state.writing_since.take();
        if let (true, Some(since)) = (std::mem::take(&mut state.is_overdue), since) {
            drop(state);
            let seconds = since.elapsed().as_secs();
            tracing::warn!(seconds, "the overdue write to the store has ended");
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    fn admit(watchdog: &Watchdog) -> (Ticket, oneshot::Receiver<bool>) {
        let (reply, answer) = oneshot::channel();
        (watchdog.admit(Waiting::Done(reply)), answer)
    }

    #[test]
    fn callers_are_refused_from_the_deadline_until_the_write_ends() {
        let watchdog = Watchdog::default();
        let (first, mut answer) = admit(&watchdog);
        let write = watchdog.watch();
        assert!(watchdog.check(Instant::now() + WRITE_TIMEOUT / 2) <= WRITE_TIMEOUT / 2);
        assert_eq!(answer.try_recv(), Err(TryRecvError::Empty));
        for _ in 0..2 {
            watchdog.check(Instant::now() + WRITE_TIMEOUT);
        }
        assert_eq!(
            (answer.try_recv(), watchdog.overdue_writes()),
            (Ok(false), 1)
        );
        let (second, mut answer) = admit(&watchdog);
        assert_eq!(answer.try_recv(), Ok(false));
        watchdog.on_commit();
        drop(write);
        assert!(watchdog.is_failing(), "that commit was late");
        watchdog.on_commit();
        assert!(!watchdog.is_failing());
        let tickets = [first, second, admit(&watchdog).0];
        let waiting = tickets.map(|it| watchdog.is_waiting(it));
        assert_eq!(waiting, [false, false, true]);
    }

    #[test]
    fn an_idle_writer_is_never_overdue() {
        let watchdog = Watchdog::default();
        drop(watchdog.watch());
        watchdog.check(Instant::now() + 2 * WRITE_TIMEOUT);
        assert!(!watchdog.is_overdue());
    }
}
