//! Keeps the removal of a key from locking out a member that is not running.
//!
//! Such a member receives the current keyring when it returns, but only if the cluster still accepts the primary key
//! with which it encrypts. This node knows that key only for the members that have answered when it last asked for
//! their keys.

use std::collections::BTreeSet;

use crate::member::{KeyId, Keyring, NodeName, Stamp};
use crate::node::snapshot::MemberView;
use crate::protocol::KeyringReport;

/// The members that have reported using the present primary key.
#[derive(Default)]
pub(crate) struct PrimaryUsers {
    /// That key, and the timestamp of the change that made it primary.
    primary: Option<(KeyId, Stamp)>,
    members: BTreeSet<NodeName>,
}

impl PrimaryUsers {
    /// Records the answers in `report`. Earlier answers are void once the primary key has changed.
    pub(super) fn note(&mut self, report: &KeyringReport) {
        let primary = report.ring.primary();
        if self.primary.replace(primary) != Some(primary) {
            self.members.clear();
        }

        for (name, held) in &report.held {
            if held.primary == report.ring.primary_id() {
                self.members.insert(name.clone());
            } else {
                self.members.remove(name);
            }
        }
    }

    /// The `members` that are not running and may depend on `key`. The latest report must have had this `ring`.
    pub(super) fn at_risk(
        &self,
        key: KeyId,
        ring: &Keyring,
        members: &[MemberView],
    ) -> Vec<NodeName> {
        // No member depends on a key that is unknown or already removed. The same goes for one that was installed after
        // the last switch of the primary key, since it has never been in use.
        let (_, switched_at) = ring.primary();
        let mut entries = ring.entries();
        if !entries.any(|(id, entry)| id == key && entry.key.is_some() && entry.at <= switched_at) {
            return Vec::new();
        }

        // An ephemeral member is not expected to return, and one that was seen using the present primary key is safe.
        let absent = members
            .iter()
            .filter(|member| !member.status.is_active() && !member.is_ephemeral());
        let names = absent.map(|member| &member.name);
        names
            .filter(|name| !self.members.contains(name))
            .cloned()
            .collect()
    }
}
