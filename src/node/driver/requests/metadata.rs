//! Preconditions for changes of this node's metadata.

use super::results::{DescribeError, Expected, MetadataVersion};
use crate::protocol::Node;

/// Checks the precondition of a change. `id` names the instance that is changed, and is `None` for other metadata.
pub(crate) fn check(
    core: &Node,
    id: Option<&str>,
    expected: &Expected,
) -> Result<(), DescribeError> {
    // Tags and the maintenance state always exist.
    let exists = || id.is_none_or(|id| offers(core, id));
    match expected {
        Expected::OneOf(versions) if !versions.contains(&version(core)) => {
            Err(DescribeError::Stale)
        }
        Expected::Present if !exists() => Err(DescribeError::Missing),
        Expected::Absent if exists() => Err(DescribeError::Exists),
        _ => Ok(()),
    }
}

fn offers(core: &Node, id: &str) -> bool {
    let own = core.own_metadata();
    own.is_some_and(|own| own.service_set().instance(id).is_some())
}

pub(crate) fn version(core: &Node) -> MetadataVersion {
    MetadataVersion {
        generation: core.state().generation,
        version: core.own_metadata().map_or(0, |metadata| metadata.version),
    }
}
