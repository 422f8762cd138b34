//! The requests with which one candidate acquires, renews and releases the lock.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::error::{ElectionError, Outage};
use crate::daemon::locks::lease::{Grant, RETRY_PAUSE, WAIT_ROUND, now};
use crate::daemon::locks::{Claim, Command, Gateway, LockError, Outcome};

pub(super) struct Candidate {
    /// Forwards requests to the voters.
    gateway: Arc<Gateway>,
    claim: Claim,
}

enum Attempt {
    /// Enough of the lease is left to use it.
    Granted(Grant),
    Refused(Outcome),
}

impl Candidate {
    pub(super) fn new(gateway: Arc<Gateway>, claim: Claim) -> Self {
        Candidate { gateway, claim }
    }

    pub(super) fn election(&self) -> &str {
        &self.claim.name
    }

    /// Waits for the lock until `is_withdrawn`. Even then it returns a grant that was under way, so that the caller can
    /// release it.
    pub(super) async fn acquire(
        &self,
        is_withdrawn: impl Fn() -> bool,
    ) -> Result<Option<Grant>, ElectionError> {
        // Logs each cause of failure once, and gives up only if no retry can succeed.
        let mut outage = Outage::default();
        // Whether the voters may count this candidate as the holder, because the reply with its grant was lost or came
        // too late. Only the news that another holds the lock rules that out.
        let mut may_hold = false;
        while !is_withdrawn() {
            let began = now();
            match self.attempt(WAIT_ROUND).await {
                Ok(Attempt::Granted(grant)) => return Ok(Some(grant)),
                Ok(Attempt::Refused(Outcome::Held(_))) => {
                    may_hold = false;
                    outage.end();
                }
                Ok(Attempt::Refused(refusal)) => {
                    may_hold = true;
                    outage.report(self.election(), describe(&refusal));
                }
                Err(error) => {
                    may_hold = true;
                    outage.tolerate(self.election(), error)?;
                }
            }

            // A request that returned at once must not be repeated in a busy loop.
            if now() < began + RETRY_PAUSE {
                sleep(RETRY_PAUSE).await;
            }
        }

        // The candidate has withdrawn, but needs the token to release a lock that it may hold. Repeating the claim
        // returns that token.
        if may_hold && let Ok(Attempt::Granted(grant)) = self.attempt(Duration::ZERO).await {
            return Ok(Some(grant));
        }
        Ok(None)
    }

    /// Claims the lock, after waiting up to `wait` for it.
    async fn attempt(&self, wait: Duration) -> Result<Attempt, LockError> {
        let sent = now();
        let grant = match self.gateway.acquire(self.claim.clone(), wait).await? {
            Outcome::Granted(lock) => lock.grant(sent),
            refusal => return Ok(Attempt::Refused(refusal)),
        };
        if now() < grant.lease.renew_at() {
            return Ok(Attempt::Granted(grant));
        }

        // The lease counts from `sent`, so the wait has used up part of it. It is therefore renewed before it is used.
        match self.renew(grant.token).await? {
            Some(renewed) if renewed.lease.is_usable(now()) => Ok(Attempt::Granted(renewed)),
            _ => Ok(Attempt::Refused(Outcome::Lost)),
        }
    }

    /// Returns `None` if the lease has ended.
    pub(super) async fn renew(&self, token: u64) -> Result<Option<Grant>, LockError> {
        let name = self.claim.name.clone();
        let holder = self.claim.holder.clone();
        let sent = now();
        let command = Command::Renew {
            name,
            holder,
            token,
        };

        match self.gateway.write(command).await? {
            Outcome::Granted(lock) => Ok(Some(lock.grant(sent))),
            _ => Ok(None),
        }
    }

    /// Tries twice, because the first request may go to a voter that has just failed.
    pub(super) async fn release(&self, token: u64) -> Result<(), LockError> {
        let name = self.claim.name.clone();
        let holder = self.claim.holder.clone();
        let command = Command::Release {
            name,
            holder,
            token,
        };
        if self.gateway.write(command.clone()).await.is_err() {
            self.gateway.write(command).await?;
        }
        Ok(())
    }
}

fn describe(refusal: &Outcome) -> String {
    match refusal {
        Outcome::Full => "too many locks are held; release some".into(),
        Outcome::Closed => LockError::Recovering.to_string(),
        _ => "the grant arrived too late to be used".into(),
    }
}
