//! Changes to this member's tags and maintenance state.
//!
//! All of them go through the driver's `describe`, which changes the metadata that this member gossips about itself.
//! `Expected::Any` means that the change has no precondition.

use std::time::Duration;

use tokio::sync::oneshot;

use super::handle::Node;
use crate::member::{MaintenanceWindow, Tags};
use crate::node::driver::Driver;
use crate::node::driver::requests::inbox::{Turn, with_reply};
use crate::node::driver::requests::results::{DescribeError, Described, Expected};
use crate::protocol::MetadataChange;

/// The time for which other writers wait for the first attempt of an update. It is ample for a closure that only edits
/// a map, and bounds the delay that a stalled caller causes.
const FIRST_TURN: Duration = Duration::from_millis(250);

/// # Tags and maintenance
impl Node {
    /// Sets one tag and keeps the others. Concurrent changes of tags take effect in order, but changes
    /// of services do not wait for them.
    ///
    /// # Errors
    /// The node has stopped or the tag is invalid. Nothing is changed.
    pub async fn set_tag(
        &self,
        key: impl Into<String>,
        value: impl Into<String>,
    ) -> Result<Described, DescribeError> {
        let change = MetadataChange::Tag(key.into(), Some(value.into()));
        self.describe(change, Expected::Any).await
    }

    /// Removes one tag. Succeeds if it was not set.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn remove_tag(&self, key: &str) -> Result<Described, DescribeError> {
        let change = MetadataChange::Tag(key.into(), None);
        self.describe(change, Expected::Any).await
    }

    /// Changes several tags atomically. Writers of tags take turns, so `update` normally runs once. If
    /// the call keeps another writer waiting for a quarter of a second, that one goes first, and `update`
    /// is called again with the new tags and more time.
    ///
    /// # Errors
    /// The node has stopped or a tag is invalid. Nothing is changed.
    pub async fn update_tags(
        &self,
        mut update: impl FnMut(&mut Tags),
    ) -> Result<Described, DescribeError> {
        let mut length = FIRST_TURN;
        loop {
            // Reading the tags begins this caller's turn. Other writers wait until it sends its write through this
            // channel, or `length` has passed.
            let (sender, write) = oneshot::channel();
            let read = |driver: &mut Driver| driver.core().own_metadata().cloned();
            let own = self
                .call_for_tags(read, Some(Turn { length, write }))
                .await?;

            let mut tags = own.map(|metadata| metadata.user_tags()).unwrap_or_default();
            update(&mut tags);

            let (request, result) =
                with_reply(|driver| driver.describe(&MetadataChange::Tags(tags), &Expected::Any));
            if sender.send(request).is_ok()
                && let Ok(result) = result.await
            {
                return result;
            }

            // The turn has passed to another writer. A longer one lets even a slow `update` succeed eventually.
            length *= 2;
        }
    }

    /// Replaces this member's tags. The change appears in the next snapshot and is gossiped.
    ///
    /// To keep the other tags, use [`set_tag`](Self::set_tag) or [`update_tags`](Self::update_tags).
    ///
    /// # Errors
    /// The node has stopped or a tag is invalid. Nothing is changed.
    pub async fn set_tags(&self, tags: Tags) -> Result<Described, DescribeError> {
        self.describe(MetadataChange::Tags(tags), Expected::Any)
            .await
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
        let window = MaintenanceWindow {
            length,
            reason: reason.into(),
        };
        self.describe(MetadataChange::BeginMaintenance(window), Expected::Any)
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

    /// Updates and gossips this node's metadata if `expected` holds. The change appears in the next
    /// snapshot and is not persisted.
    ///
    /// Use this for a change with a precondition. Otherwise use [`set_tags`](Self::set_tags),
    /// [`register_instance`](Self::register_instance) or
    /// [`begin_maintenance`](Self::begin_maintenance). To read metadata, use [`member`](Self::member).
    ///
    /// # Errors
    /// The node has stopped, the precondition failed or the change is invalid. Nothing is changed.
    #[doc(hidden)]
    pub async fn describe(
        &self,
        change: MetadataChange,
        expected: Expected,
    ) -> Result<Described, DescribeError> {
        let is_for_tags = change.is_for_tags();
        let action = move |driver: &mut Driver| driver.describe(&change, &expected);
        if is_for_tags {
            self.call_for_tags(action, None).await?
        } else {
            self.call(action).await?
        }
    }
}
