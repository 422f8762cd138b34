//! The member rows of a snapshot, updated in place.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::SystemTime;

use crate::member::{self, Incarnation, NameHash, Status, Version};
use crate::node::driver::clock::Clock;
use crate::node::snapshot::MemberView;
use crate::protocol::{MemberState, Node, TableCursor};
use crate::time::Instant;

/// The listed members as of `cursor`, sorted by name.
pub(super) struct Rows {
    pub(super) members: Vec<MemberView>,
    pub(super) cursor: TableCursor,
}

impl Rows {
    /// Reads every member, with fresh samples.
    pub(super) fn read(core: &Node, now: Instant, clock: &Clock) -> Self {
        let mut members: Vec<_> = core.members(now).map(|it| view(it, clock)).collect();
        members.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Rows {
            members,
            cursor: core.table_cursor(),
        }
    }

    /// Replaces only the rows that have changed. Returns `None` if the core no longer knows which.
    pub(super) fn update(mut self, core: &Node, now: Instant, clock: &Clock) -> Option<Self> {
        let changed: BTreeSet<NameHash> = core.changed_since(self.cursor)?.collect();
        if !changed.is_empty() {
            self.members
                .retain(|row| !changed.contains(&row.name.hash()));
        }
        for member in changed.into_iter().filter_map(|it| core.member(it, now)) {
            let position = self.members.partition_point(|row| row.name < member.name);
            self.members.insert(position, view(member, clock));
        }
        self.cursor = core.table_cursor();
        Some(self)
    }
}

/// The addresses in those `rows` whose member may have changed since `cursor`.
pub(super) fn changed_addresses<'a>(
    core: &Node,
    cursor: TableCursor,
    rows: impl Iterator<Item = &'a MemberView>,
) -> BTreeSet<SocketAddr> {
    let changed: Option<BTreeSet<NameHash>> = core.changed_since(cursor).map(Iterator::collect);
    rows.filter(|row| {
        changed
            .as_ref()
            .is_none_or(|it| it.contains(&row.name.hash()))
    })
    .filter_map(|row| row.address)
    .collect()
}

fn view(member: MemberState, clock: &Clock) -> MemberView {
    let current = member.heartbeat.generation == member.generation;
    MemberView {
        address: member.metadata.as_ref().map(|metadata| metadata.address),
        version: if current {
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

/// A member that only an earlier run has seen.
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
