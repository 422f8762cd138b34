//! Crate-private [`Node`] methods for the agent's lock service.

use std::sync::Arc;

use super::handle::Node;
use crate::member::Attribute;
use crate::node::driver::results::DescribeError;
use crate::node::net::channels::Channels;
use crate::protocol::Command;

impl Node {
    pub(crate) fn channels(&self) -> &Arc<Channels> {
        &self.channels
    }

    pub(crate) async fn set_attribute(
        &self,
        attribute: Attribute,
        value: String,
    ) -> Result<(), DescribeError> {
        self.call(move |driver| driver.set_metadata(Command::SetAttribute(attribute, &value)))
            .await??;
        Ok(())
    }
}
