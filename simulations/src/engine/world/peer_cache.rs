//! The peer cache in a process's data directory.

use std::time::Duration;

use rumord::member::{Remembered, Status};
use rumord::protocol::{Command, Input, Node};
use rumord::time::Instant;

use super::World;
use crate::engine::process::ProcessId;

impl World {
    /// Restores the peers cached by `last`. Another address stands for a reboot, which loses their ages.
    pub(super) fn remember(&mut self, id: ProcessId, last: ProcessId) {
        self.processes[id.0].restored_from = Some(last);
        let last = &self.processes[last.0];
        let ended = last.ended_at.unwrap_or(self.now);
        let (local, down) = (last.clock.local(ended), self.now.since(ended));
        let members = known_to(&last.node, local, down);
        let with_age =
            |it: &Remembered| Some((it.name.clone(), last.node.peer_age(&it.name, local)? + down));
        let kept = members.iter().filter(|_| last.address == self.address(id));
        let ages: Vec<_> = kept.filter_map(with_age).collect();
        if let Some(view) = last.node.last_view() {
            self.execute(id, Command::RestoreView(&view));
        }
        self.feed(id, Input::Remember { members: &members });
        self.execute(id, Command::RestorePeerAges(&ages));
    }
}

/// The peers that `node` would have stored when it stopped at `ended`, aged by `down`. Members that
/// left are omitted.
pub(crate) fn known_to(node: &Node, ended: Instant, down: Duration) -> Vec<Remembered> {
    let listed = node.members(ended).filter_map(|member| {
        let wanted = !member.local && member.status != Status::Left;
        let metadata = member.metadata.filter(|_| wanted)?;
        Some(Remembered {
            name: member.name,
            address: metadata.address,
            node_id: member.node_id,
            generation: member.generation,
            silence: match member.status {
                Status::Dead if !member.isolated_verdict => ended.since(member.since) + down,
                _ => down,
            },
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
