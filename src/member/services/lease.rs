//! Ties a service instance to a lock, so that lookups offer only the instance of the lock's latest holder.
//!
//! The holder gives its instance a check with the ID `_lock:NAME@TOKEN`, which every member receives with the instance.

/// One grant of a lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Lease<'a> {
    pub(crate) lock: &'a str,
    /// A later grant has a higher token.
    pub(crate) token: u64,
}

impl<'a> Lease<'a> {
    /// The start of the check's ID, which no other check may have.
    pub(crate) const CHECK_PREFIX: &'static str = "_lock:";

    /// The lease that one of an instance's checks names.
    pub(crate) fn among(check_ids: impl IntoIterator<Item = &'a str>) -> Option<Self> {
        check_ids.into_iter().find_map(|id| {
            // A lock's name cannot contain `@`.
            let (lock, token) = id.strip_prefix(Self::CHECK_PREFIX)?.split_once('@')?;
            let token = token.parse().ok()?;
            Some(Lease { lock, token })
        })
    }

    #[cfg(feature = "daemon")]
    pub(crate) fn check_id(self) -> String {
        format!("{}{}@{}", Self::CHECK_PREFIX, self.lock, self.token)
    }
}
