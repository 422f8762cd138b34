//! A requested change of the registry, and its precondition.
//!
//! A persistent registration (an *addition*) takes effect only once it is on disk, and later edits of the same instance
//! or check wait behind it. A change that takes an instance out of traffic (a *drain*) must not wait for a slow disk.
//! It *overtakes* the addition, and is repeated after it so that the addition does not undo it.

use std::sync::Arc;

use tokio::sync::OwnedSemaphorePermit;

use super::error::RegistryError;
use super::keys::Keys;
use super::state::State;
use super::state::changes::Author;
use crate::node::{DescribeError, Described, Expected, RegisterError};

/// The condition under which a resource may be changed, as in an `If-Match` header.
#[derive(Clone)]
pub(crate) struct Precondition {
    /// The condition holds if the instance's definition has one of these digests, which are its ETags.
    pub(crate) digests: Vec<u64>,
    /// If no digest matches, this is checked against the node's metadata.
    pub(crate) expected: Expected,
}

impl Precondition {
    pub(crate) const NONE: Self = Precondition {
        digests: Vec::new(),
        expected: Expected::Any,
    };

    pub(super) fn is_none(&self) -> bool {
        matches!(self.expected, Expected::Any)
    }
}

type Apply = Arc<dyn Fn(&mut State) -> Result<(), RegistryError> + Send + Sync>;

/// The memory that a request holds in the registry's bounded queue. The agent's own requests hold none.
pub(super) type Share = Option<Arc<OwnedSemaphorePermit>>;

/// How an edit depends on the disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// It is refused unless it can be saved.
    Addition,
    /// A registration that has not asked to be persistent. It counts as an addition if it changes a persistent
    /// instance.
    ///
    /// A program that registers through the library is exempt, because after its restart it must be able to replace
    /// its old instance even while the disk fails. If that change is lost, the program's next TTL report is refused,
    /// and it registers again.
    Replacement,
    /// It takes effect first and is saved afterwards, but waits behind any addition of the same keys.
    Update,
    /// It overtakes an addition of the same keys, and waits only if it cannot apply without that, like the first report
    /// for a new check. Repeating it must be harmless.
    Drain,
    /// It concerns the instance of a lock's holder, which is never saved.
    Lease,
}

/// A change that takes effect only if it can be applied and the node accepts it into its gossiped metadata.
pub(super) struct Edit {
    pub(super) kind: Kind,
    /// The instances, checks and tags that it concerns.
    pub(super) keys: Keys,
    /// The ID of the instance that the request is about, with its precondition.
    pub(super) subject: Option<(String, Precondition)>,
    apply: Apply,
    /// The drains that have overtaken this edit.
    overtakers: Vec<(Apply, Share)>,
    /// Records the edit in the history. `None` unless a client has asked for it.
    pub(super) author: Option<Author>,
}

/// The result of an edit.
pub(crate) struct Edited {
    /// The effect on the node's metadata, and the new version of that.
    pub(crate) described: Described,
    /// The new digest of the instance that it was about.
    pub(crate) digest: Option<u64>,
}

impl Edit {
    pub(super) fn new(
        kind: Kind,
        keys: Keys,
        author: Option<Author>,
        apply: impl Fn(&mut State) -> Result<(), RegistryError> + Send + Sync + 'static,
    ) -> Self {
        Edit {
            kind,
            keys,
            subject: None,
            author,
            apply: Arc::new(apply),
            overtakers: Vec::new(),
        }
    }

    pub(super) fn about(mut self, id: String, precondition: Precondition) -> Self {
        self.subject = Some((id, precondition));
        self
    }

    /// Makes `drain` the last step of this edit.
    pub(super) fn end_with(&mut self, drain: &Edit, share: Share) {
        self.overtakers.push((Arc::clone(&drain.apply), share));
    }

    /// The state after this edit, and the condition that the node has yet to check.
    pub(super) fn preview(&self, state: &State) -> Result<(State, Expected), RegistryError> {
        let mut next = state.clone();
        (self.apply)(&mut next)?;
        for (drain, _) in &self.overtakers {
            // An error means that it does not apply to the result of this edit.
            let _ = drain(&mut next);
        }
        // The budget limits the total size of the check definitions.
        next.check_budget(state)?;
        let Some((id, Precondition { digests, expected })) = &self.subject else {
            return Ok((next, Expected::Any));
        };
        if !digests.is_empty()
            && state
                .digest(id)
                .is_some_and(|digest| digests.contains(&digest))
        {
            return Ok((next, Expected::Any));
        }
        let exists = state.instances.contains_key(&id.to_ascii_lowercase());
        // The conditions that the registry can already refute fail here. The node checks the others.
        let error = match expected {
            // No digest has matched, and the client has named no version of the metadata that still could.
            Expected::OneOf(versions) if versions.is_empty() => DescribeError::Stale,
            Expected::Absent if exists => DescribeError::Exists,
            // A program that embeds the node can register instances of which the registry knows nothing.
            Expected::Present if !exists && state.has_all_instances => DescribeError::Missing,
            _ => return Ok((next, expected.clone())),
        };
        Err(RegisterError::Rejected(error).into())
    }
}
