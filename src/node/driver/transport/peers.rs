//! The addresses of the other members.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::SocketAddr;

use crate::node::snapshot::{MemberView, Snapshot};

/// The addresses of the other members, active ones first.
pub(crate) fn addresses(snapshot: &Snapshot) -> impl Iterator<Item = SocketAddr> {
    let others = |active: bool| {
        let members = snapshot.members.iter();
        members
            .filter(move |member| !member.local && member.status.is_active() == active)
            .filter_map(|member| member.address)
    };
    others(true).chain(others(false))
}

/// The addresses already reported as advertised by several members.
#[derive(Default)]
pub(super) struct AddressConflicts(HashSet<SocketAddr>);

impl AddressConflicts {
    /// Warns about new conflicts among `members`, which are all those at the `changed` addresses.
    pub(crate) fn update(&mut self, changed: &BTreeSet<SocketAddr>, members: Vec<&MemberView>) {
        let shared = shared_addresses(members);
        for (address, names) in &shared {
            if !self.0.contains(address) {
                tracing::warn!(
                    %address,
                    members = names.join(", "),
                    "several members advertise the same address; unless one has just replaced \
                     another, give each its own with --advertise"
                );
            }
        }

        self.0.retain(|address| !changed.contains(address));
        self.0.extend(shared.into_keys());
    }
}

/// The addresses that more than one active member advertises, with the names of those members.
fn shared_addresses(members: Vec<&MemberView>) -> BTreeMap<SocketAddr, Vec<&str>> {
    let mut advertised: Vec<_> = members
        .into_iter()
        .filter(|member| member.status.is_active())
        .filter_map(|member| Some((member.address?, member.name.as_str())))
        .collect();
    advertised.sort_unstable();

    advertised
        .chunk_by(|(address, _), (next, _)| address == next)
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
