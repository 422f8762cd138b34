//! Methods of [`Node`] that register service instances and report their health.

#[cfg(feature = "tower")]
pub(crate) mod endpoints;
pub(crate) mod followed;

use super::handle::Node;
use crate::member::{Health, ServiceChange, ServiceInstance};
use crate::node::driver::requests::results::{Described, Expected, RegisterError};

/// # Offering services
impl Node {
    /// Registers an instance, replacing any with the same ID.
    ///
    /// ```no_run
    /// # async fn run(node: rumord::node::Node) -> Result<(), rumord::node::RegisterError> {
    /// use rumord::member::{Health, ServiceInstance};
    ///
    /// let web = ServiceInstance::new("web", 5001).with_id("web-1");
    /// node.register_instance(web.with_health(Health::Critical, "starting")).await?;
    /// node.set_health("web-1", Health::Passing, "").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The node has stopped, or the instance is invalid or exceeds a limit. Nothing is changed.
    pub async fn register_instance(
        &self,
        instance: ServiceInstance,
    ) -> Result<Described, RegisterError> {
        self.change_services(vec![ServiceChange::Put(instance)], Expected::Any)
            .await
    }

    /// Deregisters an instance. Succeeds if it was not registered.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn deregister_instance(
        &self,
        id: impl Into<String>,
    ) -> Result<Described, RegisterError> {
        self.change_services(vec![ServiceChange::Remove(id.into())], Expected::Any)
            .await
    }

    /// Sets the health of an instance, with a reason for operators. The ID of a service that was
    /// registered without one is its name. Repeating a report causes no gossip.
    ///
    /// # Errors
    /// The node has stopped or has no such instance.
    pub async fn set_health(
        &self,
        id: impl Into<String>,
        status: Health,
        reason: impl Into<String>,
    ) -> Result<Described, RegisterError> {
        let change = ServiceChange::SetHealth {
            id: id.into(),
            status,
            output: reason.into(),
        };
        self.change_services(vec![change], Expected::Any).await
    }

    /// Applies all `changes` as one update. [`Expected::Present`], [`Expected::Absent`] and the
    /// outcomes `Added` and `Absent` refer to the instance of the first change.
    ///
    /// # Errors
    /// The node has stopped, the precondition does not hold or the result would be invalid.
    /// Nothing is changed.
    #[doc(hidden)]
    pub async fn change_services(
        &self,
        changes: Vec<ServiceChange>,
        expected: Expected,
    ) -> Result<Described, RegisterError> {
        self.call(move |driver| driver.change_services(&changes, &expected))
            .await?
    }
}
