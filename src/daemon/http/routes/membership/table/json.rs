//! Converts the member table to JSON.

use crate::api;
use crate::member::Status;
use crate::node::Snapshot;

impl<'a> api::Table<'a> {
    /// The table without its members.
    pub(crate) fn without_members(snapshot: &'a Snapshot) -> Self {
        // A member is in doubt if it was lost together with most of the cluster, and so may still be running.
        let doubts = &snapshot.authority.doubts;
        api::Table {
            cluster: snapshot.cluster.as_str().into(),
            local: snapshot.local.as_str().into(),
            index: snapshot.index,
            fingerprint: fingerprint(snapshot),
            counts: api::Counts::new(snapshot),
            incomplete: !snapshot.is_complete(),
            in_doubt: doubts.keys().map(ToString::to_string).collect(),
            unreachable_addresses: doubts
                .iter()
                .filter(|(_, doubt)| !doubt.unreachable.is_empty())
                .map(|(member, doubt)| (member.to_string(), doubt.unreachable.clone()))
                .collect(),
            unreachable_ports: doubts
                .iter()
                .filter(|(_, doubt)| !doubt.unreachable_ports.is_empty())
                .map(|(member, doubt)| (member.to_string(), doubt.unreachable_ports.clone()))
                .collect(),
            members: Vec::new(),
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
