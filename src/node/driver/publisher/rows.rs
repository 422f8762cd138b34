//! The rows of a snapshot, one per member, updated in place.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::SystemTime;

use crate::member;
use crate::member::{Incarnation, NameHash, Status, Version};
use crate::node::clock::Clock;
use crate::node::snapshot::{MemberView, position};
use crate::protocol::{MemberState, Node, TableCursor};
use crate::time::Instant;
use crate::util::sorted::outer_join;

/// The members of the core's table, sorted by name.
pub(super) struct Rows {
    pub(super) members: Vec<MemberView>,
    /// The position in the table's history of changes up to which `members` is current.
    pub(super) cursor: TableCursor,
}

impl Rows {
    /// Reads every member. This also renews the values that drift without a change of the table, such as phi.
    pub(super) fn read(core: &Node, now: Instant, clock: &Clock) -> Self {
        let mut members: Vec<_> = core
            .members(now)
            .map(|member| view(member, core, clock))
            .collect();
        members.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Rows {
            members,
            cursor: core.table_cursor(),
        }
    }

    /// Replaces only the rows that have changed. Returns `None` if the core no longer knows which.
    pub(super) fn update(mut self, core: &Node, now: Instant, clock: &Clock) -> Option<Self> {
        let changed: BTreeSet<NameHash> = core.changed_since(self.cursor)?.collect();
        let listed: Vec<_> = changed
            .iter()
            .filter_map(|&hash| core.member(hash, now))
            .collect();

        // A row is obsolete if its member is gone, or has returned as `Web1` instead of `web1`. Those two names have
        // one hash, but sort differently. A row whose exact name is still listed is overwritten below instead.
        let mut obsolete = changed;
        for member in &listed {
            if position(&self.members, &member.name).is_ok() {
                obsolete.remove(&member.name.hash());
            }
        }
        if !obsolete.is_empty() {
            self.members
                .retain(|row| !obsolete.contains(&row.name.hash()));
        }

        for member in listed {
            match position(&self.members, &member.name) {
                Ok(at) => self.members[at] = view(member, core, clock),
                Err(at) => self.members.insert(at, view(member, core, clock)),
            }
        }

        self.cursor = core.table_cursor();
        Some(self)
    }
}

/// The positions of the members that have changed since `cursor`, among the `old` rows of that time.
/// `None` unless the table still lists the same names.
pub(super) fn replaced(
    core: &Node,
    cursor: TableCursor,
    old: &[MemberView],
    now: Instant,
) -> Option<Vec<usize>> {
    let find = |member| position(old, &core.member(member, now)?.name).ok();
    core.changed_since(cursor)?.map(find).collect()
}

/// The old and new addresses of the members that were added or removed, have moved or restarted, or have begun or
/// ceased to be active (alive or suspect). Both lists are sorted by name.
pub(super) fn changed_addresses(old: &[MemberView], new: &[MemberView]) -> BTreeSet<SocketAddr> {
    let process = |row: &MemberView| (row.address, row.status.is_active(), row.generation);
    let pairs = outer_join(old, new, |old, new| old.name.cmp(&new.name));
    let changed = pairs.filter(|[old, new]| old.map(process) != new.map(process));
    changed.flatten().filter_map(|row| row?.address).collect()
}

fn view(member: MemberState, core: &Node, clock: &Clock) -> MemberView {
    // The last heartbeat may be from an earlier run of the member, whose version says nothing about this one.
    let is_heartbeat_current = member.heartbeat.generation == member.generation;
    let address = member.metadata.as_ref().map(|metadata| metadata.address);
    MemberView {
        // The address is part of the metadata, but large metadata is fetched separately and may not have arrived.
        address: address.or_else(|| core.address_without_metadata(member.name.hash())),
        version: if is_heartbeat_current {
            member.heartbeat.version
        } else {
            Default::default()
        },
        since: clock.wall_time(member.since),
        maintenance_until: member.maintenance_ends.map(|at| clock.wall_time(at)),
        name: member.name,
        status: member.status,
        local: member.local,
        node_id: member.node_id,
        generation: member.generation,
        incarnation: member.incarnation,
        phi: member.phi,
        rtt: member.round_trip,
        metadata: member.metadata,
        isolated_verdict: member.isolated_verdict,
        stored: false,
    }
}

/// The row of a member that this node knows only from its store, because only an earlier run has seen it.
pub(super) fn stored(member: &member::Remembered, last_seen: SystemTime) -> MemberView {
    MemberView {
        name: member.name.clone(),
        address: Some(member.address),
        status: Status::Dead,
        local: false,
        node_id: member.node_id,
        generation: member.generation,
        version: Version::default(),
        incarnation: Incarnation::default(),
        phi: 0.0,
        rtt: None,
        since: last_seen,
        metadata: None,
        maintenance_until: None,
        isolated_verdict: false,
        stored: true,
    }
}
