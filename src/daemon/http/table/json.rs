//! Converts the member table to JSON.

use crate::api;
use crate::member::Status;
use crate::node::{MemberView, ServiceCache, Snapshot};

impl<'a> api::Table<'a> {
    /// The members in `kept`, with the counts of the whole table.
    pub(crate) fn new(
        snapshot: &'a Snapshot,
        kept: impl Iterator<Item = &'a MemberView>,
        cache: &ServiceCache,
    ) -> Self {
        api::Table {
            cluster: snapshot.cluster.as_str().into(),
            local: snapshot.local.as_str().into(),
            index: snapshot.index,
            fingerprint: fingerprint(snapshot),
            counts: api::Counts::new(snapshot),
            incomplete: !snapshot.is_complete(),
            members: kept
                .map(|member| api::Member::cached(member, Some(cache)))
                .collect(),
        }
    }
}

impl api::Counts {
    pub(crate) fn new(snapshot: &Snapshot) -> Self {
        api::Counts {
            alive: snapshot.count(Status::Alive),
            suspect: snapshot.count(Status::Suspect),
            dead: snapshot.count(Status::Dead),
            left: snapshot.count(Status::Left),
        }
    }
}

/// The table's fingerprint as 16 hex digits.
pub(crate) fn fingerprint(snapshot: &Snapshot) -> String {
    format!("{:016x}", snapshot.fingerprint)
}
