//! The requests with which one candidate acquires, renews and releases the lock.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::error::{ElectionError, Outage};
use crate::daemon::locks::lease::{Grant, RETRY_PAUSE, WAIT_ROUND, now};
use crate::daemon::locks::{Claim, Command, Gateway, LockError, Outcome};

pub(super) struct Candidate {
    gateway: Arc<Gateway>,
    claim: Claim,
}

impl Candidate {
    pub(super) fn new(gateway: Arc<Gateway>, claim: Claim) -> Self {
        Candidate { gateway, claim }
    }

    pub(super) fn election(&self) -> &str {
        &self.claim.name
    }

    /// Waits for the lock until `is_withdrawn`. A request that was under way may still be granted.
    pub(super) async fn acquire(
        &self,
        is_withdrawn: impl Fn() -> bool,
    ) -> Result<Option<Grant>, ElectionError> {
        let mut outage = Outage::default();
        let mut may_hold = false;
        while !is_withdrawn() {
            let began = now();
            match self.attempt(WAIT_ROUND).await {
                Ok(Ok(grant)) => return Ok(Some(grant)),
                Ok(Err(Outcome::Held(_))) => {
                    may_hold = false;
                    outage.end();
                }
                Ok(Err(refusal)) => {
                    may_hold = true;
                    outage.report(self.election(), describe(&refusal));
                }
                Err(error) => {
                    may_hold = true;
                    outage.tolerate(self.election(), error)?;
                }
            }

            if now() < began + RETRY_PAUSE {
                sleep(RETRY_PAUSE).await;
            }
        }

        // Only another request reveals a grant whose response was lost.
        Ok(match may_hold {
            true => self.attempt(Duration::ZERO).await.ok().and_then(Result::ok),
            false => None,
        })
    }

    /// Returns a grant with enough of its lease left, or else the voters' answer.
    async fn attempt(&self, wait: Duration) -> Result<Result<Grant, Outcome>, LockError> {
        let sent = now();
        let grant = match self.gateway.acquire(self.claim.clone(), wait).await? {
            Outcome::Granted(lock) => lock.grant(sent),
            refusal => return Ok(Err(refusal)),
        };
        if now() < grant.lease.renew_at() {
            return Ok(Ok(grant));
        }
        // The wait counts against the lease.
        let renewed = self.renew(grant.token).await?;
        let usable = renewed.filter(|grant| grant.lease.is_usable(now()));
        Ok(usable.ok_or(Outcome::Lost))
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

        Ok(match self.gateway.write(command).await? {
            Outcome::Granted(lock) => Some(lock.grant(sent)),
            _ => None,
        })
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
