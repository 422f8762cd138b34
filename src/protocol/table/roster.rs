//! The initial members of a simulation.

use std::sync::Arc;

use super::entry::record_hash;
use crate::member::Record;

/// The alive members with which simulated nodes start, sorted and hashed once for all of them.
#[derive(Debug)]
pub struct Roster {
    /// Each record with its contribution to the table's fingerprint.
    members: Vec<(Arc<Record>, u64)>,
}

impl Roster {
    /// Creates a roster. Each member counts as having sent its first heartbeat.
    ///
    /// # Panics
    /// Two members share a name, or one is not active.
    #[must_use]
    pub fn new(records: impl IntoIterator<Item = Arc<Record>>) -> Self {
        let hashed = records.into_iter().map(|record| {
            assert!(record.claim.status.is_active(), "{}", record.name);
            let hash = record_hash(&record);
            (record, hash)
        });
        let mut members: Vec<_> = hashed.collect();
        let member = |entry: &(Arc<Record>, u64)| entry.0.name.hash();
        members.sort_by_key(member);
        let twice = members
            .windows(2)
            .find(|pair| member(&pair[0]) == member(&pair[1]));
        assert!(twice.is_none(), "{twice:?}");
        Roster { members }
    }

    /// All members in hash order, with their record hashes.
    #[must_use]
    pub(super) fn members(&self) -> &[(Arc<Record>, u64)] {
        &self.members
    }
}
