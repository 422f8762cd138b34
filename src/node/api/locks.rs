//! Crate-private [`Node`] methods for the agent's lock service and alerts.

use std::sync::Arc;

use super::handle::Node;
use crate::member::Attribute;
use crate::node::driver::requests::results::{DescribeError, Expected};
use crate::node::net::stream::channels::Channels;
use crate::protocol::MetadataChange;

impl Node {
    /// The connections on the gossip port that bypass the protocol core.
    pub(crate) fn channels(&self) -> &Arc<Channels> {
        &self.channels
    }

    /// Sets and gossips one of the reserved tags that rumord maintains itself.
    pub(crate) async fn set_attribute(
        &self,
        attribute: Attribute,
        value: String,
    ) -> Result<(), DescribeError> {
        let change = MetadataChange::Attribute(attribute, value);
        self.describe(change, Expected::Any).await?;
        Ok(())
    }
}
