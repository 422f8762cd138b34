//! Waits for a lock. All requests use one holder id, so each keeps the place in the queue and
//! recovers a grant whose response was lost.

use std::thread::sleep;
use std::time::Duration;

use super::holder::{Holder, Renewal, parse_grant};
use super::signals::Latest;
use crate::cli::output::print_stderr;
use crate::daemon::locks::lease::{Grant, RETRY_PAUSE, WAIT_ROUND, now};

/// How long the first request blocks. It is short, so that the reason for a wait is printed at once.
const FIRST_ROUND: Duration = Duration::from_millis(100);

/// Why the lock was not granted.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Refusal {
    /// Somebody else holds the lock.
    Held(String),
    /// A later request may succeed. This one may have been granted unnoticed.
    Unavailable(String),
    /// Another request would fail in the same way.
    Permanent(String),
}

impl Refusal {
    pub(super) fn reason(&self) -> &str {
        let (Refusal::Held(reason) | Refusal::Unavailable(reason) | Refusal::Permanent(reason)) =
            self;
        reason
    }
}

pub(super) struct Waiter<'a> {
    holder: &'a Holder,
    ttl: Duration,
    value: &'a str,
    /// The time to give up, as a time since boot, if there is one.
    deadline: Option<Duration>,
    signal: &'a Latest,
    /// Whether the agent has ever answered without rejecting the request as invalid or unauthorised.
    was_admitted: bool,
    /// The fencing token of a grant that arrived late and could not be renewed. It may still be in force, so it is
    /// released if the wait fails.
    unused: Option<u64>,
}

impl<'a> Waiter<'a> {
    pub(super) fn new(
        holder: &'a Holder,
        ttl: Duration,
        value: &'a str,
        wait: Option<Duration>,
        signal: &'a Latest,
    ) -> Self {
        Waiter {
            holder,
            ttl,
            value,
            deadline: wait.map(|wait| now().saturating_add(wait)),
            signal,
            was_admitted: false,
            unused: None,
        }
    }

    /// Tries until the deadline or a signal. No request is abandoned, so the result can be a grant
    /// even after a signal.
    pub(super) fn acquire(mut self) -> Result<Grant, Refusal> {
        let result = self.keep_trying();
        if let (Err(_), Some(token)) = (&result, self.unused) {
            self.holder.release(token);
        }
        result
    }

    fn keep_trying(&mut self) -> Result<Grant, Refusal> {
        // How long the agent may block one request. Signals are noticed only between requests, so rounds stay short.
        let mut round = FIRST_ROUND;
        let mut reported = None;
        let mut is_recovery_attempt = false;
        loop {
            let began = now();
            let refusal = match self.attempt(round.min(self.remaining())) {
                Err(refusal @ (Refusal::Held(_) | Refusal::Unavailable(_))) => refusal,
                result => return result,
            };
            if self.gives_up() {
                if is_recovery_attempt || matches!(refusal, Refusal::Held(_)) {
                    return Err(refusal);
                }
                // The failed request may have been granted unnoticed. Nobody could then run the command, on any host,
                // until that lease ends. One more request with the same holder id recovers the grant.
                is_recovery_attempt = true;
                continue;
            }
            is_recovery_attempt = false;

            if reported.as_ref() != Some(&refusal) {
                print_stderr(&format!("waiting: {}", refusal.reason()));
            }

            // A request that is refused at once must not cause a busy loop.
            sleep((began + RETRY_PAUSE.min(round)).saturating_sub(now()));
            // A signal may have arrived during the pause. After `Unavailable`, the loop goes on to recover a grant.
            if matches!(refusal, Refusal::Held(_)) && self.signal.get().is_some() {
                return Err(refusal);
            }

            round = WAIT_ROUND;
            reported = Some(refusal);
        }
    }

    /// Whether to stop trying. Without a deadline, the waiter gives up on an agent that has never answered. One that
    /// has answered before is probably restarting.
    fn gives_up(&self) -> bool {
        self.remaining().is_zero() || (self.deadline.is_none() && !self.was_admitted)
    }

    fn remaining(&self) -> Duration {
        match (self.signal.get(), self.deadline) {
            (Some(_), _) => Duration::ZERO,
            (None, Some(deadline)) => deadline.saturating_sub(now()),
            (None, None) => Duration::MAX,
        }
    }

    fn attempt(&mut self, wait: Duration) -> Result<Grant, Refusal> {
        let sent = now();
        let answer = self.holder.request(self.ttl, self.value, wait);
        let answer = answer.map_err(Refusal::Unavailable)?;

        let refusal = match answer.status {
            // Somebody else holds the lock, so an earlier grant to this holder has ended.
            409 => {
                self.unused = None;
                Refusal::Held(answer.problem())
            }
            // The credentials have worked before, so the API token is probably being rotated.
            401 | 403 if self.was_admitted => Refusal::Unavailable(answer.problem()),
            429 | 500.. => Refusal::Unavailable(answer.problem()),
            _ => {
                let grant = parse_grant(answer, sent).map_err(Refusal::Permanent)?;
                self.was_admitted = true;
                return self
                    .refresh(grant)
                    .inspect_err(|_| self.unused = Some(grant.token));
            }
        };

        self.was_admitted = true;
        Err(refusal)
    }

    /// Renews a grant that is already due for renewal when it arrives. Its lease counts from the sending of the
    /// request, so the time in the queue has used up part of it. After a signal, the grant will only be released.
    fn refresh(&mut self, mut grant: Grant) -> Result<Grant, Refusal> {
        if now() >= grant.lease.renew_at() && self.signal.get().is_none() {
            match self.holder.renew(grant.token) {
                Renewal::Renewed(lease) if lease.is_usable(now()) => grant.lease = lease,
                Renewal::Failed(cause) => return Err(Refusal::Unavailable(cause)),
                _ => {
                    let reason = "the grant arrived too late to be used";
                    return Err(Refusal::Unavailable(reason.into()));
                }
            }
        }
        Ok(grant)
    }
}
