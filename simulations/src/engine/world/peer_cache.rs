//! The peer cache in a process's data directory.

use std::time::Duration;

use rumord::member::{Remembered, Status};
use rumord::protocol::{Input, Node};
use rumord::time::Instant;

use super::World;
use crate::engine::process::{Process, ProcessId};

impl World {
    /// Restores the peers cached by `last`.
    pub(super) fn remember(&mut self, id: ProcessId, last: ProcessId) {
        let members = self.left_by(&self.processes[last.0]);
        self.feed(id, Input::Remember { members: &members });
    }

    fn left_by(&self, process: &Process) -> Vec<Remembered> {
        let ended = process.ended_at.unwrap_or(self.now);
        let (local, down) = (process.clock.local(ended), self.now.since(ended));
        known_to(&process.node, local, down)
    }
}

/// The peers that `node` would have stored when it stopped at `ended`, aged by `down`. Members that
/// left are omitted.
pub(crate) fn known_to(node: &Node, ended: Instant, down: Duration) -> Vec<Remembered> {
    let silence = |since: Instant, status: Status| match status {
        Status::Dead => ended.since(since) + down,
        _ => down,
    };
    let listed = node.members(ended).filter_map(|member| {
        let wanted = !member.local && member.status != Status::Left;
        let metadata = member.metadata.filter(|_| wanted)?;
        Some(Remembered {
            name: member.name,
            address: metadata.address,
            node_id: member.node_id,
            generation: member.generation,
            silence: silence(member.since, member.status),
            stored: true,
        })
    });
    let remembered = node.remembered(ended).map(|member| Remembered {
        silence: member.silence + down,
        stored: true,
        ..member
    });
    listed.chain(remembered).collect()
}
