//! Performs fleet operations: cleanup jobs, cloned and reverted hosts, changing seeds and ephemeral
//! members.

use std::net::SocketAddr;

use rand::seq::IndexedRandom;
use rand::{Rng, RngExt};
use rumord::internals::member::{Attribute, Status};
use rumord::protocol::MetadataChange;

use super::run::{Action, Run};
use crate::engine::process::ProcessId;
use crate::engine::world::Restart;
use crate::swarm::plan::fault::Slot;
use crate::swarm::plan::operations::FleetOperation;

impl Run<'_> {
    /// Performs `operation` on the running process of `slot`.
    pub(super) fn perform(
        &mut self,
        operation: FleetOperation,
        slot: Slot,
        id: ProcessId,
        rng: &mut impl Rng,
    ) {
        match operation {
            FleetOperation::Cleanup => {
                let process = self.world.process(id);
                let members = process.node.members(process.clock.local(self.world.now()));
                let dead = members.filter(|member| member.status == Status::Dead && !member.local);
                for member in dead.map(|member| member.name).collect::<Vec<_>>() {
                    self.world.forget(id, &member);
                }
            }
            FleetOperation::Clone(length) => {
                let clone = self.world.boot_clone(id, self.seeds[slot].clone());
                self.duplicates.push(clone);
                self.schedule(self.world.now() + length, Action::Stop(clone));
            }
            FleetOperation::Revert(length) => {
                // The restart ends the process `id`, whose last state then serves as the snapshot.
                self.restart(slot, Restart::default());
                self.schedule(self.world.now() + length, Action::Revert(slot, id));
            }
            FleetOperation::ChangeSeeds => {
                let all = self.world.processes().map(|process| process.address);
                let all: Vec<SocketAddr> = all.collect();
                let count = rng.random_range(1..=3);
                self.seeds[slot] = all.sample(rng, count).copied().collect();
                self.world.set_seeds(id, &self.seeds[slot]);
            }
            FleetOperation::BecomeEphemeral => {
                let seconds = rng.random_range(1..30).to_string();
                let change = MetadataChange::Attribute(Attribute::Ephemeral, seconds);
                // A member whose metadata is full stays as it is.
                let _ = self.world.try_describe(id, &change);
            }
        }
    }

    /// Reverts the host of `slot` to the end of its earlier process `snapshot`.
    pub(super) fn revert(&mut self, slot: Slot, snapshot: ProcessId) {
        self.stop(slot);
        if let Some(copy) = self.world.revert_to(snapshot) {
            self.application.catalog.inherit(copy, snapshot);
            self.application.queries.inherit(copy, snapshot);
            self.seeds[slot].clone_from(&self.world.process(copy).joins);
            self.slots[slot] = Some(copy);
            self.coverage.count("fleet", "revert");
        }
    }
}
