//! Waits for checkpoints, and checks what their success claims.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rumord::member::Record;
use rumord::protocol::Command;

use crate::engine::process::{Process, ProcessId};
use crate::engine::world::World;

const WAIT: Duration = Duration::from_secs(20);

/// The mark of each process's latest wait, and its own record at that time.
#[derive(Default)]
pub struct Checkpoints(BTreeMap<ProcessId, (u64, Arc<Record>)>);

impl Checkpoints {
    pub fn start(&mut self, world: &mut World, id: ProcessId) {
        let process = world.process(id);
        let mark = process.node.revision();
        if let Some(own) = process.node.record_of(&process.name) {
            self.0.insert(id, (mark, Arc::clone(own)));
        }
        world.command(id, Command::AwaitCheckpoint { mark, length: WAIT });
    }

    /// Checks that the members which `id` has listed throughout have its record from before the wait.
    pub fn on_reached(&self, world: &World, id: ProcessId, mark: u64) -> Result<(), String> {
        let Some((_, own)) = self.0.get(&id).filter(|it| it.0 <= mark) else {
            return Ok(());
        };
        let waiter = world.process(id);
        let now = waiter.clock.local(world.now());
        // A reverted host, or a copy of one, can lose what it has confirmed.
        let is_steady = |member: &&Process| {
            let listed = waiter.node.member(member.name.hash(), now);
            let is_old = world
                .processes()
                .filter(|it| it.name == member.name)
                .count()
                == 1;
            is_old && listed.is_some_and(|it| it.status.is_active() && now.since(it.since) > WAIT)
        };
        let lags = |member: &&Process| {
            let held = member
                .node
                .record_of(&own.name)
                .and_then(|it| it.current_metadata());
            let version = |it: &Arc<rumord::member::Metadata>| (it.generation, it.version);
            held.zip(own.current_metadata()).is_some_and(|(held, own)| {
                held.node_id == own.node_id && version(held) < version(own)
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
