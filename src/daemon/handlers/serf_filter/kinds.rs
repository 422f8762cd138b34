//! Stores Serf's filters in a target's list of kinds.

use super::{ANY, PREFIX, SerfFilter};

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
