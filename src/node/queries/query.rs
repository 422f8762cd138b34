//! Describes a query and selects its recipients.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::member::{NodeName, QueryError};
use crate::node::snapshot::selection::Selection;
use crate::node::snapshot::{MemberView, Snapshot};

type Filter = Arc<dyn Fn(&MemberView) -> bool + Send + Sync>;

/// A request for [`Node::query`](crate::node::Node::query). By default it goes to every alive or
/// suspect member, including this node.
#[derive(Clone)]
#[must_use]
pub struct Query {
    pub(in crate::node) name: String,
    pub(in crate::node) payload: Vec<u8>,
    pub(in crate::node) timeout: Duration,
    nodes: Vec<String>,
    filters: Vec<Filter>,
}

impl Query {
    /// The timeout of a new query.
    pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

    /// Creates a query without a payload. Members choose the handler by `name`.
    pub fn new(name: impl Into<String>) -> Self {
        Query {
            name: name.into(),
            payload: Vec::new(),
            timeout: Self::DEFAULT_TIMEOUT,
            nodes: Vec::new(),
            filters: Vec::new(),
        }
    }

    /// Sets the handlers' input, of at most [`QUERY_BYTES_MAX`](crate::member::QUERY_BYTES_MAX).
    pub fn with_payload(mut self, payload: impl Into<Vec<u8>>) -> Self {
        self.payload = payload.into();
        self
    }

    /// Sets the maximum wait, up to [`QUERY_TIMEOUT_MAX`](crate::member::QUERY_TIMEOUT_MAX).
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Restricts the query to named members; call it once for each. A named member that is dead or
    /// has left is reported as unreachable.
    pub fn with_node(mut self, name: impl AsRef<str>) -> Self {
        self.nodes.push(name.as_ref().to_owned());
        self
    }

    /// Skips the members that do not match `selection`.
    pub fn with_selection(self, selection: Selection) -> Self {
        self.with_filter(move |member| selection.matches(member))
    }

    /// Skips the members for which `filter` returns `false`. All filters must hold.
    pub fn with_filter(
        mut self,
        filter: impl Fn(&MemberView) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.filters.push(Arc::new(filter));
        self
    }

    /// The selected members, sorted by name.
    pub(in crate::node) fn select(&self, snapshot: &Snapshot) -> Result<Vec<NodeName>, QueryError> {
        let mut members = BTreeMap::new();
        for name in &self.nodes {
            let member = snapshot
                .member(name)
                .ok_or_else(|| QueryError::UnknownMember(name.clone()))?;
            members.insert(&member.name, member);
        }
        if self.nodes.is_empty() {
            let present = snapshot.members.iter().filter(|member| member.is_present());
            members.extend(present.map(|member| (&member.name, member)));
        }
        members.retain(|_, member| self.filters.iter().all(|filter| filter(member)));
        Ok(members.into_keys().cloned().collect())
    }
}

impl fmt::Debug for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Query")
            .field("name", &self.name)
            .field("timeout", &self.timeout)
            .field("nodes", &self.nodes)
            .finish_non_exhaustive()
    }
}
