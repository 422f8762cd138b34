//! Operations on one member, selected by name.

use std::sync::Arc;

use super::handle::Node;
use crate::member::{NameError, NodeName};
use crate::node::error::Stopped;
use crate::node::snapshot::Explained;
use crate::protocol::Forgetting;

/// A member name bound to a node. Create one with [`Node::peer`].
#[derive(Clone, Debug)]
pub struct Peer<'a> {
    node: &'a Node,
    name: NodeName,
}

impl Node {
    /// Selects a member by name, ignoring case. It does not have to be listed. Like every `&str`
    /// parameter, `name` also accepts a `&String` or a `&NodeName`.
    ///
    /// # Errors
    /// No member can have this name.
    pub fn peer(&self, name: &str) -> Result<Peer<'_>, NameError> {
        NodeName::shorten(name).map(|name| Peer { node: self, name })
    }
}

impl Peer<'_> {
    /// The evidence for the member's status; see [`Node::explain`].
    #[must_use]
    pub fn explain(&self) -> Option<Arc<Explained>> {
        self.node.explain(&self.name)
    }

    /// Reports a successful application request; see [`Node::report_ok`].
    pub fn report_ok(&self) {
        self.node.report_ok(&self.name);
    }

    /// Reports a failed application request; see [`Node::report_failed`].
    pub fn report_failed(&self) {
        self.node.report_failed(&self.name);
    }

    /// Removes the member from the whole cluster; see [`Node::forget`].
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn forget(&self) -> Result<Forgetting, Stopped> {
        self.node.forget(self.name.clone()).await
    }

    /// Removes the member without probing it first; see [`Node::force_forget`].
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn force_forget(&self) -> Result<Forgetting, Stopped> {
        self.node.force_forget(self.name.clone()).await
    }
}
