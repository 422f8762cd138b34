//! Keeps the transport's knowledge of peers in step with the member table.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::Driver;
use crate::node::snapshot::Snapshot;

impl Driver {
    /// Call after a changed table has been published.
    pub(super) fn on_table_changed(&mut self) {
        let snapshot = self.publisher.slot().load_full();
        let mut members: Vec<_> = snapshot.members.iter().collect();
        // A recycled address belongs to its active, or else its latest, member.
        members.sort_by_key(|member| (member.status.is_active(), member.generation));
        let known = members
            .into_iter()
            .filter_map(|member| Some((member.name.hash(), member.metadata.as_deref()?)));
        self.checksums.set_members(known);

        let shared = shared_addresses(&snapshot);
        for (address, names) in &shared {
            if !self.shared_addresses.contains(address) {
                tracing::warn!(
                    %address,
                    members = names.join(", "),
                    "several members advertise the same address; unless one has just replaced \
                     another, give each its own with --advertise"
                );
            }
        }
        self.shared_addresses = shared.into_keys().collect();
    }
}

/// The addresses that more than one active member advertises, with the names of those members.
fn shared_addresses(snapshot: &Snapshot) -> BTreeMap<SocketAddr, Vec<&str>> {
    let active = snapshot
        .members
        .iter()
        .filter(|member| member.status.is_active());
    let mut members: Vec<_> = active
        .filter_map(|member| Some((member.address?, member.name.as_str())))
        .collect();
    members.sort_unstable();
    members
        .chunk_by(|one, other| one.0 == other.0)
        .filter(|group| group.len() > 1)
        .map(|group| (group[0].0, group.iter().map(|(_, name)| *name).collect()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::Status;
    use crate::node::snapshot::MemberView;
    use crate::node::snapshot::tests::{empty, member};

    #[test]
    fn only_active_members_share_an_address() {
        let address = |port| SocketAddr::from(([192, 0, 2, 1], port));
        let at = |name, status, port| MemberView {
            address: Some(address(port)),
            ..member(name, status)
        };
        let members = vec![
            at("n1", Status::Alive, 1),
            at("n2", Status::Alive, 2),
            at("n3", Status::Suspect, 1),
            at("n4", Status::Dead, 2),
        ];
        let snapshot = Snapshot { members, ..empty() };
        assert_eq!(
            shared_addresses(&snapshot),
            BTreeMap::from([(address(1), vec!["n1", "n3"])])
        );
    }
}
