//! Names the parts of a member's metadata that a change has touched.

use std::fmt;

use super::tags;
use crate::member::SharedTags;

/// The key of an entry that was added, changed or removed.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ChangedKey {
    /// A tag, by its key as the member set it.
    Tag(String),
    /// The definition of the instance with this ID.
    Instance(String),
    /// The states of the checks of the instance with this ID, and nothing else of it.
    Health(String),
    /// The checks that apply to all instances.
    NodeChecks,
}

impl ChangedKey {
    /// The tags that differ between two maps in wire form, where some keys are escaped. The result has the original
    /// keys, and leaves out the tags that rumord itself maintains.
    pub(crate) fn of_tags<'a>(
        old: &'a SharedTags,
        new: &'a SharedTags,
    ) -> impl Iterator<Item = Self> {
        old.differences(new).filter_map(|[old, new]| {
            let (key, value) = old.or(new)?;
            Some(Self::Tag(tags::unescape_entry(key, value)?.0.into()))
        })
    }

    /// The ID of the instance that has changed, if any.
    #[must_use]
    pub fn instance(&self) -> Option<&str> {
        match self {
            Self::Instance(id) | Self::Health(id) => Some(id),
            Self::Tag(_) | Self::NodeChecks => None,
        }
    }

    /// Reverses the display format.
    #[cfg(feature = "serde")]
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.split_once(':') {
            Some(("tag", key)) => Some(Self::Tag(key.into())),
            Some(("instance", id)) => Some(Self::Instance(id.into())),
            Some(("health", id)) => Some(Self::Health(id.into())),
            _ => (text == "node-checks").then_some(Self::NodeChecks),
        }
    }
}

/// Writes `tag:KEY`, `instance:ID`, `health:ID` or `node-checks`.
impl fmt::Display for ChangedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tag(key) => write!(f, "tag:{key}"),
            Self::Instance(id) => write!(f, "instance:{id}"),
            Self::Health(id) => write!(f, "health:{id}"),
            Self::NodeChecks => f.write_str("node-checks"),
        }
    }
}
