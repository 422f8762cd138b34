//! Changes to this member's tags and maintenance state.

use std::time::Duration;

use super::handle::Node;
use crate::member::{Lease, Tags};
use crate::node::driver::results::{DescribeError, Described, Expected, MetadataVersion};
use crate::protocol::MetadataChange;

impl Node {
    /// Sets one tag and keeps the others.
    ///
    /// # Errors
    /// The node has stopped or the tag is invalid. Nothing is changed.
    pub async fn set_tag(
        &self,
        key: impl Into<String>,
        value: impl Into<String>,
    ) -> Result<Described, DescribeError> {
        let (key, value) = (key.into(), value.into());
        self.call(move |driver| driver.edit_tags(|tags| drop(tags.insert(key, value))))
            .await?
    }

    /// Removes one tag. Succeeds if it was not set.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn remove_tag(&self, key: &str) -> Result<Described, DescribeError> {
        let key = key.to_owned();
        self.call(move |driver| driver.edit_tags(|tags| drop(tags.remove(&key))))
            .await?
    }

    /// Changes several tags atomically. If another task changes the metadata first, `update` is
    /// called again with the new tags.
    ///
    /// # Errors
    /// The node has stopped or a tag is invalid. Nothing is changed.
    pub async fn update_tags(
        &self,
        mut update: impl FnMut(&mut Tags),
    ) -> Result<Described, DescribeError> {
        let mut rejected = None;
        // Every retry follows another task's change, so the loop cannot spin.
        while let Some((version, mut tags)) = self.own_tags()
            && rejected != Some(version)
        {
            update(&mut tags);
            match self
                .describe(MetadataChange::Tags(tags), Expected::OneOf(vec![version]))
                .await
            {
                Err(DescribeError::Stale) => rejected = Some(version),
                result => return result,
            }
        }
        Err(DescribeError::Stale)
    }

    fn own_tags(&self) -> Option<(MetadataVersion, Tags)> {
        let members = self.members();
        let metadata = members
            .iter()
            .find(|member| member.local)?
            .metadata
            .as_ref()?;
        let version = MetadataVersion {
            generation: metadata.generation,
            version: metadata.version,
        };
        Some((version, metadata.user_tags()))
    }

    /// Starts or replaces a maintenance window of up to 24 hours. Until it ends, this member is
    /// not declared dead, and service discovery leaves it out.
    ///
    /// # Errors
    /// The node has stopped, `length` is out of range, or `reason` exceeds 256 bytes.
    pub async fn begin_maintenance(
        &self,
        length: Duration,
        reason: impl Into<String>,
    ) -> Result<Described, DescribeError> {
        let lease = Lease {
            length,
            reason: reason.into(),
        };
        self.describe(MetadataChange::BeginMaintenance(lease), Expected::Any)
            .await
    }

    /// Ends the maintenance window early. Succeeds if there is none.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn end_maintenance(&self) -> Result<Described, DescribeError> {
        self.describe(MetadataChange::EndMaintenance, Expected::Any)
            .await
    }
}
