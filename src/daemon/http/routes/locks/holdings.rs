//! Tracks the leases that this agent's clients hold. It records their grants and losses in the history, and registers
//! the service instance that a client may *offer* for as long as it holds the lock.
//!
//! The *voters* are the agents that grant and renew leases. An instance is offered for 80 % of the TTL, counted from
//! the arrival of the last request that they have confirmed. Their own count starts later, so at least 20 % of the TTL
//! is left for the withdrawal to spread before the lease expires.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::daemon::diagnostics::history::Audit;
use crate::daemon::http::agent::Agent;
use crate::daemon::locks::{Lock, lease};
use crate::daemon::services::local_registry::{Definition, LeaseId, RegistryError};
use crate::util::mutex::locked;
use crate::util::task::spawn_boxed;

/// The leases by their ID and the secret of their holder.
#[derive(Clone, Default)]
pub(super) struct Holdings(Arc<Mutex<BTreeMap<(LeaseId, String), Holding>>>);

#[derive(Clone)]
pub(super) struct Holding {
    id: LeaseId,
    audit: Audit,
    progress: watch::Sender<Progress>,
}

#[derive(Default)]
struct Progress {
    /// The latest end of the lease, once the voters have confirmed it to this agent.
    ends: Option<Instant>,
    /// The name of the offered service, for the notes in the history.
    service: Option<String>,
    /// Whether the holder has begun to release the lock, or a renewal was refused. A renewal that is still under way
    /// must then not offer the instance again.
    is_given_up: bool,
    has_ended: bool,
}

impl Holdings {
    /// Finds or creates the record of the lease that a request names. A task removes it when the lease ends, which for
    /// one that the voters never confirm is after the default TTL.
    pub(super) fn find(&self, id: LeaseId, holder: &str, audit: Audit) -> Holding {
        let key = (id.clone(), holder.to_owned());
        let mut all = locked(&self.0);
        let holding = all.entry(key.clone()).or_insert_with(|| {
            let progress = watch::Sender::default();
            let holding = Holding {
                id,
                audit,
                progress,
            };
            let (all, watched) = (self.clone(), holding.clone());
            spawn_boxed(async move {
                watched.await_end().await;
                locked(&all.0).remove(&key);
            });
            holding
        });
        holding.clone()
    }
}

impl Holding {
    /// Records that the voters have granted or renewed the lease. Returns whether this agent had not known of the lease.
    pub(super) fn confirm(&self, lock: &Lock, service: Option<&Definition>) -> bool {
        let mut is_new = false;
        self.progress.send_modify(|progress| {
            let ends = Instant::now() + Duration::from_millis(lock.ttl_ms);
            is_new = progress.ends.replace(ends).is_none();
            if let Some(service) = service {
                progress.service = Some(service.instance.name.clone());
            }
        });
        is_new
    }

    /// Offers `service` for a confirmed request that `arrived` at that time, or else withdraws the instance.
    pub(super) async fn offer(
        &self,
        app: &Agent,
        service: Option<Definition>,
        lock: &Lock,
        arrived: Instant,
    ) -> Result<(), RegistryError> {
        let Some(service) = service else {
            app.registry.withdraw(&self.id, &app.node).await;
            return Ok(());
        };
        // For a lease that starts at time zero, `terminate_at` is 80 % of the TTL.
        let offered_for = lock.grant(Duration::ZERO).lease.terminate_at();
        let deadline = arrived + offered_for;
        let progress = self.progress.subscribe();
        let is_held = move || !progress.borrow().is_given_up;
        app.registry
            .offer(self.id.clone(), service, deadline, is_held)
            .await
    }

    /// Withdraws the instance for good, but only if the voters have confirmed this holding. Anybody can read a lease's
    /// token and send it with a wrong secret. That request gets a separate, unconfirmed `Holding`, which must not
    /// withdraw the real holder's instance.
    pub(super) async fn give_up(&self, app: &Agent) {
        self.progress
            .send_modify(|progress| progress.is_given_up = true);
        if self.progress.borrow().ends.is_some() {
            app.registry.withdraw(&self.id, &app.node).await;
        }
    }

    pub(super) fn end_by_release(&self) {
        self.end();
        self.note("released", "");
    }

    /// Ends the lease and notes its loss once, with `cause` appended to the message. A lease that the voters have not
    /// confirmed to this agent may never have existed, so its loss is not noted.
    pub(super) fn end_by_loss(&self, cause: &str) {
        if self.end() && self.progress.borrow().ends.is_some() {
            tracing::warn!(
                lock = self.id.lock,
                token = self.id.token,
                "a client has lost its lock{cause}"
            );
            self.note("lost", cause);
        }
    }

    /// Returns whether the lease had not ended before.
    fn end(&self) -> bool {
        self.progress
            .send_if_modified(|progress| !std::mem::replace(&mut progress.has_ended, true))
    }

    pub(super) fn note(&self, verb: &str, cause: &str) {
        let LeaseId { lock, token } = &self.id;
        let service = self.progress.borrow().service.clone();
        self.audit
            .record_lock(service, format!("{verb} {lock} with token {token}{cause}"));
    }

    /// Returns when the lease is released or lost. One that the voters never confirm is given up after the default TTL.
    async fn await_end(&self) {
        let unconfirmed_end = Instant::now() + lease::TTL_DEFAULT;
        let mut progress = self.progress.subscribe();
        while !progress.borrow_and_update().has_ended {
            let ends = progress.borrow().ends.unwrap_or(unconfirmed_end);
            tokio::select! {
                biased;
                _ = progress.changed() => {}
                () = sleep_until(ends) => self.end_by_loss(": this agent saw no renewal within the TTL"),
            }
        }
    }
}
