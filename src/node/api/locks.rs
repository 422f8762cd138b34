//! Crate-private [`Node`] methods for the agent's lock service.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::handle::Node;
use crate::member::Attribute;
use crate::node::driver::command::{Command, DescribeError};
use crate::node::error::Stopped;
use crate::node::net::channel::Channels;

impl Node {
    pub(crate) fn channels(&self) -> &Arc<Channels> {
        &self.channels
    }

    pub(crate) async fn set_attribute(
        &self,
        attribute: Attribute,
        value: String,
    ) -> Result<(), DescribeError> {
        let (reply, answer) = oneshot::channel();
        let command = Command::SetAttribute(attribute, value, reply);
        self.commands.send(command).await.map_err(|_| Stopped)?;
        answer.await.map_err(|_| Stopped)?
    }
}
