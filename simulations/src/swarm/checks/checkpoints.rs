//! Makes nodes wait for a checkpoint, and checks that after a success their peers have their
//! changes.
//!
//! A *checkpoint* is a revision of a node's table. It is reached when the other members have
//! confirmed that they have the node's changes up to that revision.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rumord::internals::member::{Metadata, Record};
use rumord::protocol::Command;

use crate::engine::process::{Process, ProcessId};
use crate::engine::world::World;

/// The timeout of a wait.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Each process's latest wait.
#[derive(Default)]
pub struct Checkpoints(BTreeMap<ProcessId, Wait>);

struct Wait {
    /// The table revision that is awaited.
    mark: u64,
    /// The waiter's own record at that revision.
    own: Arc<Record>,
}

impl Checkpoints {
    /// Makes `id` wait for a checkpoint of its current table.
    pub fn start(&mut self, world: &mut World, id: ProcessId) {
        let process = world.process(id);
        let mark = process.node.revision();
        if let Some(own) = process.node.record_of(&process.name) {
            self.0.insert(
                id,
                Wait {
                    mark,
                    own: Arc::clone(own),
                },
            );
        }
        world.command(
            id,
            Command::AwaitCheckpoint {
                mark,
                length: TIMEOUT,
            },
        );
    }

    /// Checks that the members which `id` has listed throughout have its record from before the
    /// wait.
    pub fn on_reached(&self, world: &World, id: ProcessId, mark: u64) -> Result<(), String> {
        // Only the latest wait is recorded, so the end of an earlier one cannot be checked.
        let Some(Wait { own, .. }) = self.0.get(&id).filter(|wait| wait.mark <= mark) else {
            return Ok(());
        };
        let waiter = world.process(id);
        let now = waiter.clock.local(world.now());

        // A member counts if it has been active for longer than the wait can have lasted. Its name
        // must have had only one process, because a reverted host can lose what it has confirmed.
        let is_steady = |member: &&Process| {
            let listed = waiter.node.member(member.name.hash(), now);
            world.namesakes(member).count() == 1
                && listed.is_some_and(|state| {
                    state.status.is_active() && now.since(state.since) > TIMEOUT
                })
        };

        let lags = |member: &&Process| {
            let stored = member
                .node
                .record_of(&own.name)
                .and_then(|record| record.current_metadata());
            let version = |metadata: &Arc<Metadata>| (metadata.generation, metadata.version);
            stored
                .zip(own.current_metadata())
                .is_some_and(|(stored, own)| {
                    stored.node_id == own.node_id && version(stored) < version(own)
                })
        };

        match world.up().filter(is_steady).find(lags) {
            Some(member) => Err(format!(
                "{} has not reached the checkpoint of {}",
                member.name, own.name
            )),
            None => Ok(()),
        }
    }
}
