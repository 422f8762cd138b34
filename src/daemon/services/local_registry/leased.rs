//! Instances that are offered only while their client holds a lock.
//!
//! A lock is granted for a limited time, its *lease*, by a majority of the members that vote on locks. The instance has
//! a TTL check that deregisters it when the lease ends. Only the agent renews that check, after the voters have
//! confirmed the lease, so a client's delayed request cannot extend it. Nothing about the instance is saved, and no
//! change of it waits for the disk.

#![cfg_attr(not(feature = "locks"), allow(dead_code))]

use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::definition::Definition;
use super::edit::Kind;
use super::error::RegistryError;
use super::handle::Registry;
use super::keys;
use super::state::{Origin, State, refuse_reserved};
use crate::daemon::credentials::scope::Scopes;
use crate::daemon::services::checks::CheckSpec;
use crate::member::{Health, Lease};
use crate::node::{Node, RegisterError, Stopped};

/// The longest wait for the members to learn of a withdrawal.
const SPREAD_TIMEOUT: Duration = Duration::from_millis(500);

/// One grant of a lock.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LeaseId {
    pub(crate) lock: String,
    /// The fencing token, which is higher for each later grant.
    pub(crate) token: u64,
}

impl LeaseId {
    fn check_id(&self) -> String {
        let LeaseId { ref lock, token } = *self;
        Lease { lock, token }.check_id()
    }
}

impl Registry {
    /// Fails if a holder of `lock` could not offer this instance. It also fails if this member gets no traffic, because
    /// its client would then keep the lock from one that could serve.
    pub(crate) async fn check_offer(
        &self,
        lock: &str,
        definition: &Definition,
    ) -> Result<(), RegistryError> {
        let (lock, definition) = (lock.to_owned(), definition.clone());
        let scopes = self.scopes.clone();
        let check = move |state: &State| {
            state.may_offer(&scopes, &lock, &definition)?;
            (!state.is_out_of_traffic()).ok_or(RegistryError::OutOfTraffic)
        };
        self.read(None, check).await?
    }

    /// Offers an instance until `deadline`, unless the lease has ended while this edit waited in the registry's queue.
    /// `is_held` tells whether the client still has the lock.
    pub(crate) async fn offer(
        &self,
        lease: LeaseId,
        definition: Definition,
        deadline: Instant,
        is_held: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Result<(), RegistryError> {
        let scopes = self.scopes.clone();
        let edit = self.edit(Kind::Lease, keys::of_instance(&definition), move |state| {
            state.may_offer(&scopes, &lease.lock, &definition)?;
            if is_held() && Instant::now() < deadline {
                state.offer(&lease, &definition, deadline)?;
            }
            Ok(())
        });
        self.submit(None, edit).await.map(drop)
    }

    /// Withdraws the instance of `lease`, if it has one.
    pub(crate) async fn withdraw(&self, lease: &LeaseId, node: &Node) {
        let id = lease.check_id();
        self.withdraw_all(node, move |state| {
            Vec::from_iter(
                state
                    .checks
                    .get(&id)
                    .and_then(|check| check.service.clone()),
            )
        })
        .await;
    }

    /// Withdraws the instances of all leases, and refuses further ones. The agent calls this before it departs.
    pub(crate) async fn end_leases(&self, node: &Node) {
        let refuse = self.edit(Kind::Lease, [], |state| {
            state.refuses_leases = true;
            Ok(())
        });
        // An error means that the node has stopped.
        let _ = self.submit(None, refuse).await;
        self.withdraw_all(node, |state| {
            let leased = state
                .instances
                .iter()
                .filter(|(_, local)| local.origin == Origin::Leased);
            leased.map(|(key, _)| key.clone()).collect()
        })
        .await;
    }

    /// Deregisters the instances whose lower-case IDs `keys` returns. It then waits a moment for the members to learn
    /// of that, so that they do not learn of the next holder first.
    async fn withdraw_all(
        &self,
        node: &Node,
        keys: impl Fn(&State) -> Vec<String> + Clone + Send + Sync + 'static,
    ) {
        let found = self.read(None, keys.clone()).await;
        if found.is_ok_and(|keys| keys.is_empty()) {
            return;
        }
        let edit = self.edit(Kind::Lease, [], move |state| {
            keys(state).iter().for_each(|key| state.deregister(key));
            Ok(())
        });
        if self.submit(None, edit).await.is_ok() {
            let _ = timeout(SPREAD_TIMEOUT, node.wait_converged()).await;
        }
    }
}

impl State {
    /// Whether lookups omit all instances of this member: it is in maintenance, either open-ended or for a window that
    /// has not ended, or a check of the node itself is critical.
    fn is_out_of_traffic(&self) -> bool {
        let mut node_checks = self.checks.of(None).into_iter();
        self.maintenance.is_some()
            || self
                .window
                .as_ref()
                .is_some_and(|window| window.remainder().is_some())
            || node_checks.any(|(_, check)| check.status == Health::Critical)
    }

    /// Fails unless the client may offer this instance. If the ID is in use, that instance must have been offered under
    /// the same lock, by this holder or an earlier one.
    fn may_offer(
        &self,
        scopes: &Scopes,
        lock: &str,
        definition: &Definition,
    ) -> Result<(), RegistryError> {
        self.may_register(scopes, definition)?;
        let mut checks = definition.identified_checks();
        checks.try_for_each(|(id, _)| refuse_reserved(&id))?;
        if self.refuses_leases {
            return Err(RegisterError::from(Stopped).into());
        }

        let key = definition.instance.id.to_ascii_lowercase();
        let checks = self.checks.of(Some(&key)).into_iter();
        let leased = checks.filter(|(_, check)| check.origin == Origin::Leased);
        let lease = Lease::among(leased.map(|(id, _)| id.as_str()));
        let is_of_same_lock = lease.is_some_and(|lease| lease.lock == lock);
        (is_of_same_lock || !self.instances.contains_key(&key))
            .ok_or_else(|| RegistryError::InstanceInUse(definition.instance.id.clone()))
    }

    /// Registers the instance, or extends its deadline. A renewal thus changes nothing that is gossiped.
    fn offer(
        &mut self,
        lease: &LeaseId,
        definition: &Definition,
        deadline: Instant,
    ) -> Result<(), RegistryError> {
        let id = lease.check_id();
        let instance = &definition.instance.id;
        // The check's ID includes the token, and `expires` is cleared when the TTL passes.
        let is_renewal = self
            .checks
            .get(&id)
            .is_some_and(|check| check.expires.is_some());
        if !is_renewal {
            // The results of an earlier holder's checks do not count.
            self.deregister(instance);
            let keep_checks = false;
            self.register(definition, Origin::Leased, keep_checks)?;
            // The TTL is a placeholder, which the deadline replaces below. Once that passes, the instance is removed at
            // once.
            let spec = CheckSpec {
                name: Some(format!("Lease of the lock {}", lease.lock)),
                status: Some(Health::Passing),
                ttl: Some("1ms".into()),
                deregister_after: Some("1ms".into()),
                ..CheckSpec::default()
            };
            let check = spec
                .validate()
                .expect("a valid constant, and the name of a lock");
            self.insert_check(id.clone(), Some(instance), &check, Origin::Leased)?;
        }
        self.checks.update(&id, |check| {
            check.expires = check.expires.max(Some(deadline))
        });
        Ok(())
    }
}
