//! Conditional updates of this node's metadata.

use tokio::sync::oneshot;

use super::Driver;
use super::command::{DescribeError, Described, Expected, MetadataVersion};
use crate::member::{NodeName, Service};
use crate::protocol::{Event, Input, MetadataChange, MetadataOutcome};

/// A caller and the result of its change.
pub(super) type Waiting = (
    oneshot::Sender<Result<Described, DescribeError>>,
    Result<Described, DescribeError>,
);

impl Driver {
    /// Checks and applies the change atomically, since the driver owns the core.
    pub(super) fn describe(
        &mut self,
        change: &MetadataChange,
        expected: &Expected,
    ) -> Result<Described, DescribeError> {
        self.check(change, expected)?;
        let input = Input::Describe { change };
        self.handle(self.clock.now(), input);
        let set = self.latest(|event| match event {
            Event::MetadataSet(outcome) => Some(outcome.clone()),
            _ => None,
        });
        // The core always reports a result.
        let outcome = set.unwrap_or(Ok(MetadataOutcome::Unchanged))?;
        Ok(Described {
            outcome,
            version: self.metadata_version(),
        })
    }

    fn check(&self, change: &MetadataChange, expected: &Expected) -> Result<(), DescribeError> {
        let offers = match change {
            MetadataChange::PutService(Service { name, .. })
            | MetadataChange::RemoveService(name) => self.offers(name),
            // Tags and the maintenance state always exist.
            _ => true,
        };
        match expected {
            Expected::OneOf(versions) if !versions.contains(&self.metadata_version()) => {
                Err(DescribeError::Stale)
            }
            Expected::Present if !offers => Err(DescribeError::Missing),
            Expected::Absent if offers => Err(DescribeError::Exists),
            _ => Ok(()),
        }
    }

    fn offers(&self, name: &NodeName) -> bool {
        let own = self.core.own_metadata();
        own.is_some_and(|own| own.services.iter().any(|service| service.name == *name))
    }

    fn metadata_version(&self) -> MetadataVersion {
        let own = self.core.own_metadata();
        MetadataVersion {
            generation: self.core.state().generation,
            version: own.map_or(0, |metadata| metadata.version),
        }
    }
}
