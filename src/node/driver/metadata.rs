//! Conditional updates of this node's metadata, and the health events that metadata changes cause.

use std::time::SystemTime;

use tokio::sync::oneshot;

use super::Driver;
use super::command::{DescribeError, Described, Expected, MetadataVersion, RegisterError};
use crate::member::{NodeName, Service, ServiceChange};
use crate::node::events::health::HealthTracker;
use crate::node::events::log::Logged;
use crate::node::snapshot::service_cache::ServiceCache;
use crate::protocol::{Command, Event, Input, MetadataChange, MetadataOutcome, Notification};

/// Sends a result to its caller.
pub(super) type Waiting = Box<dyn FnOnce() + Send + Sync>;

impl Driver {
    /// Makes the driver keep `cache` current.
    pub(in crate::node) fn with_service_cache(mut self, cache: ServiceCache) -> Self {
        self.health = HealthTracker(cache);
        self
    }

    /// Delays a reply until the change is in the snapshot.
    pub(super) fn reply_after_flush<T: Send + Sync + 'static>(
        &mut self,
        reply: oneshot::Sender<T>,
        result: T,
    ) {
        // The caller may have stopped waiting.
        self.described
            .push(Box::new(move || drop(reply.send(result))));
    }

    /// Like [`describe`](Self::describe), for service instances.
    pub(super) fn change_services(
        &mut self,
        changes: &[ServiceChange],
        expected: &Expected,
    ) -> Result<Described, RegisterError> {
        self.check(changes.first().and_then(ServiceChange::id), expected)?;
        let mut outcome = Ok(MetadataOutcome::Unchanged);
        for notification in self.call_core(self.clock.now(), Command::ChangeServices(changes)) {
            match notification {
                Notification::ServicesChanged(result) => outcome = result,
                other => self.on_notification(other),
            }
        }
        Ok(Described {
            outcome: outcome?,
            version: self.metadata_version(),
        })
    }

    /// Logs the changes in the health of a member's instances since the last call.
    pub(super) fn log_health(&mut self, name: &NodeName) {
        let snapshot = self.publisher.slot().load_full();
        let Some(member) = snapshot
            .members
            .iter()
            .find(|member| member.name.hash() == name.hash())
        else {
            return self.health.remove(name);
        };
        if let Some(metadata) = &member.metadata {
            for event in self.health.update(name, metadata) {
                self.events.append(SystemTime::now(), Logged::Health(event));
            }
        }
    }

    /// Checks and applies the change atomically, since the driver owns the core.
    pub(super) fn describe(
        &mut self,
        change: &MetadataChange,
        expected: &Expected,
    ) -> Result<Described, DescribeError> {
        let id = match change {
            MetadataChange::PutService(Service { name, .. })
            | MetadataChange::RemoveService(name) => Some(name.as_str()),
            _ => None,
        };
        self.check(id, expected)?;
        let input = Input::Describe { change };
        self.handle(self.clock.now(), input);
        Ok(Described {
            outcome: self.metadata_outcome()?,
            version: self.metadata_version(),
        })
    }

    #[cfg(feature = "locks")]
    pub(super) fn set_attribute(
        &mut self,
        attribute: crate::member::Attribute,
        value: &str,
        reply: oneshot::Sender<Result<(), DescribeError>>,
    ) {
        self.execute(Command::SetAttribute(attribute, value));
        let outcome = self.metadata_outcome().map(drop);
        self.reply_after_flush(reply, outcome);
    }

    /// The result of the latest change.
    fn metadata_outcome(&self) -> Result<MetadataOutcome, DescribeError> {
        let set = self.latest(|event| match event {
            Event::MetadataSet(outcome) => Some(outcome.clone()),
            _ => None,
        });
        // The core always reports a result.
        Ok(set.unwrap_or(Ok(MetadataOutcome::Unchanged))?)
    }

    /// Checks a precondition for a change of the instance `id`.
    fn check(&self, id: Option<&str>, expected: &Expected) -> Result<(), DescribeError> {
        // Tags and the maintenance state always exist.
        let exists = || id.is_none_or(|id| self.offers(id));
        match expected {
            Expected::OneOf(versions) if !versions.contains(&self.metadata_version()) => {
                Err(DescribeError::Stale)
            }
            Expected::Present if !exists() => Err(DescribeError::Missing),
            Expected::Absent if exists() => Err(DescribeError::Exists),
            _ => Ok(()),
        }
    }

    fn offers(&self, id: &str) -> bool {
        let own = self.core.own_metadata();
        own.is_some_and(|own| own.service_set().instance(id).is_some())
    }

    fn metadata_version(&self) -> MetadataVersion {
        let own = self.core.own_metadata();
        MetadataVersion {
            generation: self.core.state().generation,
            version: own.map_or(0, |metadata| metadata.version),
        }
    }
}
