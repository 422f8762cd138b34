//! Keeps the transport's knowledge of peers in step with the member table.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::Driver;
use crate::node::snapshot::MemberView;

impl Driver {
    /// Call after a changed table has been published.
    pub(super) fn on_table_changed(&mut self) {
        let snapshot = self.publisher.slot().load_full();
        let changed = self.publisher.take_changed_addresses();
        let is_affected =
            |member: &&MemberView| member.address.is_some_and(|at| changed.contains(&at));
        let mut members: Vec<_> = snapshot.members.iter().filter(is_affected).collect();
        // A recycled address belongs to its active, or else its latest, member.
        members.sort_by_key(|member| (member.status.is_active(), member.generation));
        let known = members
            .iter()
            .filter_map(|member| Some((member.name.hash(), member.metadata.as_deref()?)));
        self.checksums.update_members(&changed, known);

        let shared = shared_addresses(members);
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
        self.shared_addresses.retain(|it| !changed.contains(it));
        self.shared_addresses.extend(shared.into_keys());
    }
}

/// The addresses that more than one active member advertises, with the names of those members.
fn shared_addresses(members: Vec<&MemberView>) -> BTreeMap<SocketAddr, Vec<&str>> {
    let active = members
        .into_iter()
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
    use crate::node::snapshot::tests::member;

    #[test]
    fn only_active_members_share_an_address() {
        let address = |port| SocketAddr::from(([192, 0, 2, 1], port));
        let at = |name, status, port| MemberView {
            address: Some(address(port)),
            ..member(name, status)
        };
        let members = [
            at("n1", Status::Alive, 1),
            at("n2", Status::Alive, 2),
            at("n3", Status::Suspect, 1),
            at("n4", Status::Dead, 2),
        ];
        assert_eq!(
            shared_addresses(members.iter().collect()),
            BTreeMap::from([(address(1), vec!["n1", "n3"])])
        );
    }
}
