//! Stores Serf's filters in a target's list of kinds.

use super::{ANY, PREFIX, SerfFilter};
use crate::daemon::handlers::Target;

impl SerfFilter<'_> {
    pub(crate) const ALL: Self = SerfFilter {
        event: ANY,
        name: "",
    };

    /// The filter as an item of [`Filter::kinds`](crate::daemon::handlers::Filter::kinds).
    pub(crate) fn to_kind(self) -> String {
        match self.name {
            "" => format!("{PREFIX}{}", self.event),
            name => format!("{PREFIX}{}:{name}", self.event),
        }
    }
}

impl Target {
    /// Whether this handler follows Serf's conventions.
    pub(crate) fn is_serf(&self) -> bool {
        let mut kinds = self.filter.kinds.iter();
        kinds.any(|kind| SerfFilter::from_kind(kind).is_some())
    }
}
