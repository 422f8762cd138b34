//! The HTTP requests with which `rumord lock` acquires, renews and releases its lock.

use std::thread::sleep;
use std::time::Duration;

use serde_json::json;

use super::link::now;
use crate::cli::client::{Answer, Client};
use crate::cli::output::print_stderr;
use crate::cli::{EXIT_FAILED, Failure};
use crate::daemon::locks::Lock;
use crate::daemon::locks::lease::Lease;

/// The command was not started.
pub(super) const EXIT_NOT_ACQUIRED: u8 = 75;
/// Longer than the agent takes to report that there is no quorum.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The first attempt may go to a leader that has just failed.
const RELEASE_ATTEMPTS: usize = 2;
const POLL_WAIT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
pub(super) struct Grant {
    pub(super) token: u64,
    pub(super) lease: Lease,
}

#[derive(Clone)]
pub(super) struct Holder {
    client: Client,
    path: String,
    id: String,
}

impl Holder {
    pub(super) fn new(client: Client, name: &str) -> Result<Self, Failure> {
        let mut id = [0; 16];
        getrandom::fill(&mut id).map_err(|error| {
            Failure::new(EXIT_FAILED, format!("cannot generate a holder id: {error}"))
        })?;
        Ok(Holder {
            client,
            path: format!("/v1/locks/{name}"),
            id: format!("{:032x}", u128::from_be_bytes(id)),
        })
    }

    /// Tries for `wait`, or indefinitely. All attempts use one id, so a retry recovers a grant
    /// whose response was lost.
    pub(super) fn acquire(
        &self,
        ttl: Duration,
        value: &str,
        wait: Option<Duration>,
    ) -> Result<Grant, Failure> {
        let deadline = now().saturating_add(wait.unwrap_or(Duration::MAX));
        let body =
            json!({"holder": self.id, "ttl": format!("{}ms", ttl.as_millis()), "value": value});
        let mut reported = None;
        loop {
            let sent = now();
            let (reason, is_held) = match self.client.post(&self.path, &body, REQUEST_TIMEOUT) {
                Ok(answer) if matches!(answer.status, 409 | 429 | 500..) => {
                    (answer.problem(), answer.status == 409)
                }
                Ok(answer) => {
                    let grant = parse_grant(answer, sent)?;
                    // The rest of the lease must leave time to start the command and to renew.
                    if now() < sent + grant.lease.ttl / 2 {
                        return Ok(grant);
                    }
                    ("the grant arrived too late to be used".into(), false)
                }
                // An agent that has answered before is probably restarting.
                Err(failure) if reported.is_some() => (failure.message, false),
                Err(failure) => return Err(Failure::new(EXIT_NOT_ACQUIRED, failure.message)),
            };
            if now() >= deadline {
                return Err(Failure::new(
                    EXIT_NOT_ACQUIRED,
                    format!("not acquired: {reason}"),
                ));
            }
            if reported.as_ref() != Some(&reason) {
                print_stderr(&format!("waiting: {reason}"));
                reported = Some(reason);
            }
            if !is_held || self.await_change(deadline).is_err() {
                sleep(RETRY_PAUSE);
            }
        }
    }

    fn await_change(&self, deadline: Duration) -> Result<(), Failure> {
        if let Some(lock) = self.client.get::<Option<Lock>>(&self.path)? {
            let wait = POLL_WAIT.min(deadline.saturating_sub(now()));
            let query = [
                ("token", lock.token.to_string()),
                ("wait", format!("{}ms", wait.as_millis() + 1)),
            ];
            self.client
                .get_blocking::<Option<Lock>>(&self.path, &query, wait)?;
        }
        Ok(())
    }

    /// Renews the lease on schedule. Returns when it is lost.
    pub(super) fn keep(&self, Grant { token, mut lease }: Grant, on_renewal: impl Fn(Lease)) {
        let body = json!({"holder": self.id, "token": token});
        while now() < lease.ends_at() {
            sleep(lease.renew_at().saturating_sub(now()));
            let sent = now();
            let renewed = match self.client.put(&self.path, &body, None, REQUEST_TIMEOUT) {
                Ok(answer) if answer.status == 409 => return,
                answer => answer.and_then(|answer| parse_grant(answer, sent)),
            };
            match renewed {
                Ok(grant) => {
                    lease = grant.lease;
                    on_renewal(lease);
                }
                Err(_) => sleep(RETRY_PAUSE),
            }
        }
    }

    /// Returns whether this holder is known to have the lock no longer.
    pub(super) fn release(&self, token: u64) -> bool {
        let path = format!("{}?holder={}&token={token}", self.path, self.id);
        (0..RELEASE_ATTEMPTS).any(|_| {
            let answer = self.client.delete(&path, REQUEST_TIMEOUT);
            answer.is_ok_and(|answer| matches!(answer.status, 204 | 409))
        })
    }
}

fn parse_grant(answer: Answer, sent: Duration) -> Result<Grant, Failure> {
    let refused = |reason| Failure::new(EXIT_NOT_ACQUIRED, reason);
    let body = answer
        .done()
        .map_err(|failure| refused(failure.message))?
        .body;
    let lock: Lock = serde_json::from_value(body)
        .map_err(|error| refused(format!("unexpected response ({error}); check --http")))?;
    let ttl = Duration::from_millis(lock.ttl_ms);
    Ok(Grant {
        token: lock.token,
        lease: Lease { sent, ttl },
    })
}
